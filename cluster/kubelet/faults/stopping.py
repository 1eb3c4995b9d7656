"""Faults that stop containers: kill, failure and pause."""

from __future__ import annotations

import asyncio
import signal
from dataclasses import replace

from actors.errors import ActorError
from actors.injection import Injection, Undo
from cluster.kubelet.faults.lasting import Plan
from cluster.kubelet.faults.targets import TargetContainer, TargetPod
from cluster.kubelet.pods import pod_worker

_KILLED = 128 + signal.SIGKILL
_KILL_TIMEOUT_S = 20.0


async def kill(pod: TargetPod, injection: Injection) -> Undo:
    _count_killed(pod, injection, "containers exited")
    await end_containers(pod)
    return lambda: None


async def end_containers(pod: TargetPod) -> None:
    """Kill the selected containers, and wait until they have exited. Raises ActorError."""
    killed = {container.container_id for container in pod.running()}
    try:
        async with asyncio.timeout(_KILL_TIMEOUT_S):
            while alive := killed & {container.container_id for container in pod.running()}:
                await asyncio.gather(*(pod.node.runtime.end(each, 0) for each in alive))
    except TimeoutError:
        text = f"the containers of {pod} did not exit within {_KILL_TIMEOUT_S:g} s of SIGKILL"
        raise ActorError(f"{text}; check the node's container runtime") from None


def check_failure(pod: TargetPod) -> None:
    for container in pod.running():
        killed = replace(container, running=False, exit_code=_KILLED)
        if not pod_worker.should_restart(pod.runner.pod, pod.spec(container.name), killed):
            raise ActorError(
                f"container {container.name} of {pod} would not start again because of its restart "
                "policy; use `restartPolicy: Always` or `OnFailure`, or pause the pod instead"
            )


def fail(pod: TargetPod, injection: Injection) -> Undo:
    _count_killed(pod, injection, "containers stopped")
    return pod.runner.hold(pod.names)


def _count_killed(pod: TargetPod, injection: Injection, what: str) -> None:
    remaining = {container.container_id for container in pod.running()}

    def measure() -> None:
        for container in pod.node.runtime.containers(pod.runner.uid):
            if container.container_id in remaining and not container.running:
                remaining.remove(container.container_id)
                injection.observed[what] += container.exit_code == _KILLED

    injection.measure = measure


async def plan_pause(target: TargetContainer, _injection: Injection) -> Plan:
    if target.pod.node.groups is None:
        target.require_mount_namespace()
        # All processes of the namespace are stopped, so it must be the container's own.
        if (target.spec.get("securityContext") or {}).get("privileged"):
            raise ActorError(f"{target} is privileged, so pausing it needs cgroups; run as root")
        return Plan("stopper")
    tree, path = target.cgroup()
    if not (freezer := tree.freezer(path)):
        raise ActorError(
            f"the cgroup of {target} has no freezer; with cgroup v1, mount the freezer controller, "
            "then stop the cluster and start it again"
        )
    return Plan("freezer", record={"freezer": freezer})
