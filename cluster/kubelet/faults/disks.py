"""Cuts a pod's power, and prepares the volumes of running pods for disk faults."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from actors.errors import ActorError
from actors.injection import SIDE_EFFECT, Injection, Undo
from cluster.kubelet.faults import stopping, targets, volume_io
from cluster.kubelet.faults.helpers import open_files
from cluster.kubelet.faults.targets import TargetPod
from cluster.kubelet.volumes import prepared
from cluster.machinery import disk_faults

_RESTART_GRACE_S = 10.0


def _whole(pod: TargetPod) -> TargetPod:
    """Select all containers of a pod, including its sidecars."""
    spec = pod.runner.pod["spec"]
    sidecars = [c for c in spec.get("initContainers") or () if c.get("restartPolicy") == "Always"]
    return replace(pod, names=[each["name"] for each in (*spec["containers"], *sidecars)])


def check_power_off(pod: TargetPod, injection: Injection) -> None:
    stopping.check_failure(_whole(pod))
    volumes, uid = pod.node.volumes, pod.runner.uid
    for name in volumes.shared(uid) if injection.settings["unsynced"] != "Keep" else ():
        if volumes.prepared_directory(uid, name):
            raise ActorError(
                f"another pod uses the volume {name} of {pod} and would lose its writes too; "
                "remove that pod, or set `powerOff: {unsynced: Keep}`"
            )


async def power_off(pod: TargetPod, injection: Injection) -> Undo:
    pod, unsynced = _whole(pod), injection.settings["unsynced"]
    release = pod.runner.hold(pod.names)
    try:
        await stopping.kill(pod, injection)
        if unsynced != "Keep":
            for name in await _unprepared(pod, injection):
                text = f"the volume {name} {disk_faults.NOT_PREPARED}"
                injection.warn(f"{text}; {disk_faults.POWER_REMEDY}")
            injection.observed["unsynced bytes discarded"] += await asyncio.to_thread(
                prepared.discard_unsynced, pod.node.data_dir, pod.runner.uid,
                torn=unsynced == "Tear",
            )  # fmt: skip
    except OSError as error:
        injection.warn(f"failed to discard the unsynced writes: {error}")
        injection.warn(f"{SIDE_EFFECT}the file server of a prepared volume has failed")
    except BaseException:
        release()
        raise
    return release


async def _unprepared(pod: TargetPod, injection: Injection) -> list[str]:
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
    if names := await _unprepared(pod, injection):
        raise ActorError(f"the volume {','.join(names)} of {pod} {disk_faults.NOT_PREPARED}")


async def prepare(pod: TargetPod, injection: Injection) -> Undo:
    """Prepare the volumes that a fault needs, and restart the containers so that they use them."""
    if names := await _unprepared(pod, injection):
        if pod.runner.pod["spec"].get("restartPolicy", "Always") != "Always":
            text = f"{pod} cannot be restarted because of its restart policy"
            raise ActorError(f"{text}; create it with the annotation {disk_faults.ANNOTATION}")
        try:
            await pod.node.volumes.prepare(pod.runner.pod, names)
        except OSError as error:
            raise ActorError(f"failed to prepare the volumes of {pod}: {error}") from error
        pod = _whole(pod)
        running = (container.container_id for container in pod.running())
        await asyncio.gather(*(pod.node.runtime.end(each, _RESTART_GRACE_S) for each in running))
        pod.runner.hold(pod.names)()  # The end of a hold clears the restart back-off.
    return lambda: None
