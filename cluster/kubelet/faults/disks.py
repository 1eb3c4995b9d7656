"""Prepares the volumes of running pods for disk faults."""

from __future__ import annotations

import asyncio

from actors.errors import ActorError, with_reason
from actors.injection import Injection, Undo
from cluster.kubelet.faults import targets, volume_io
from cluster.kubelet.faults.helpers import open_files
from cluster.kubelet.faults.targets import TargetPod
from cluster.machinery import disk_faults, fault_reasons

_RESTART_GRACE_S = 10.0


async def unprepared(pod: TargetPod, injection: Injection) -> list[str]:
    """Return the volumes that a fault with these settings would miss, entirely or in part."""
    if "volume_path" in injection.settings:
        names = await _with_open_files(pod, injection)
    else:
        names = disk_faults.data_volumes(pod.runner.pod)
    return [n for n in sorted(names) if not pod.node.volumes.prepared_directory(pod.runner.uid, n)]


async def _with_open_files(pod: TargetPod, injection: Injection) -> set[str]:
    path, glob = volume_io.normal(injection.settings["volume_path"]), injection.settings["path"]
    names = set()
    for container in pod.running():
        mount = volume_io.mounts(pod.spec(container.name)).get(path)
        if mount and (target := await targets.locate(pod, container)):
            open_paths = await asyncio.to_thread(open_files.in_volume, target.pid, path)
            if open_files.bypassing(open_paths, glob):
                names.add(mount["name"])
    return names


async def check_prepared(pod: TargetPod, injection: Injection) -> None:
    """Raise ActorError if a fault with these settings needs a volume that is not prepared."""
    if names := await unprepared(pod, injection):
        text = f"the volume {','.join(names)} of {pod} {disk_faults.NOT_PREPARED}"
        raise with_reason(text, fault_reasons.NOT_PREPARED)


async def prepare(pod: TargetPod, injection: Injection) -> Undo:
    """Prepare the volumes that a fault needs, and restart the containers so that they use them."""
    if names := await unprepared(pod, injection):
        if pod.runner.pod["spec"].get("restartPolicy", "Always") != "Always":
            text = f"{pod} cannot be restarted because of its restart policy"
            raise ActorError(f"{text}; create it with the annotation {disk_faults.ANNOTATION}")
        try:
            await pod.node.volumes.prepare(pod.runner.pod, names)
        except OSError as error:
            raise ActorError(f"failed to prepare the volumes of {pod}: {error}") from error
        pod = pod.with_sidecars()
        running = (container.container_id for container in pod.running())
        await asyncio.gather(*(pod.node.runtime.end(each, _RESTART_GRACE_S) for each in running))
        pod.runner.hold(pod.names)()  # The end of a hold clears the restart back-off.
    return lambda: None
