"""Cuts the power of pods: freezes all of them, disconnects them, and then kills them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

from actors.errors import ActorError
from actors.injection import SIDE_EFFECT, Injection, Undo
from cluster.engine.containers import killing
from cluster.kubelet.faults import disks, stopping, targets
from cluster.kubelet.faults.targets import TargetPod
from cluster.kubelet.node import Node
from cluster.kubelet.runtimes import power_loss
from cluster.kubelet.volumes import prepared
from cluster.machinery import disk_faults


def check(pods: Sequence[TargetPod], injection: Injection) -> None:
    for pod in pods:
        stopping.check_failure(pod.with_sidecars())
        volumes, uid = pod.node.volumes, pod.runner.uid
        for name in volumes.shared(uid) if injection.settings["unsynced"] != "Keep" else ():
            if volumes.prepared_directory(uid, name):
                raise ActorError(
                    f"another pod uses the volume {name} of {pod} and would lose its writes too; "
                    "remove that pod, or set `powerOff: {unsynced: Keep}`"
                )


async def cut(node: Node, pods: Sequence[TargetPod], injection: Injection) -> Undo:
    pods, unsynced = [pod.whole() for pod in pods], injection.settings["unsynced"]
    running = sum(len(pod.running()) for pod in pods)
    power = contextlib.ExitStack()
    try:
        try:
            await _freeze(node, pods, injection)
        finally:
            for pod in pods:
                power.callback(pod.runner.cut_power())
        await asyncio.gather(*map(stopping.end_containers, pods))
        injection.observed["containers exited"] = running
        for pod in pods if unsynced != "Keep" else ():
            for name in await disks.unprepared(pod, injection):
                text = f"the volume {name} of {pod} {disk_faults.NOT_PREPARED}"
                injection.warn(f"{text}; {disk_faults.POWER_REMEDY}")
        uids = [pod.runner.uid for pod in pods]
        injection.observed |= await asyncio.to_thread(
            prepared.cut_power, node.data_dir, uids, unsynced
        )
    except OSError as error:
        injection.warn(f"failed to discard the unsynced writes: {error}")
        injection.warn(f"{SIDE_EFFECT}the file server of a prepared volume has failed")
    except BaseException:
        power.close()
        raise
    return power.close


async def freeze_node(node: Node, pods: Sequence[TargetPod], injection: Injection) -> Undo:
    """Begin a node's power cut. The pods only freeze, so that the kubelet reports no exits."""
    pods = [pod.whole() for pod in pods if pod.whole().running()]

    def restart_pods() -> None:  # The kubelet was not killed after all.
        for pod in pods:
            pod.runner.cut_power()()
        power_loss.unmark(node.data_dir)

    power_loss.mark(node.data_dir)
    try:
        await _freeze(node, pods, injection)
    except BaseException:
        restart_pods()
        raise
    return restart_pods


async def _freeze(node: Node, pods: Sequence[TargetPod], injection: Injection) -> None:
    for pod in pods:
        pod.runner.freeze()
    processes = await asyncio.gather(*map(_first_processes, pods))

    def freeze() -> None:
        for pod in pods:
            power_loss.mark(node.data_dir, pod.runner.uid)
        for pid in (pid for pids in processes for pid in pids):
            with contextlib.suppress(OSError):  # Another runtime's process may belong to root.
                killing.stop_family(pid)
        for pod, pids in zip(pods, processes, strict=True):
            if injection.settings["connections"] == "Drop" and not _disconnect(pod, pids):
                injection.warn(
                    f"{pod} has no network of its own, so its peers saw its connections close; "
                    "to accept this, set `powerOff: {connections: Close}`"
                )
        uids = [pod.runner.uid for pod in pods]
        seed = injection.settings.get("seed", 0)
        prepared.set_writeback(node.data_dir, uids, enabled=False, seed=seed)

    await asyncio.to_thread(freeze)


def _disconnect(pod: TargetPod, pids: Sequence[int]) -> bool:
    node, uid = pod.node, pod.runner.uid
    if pod.runner.pod["spec"].get("hostNetwork"):
        return False
    addresses = {*node.sandboxes.addresses(uid)} - {*node.ips}
    return power_loss.disconnect(node.data_dir, uid, pids[0] if pids else 0, addresses)


async def _first_processes(pod: TargetPod) -> list[int]:
    pids = []
    for container in pod.running():
        with contextlib.suppress(ActorError):  # A sandbox such as gVisor hides its processes.
            if target := await targets.locate(pod, container):
                pids.append(target.pid)
    return pids
