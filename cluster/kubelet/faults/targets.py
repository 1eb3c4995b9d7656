"""Finds the pod and the containers that an injection names."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from actors.errors import ActorError, with_reason
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import Container, HostProcesses, RuntimeFailure
from cluster.engine.system import linux
from cluster.kubelet.node import Node
from cluster.kubelet.pods import pod_worker
from cluster.kubelet.pods.pod_runner import PodRunner
from cluster.machinery import fault_reasons, meta
from cluster.machinery.meta import Object


@dataclass(frozen=True)
class TargetPod:
    node: Node
    runner: PodRunner
    names: Sequence[str]

    def __str__(self) -> str:
        return f"pod {meta.key(self.runner.pod)}"

    def running(self) -> list[Container]:
        containers = self.node.runtime.containers(self.runner.uid)
        return [each for each in containers if each.running and each.name in self.names]

    def with_sidecars(self) -> TargetPod:
        """Select the containers that run for the pod's whole life."""
        sidecars = filter(pod_worker.is_sidecar, pod_worker.init_containers(self.runner.pod))
        containers = *pod_worker.app_containers(self.runner.pod), *sidecars
        return replace(self, names=[each["name"] for each in containers])

    def whole(self) -> TargetPod:
        return replace(self, names=[c["name"] for c in pod_worker.all_containers(self.runner.pod)])

    def require_running(self) -> TargetPod:
        if not self.running():
            text = f"no selected container of {self} ({', '.join(self.names)}) is running"
            raise with_reason(f"{text}; wait for one", fault_reasons.NOT_RUNNING)
        return self

    def spec(self, name: str) -> Object:
        containers = pod_worker.all_containers(self.runner.allocated_pod)
        return next(each for each in containers if each["name"] == name)


def find(
    node: Node, runners: Mapping[str, PodRunner], named: Object, containers: Sequence[str] = ()
) -> TargetPod:
    """Find a pod by its namespace, name and UID. Raises ActorError unless it is on this node."""
    key = f"{named['namespace']}/{named['name']}"
    runner = runners.get(named["uid"]) or _static(runners, named["uid"])
    if runner is None:
        raise ActorError(f"pod {key} is not running on node {node.name}; select a running pod")
    known = [each["name"] for each in pod_worker.all_containers(runner.pod)]
    regular = [each["name"] for each in pod_worker.app_containers(runner.pod)]
    target = TargetPod(node, runner, containers or regular)
    for name in target.names:
        if name not in known:
            raise ActorError(f"{target} has no container {name!r}; it has: {', '.join(known)}")
    return target


def _static(runners: Mapping[str, PodRunner], mirror_uid: str) -> PodRunner | None:
    for runner in runners.values():
        mirror = runner.mirror() if runner.mirror is not None else None
        if mirror is not None and mirror["metadata"]["uid"] == mirror_uid:
            return runner
    return None


@dataclass(frozen=True)
class TargetContainer:
    """A running container whose processes are visible on the host."""

    pod: TargetPod
    container: Container
    pid: int
    start_ticks: int

    def __str__(self) -> str:
        return f"container {self.container.name} of {self.pod}"

    @property
    def spec(self) -> Object:
        return self.pod.spec(self.container.name)

    def cgroup(self) -> tuple[Tree, str]:
        """Return the node's cgroup tree and the container's path in it. Raises ActorError."""
        groups = self.pod.node.groups
        if groups is not None and (parent := groups.path(self.container.pod_uid)):
            for name in groups.tree.children(parent):
                if name.endswith(self.container.container_id):  # CRI-O adds a prefix.
                    return groups.tree, f"{parent}/{name}"
        raise ActorError(
            f"{self} has no cgroup that the kubelet manages; run the cluster as root, or in a "
            "delegated cgroup v2 (see `raykube docs without-root`)"
        )

    def require_mount_namespace(self) -> None:
        try:
            is_shared = os.path.samefile(f"/proc/{self.pid}/ns/mnt", "/proc/self/ns/mnt")
        except PermissionError:
            raise ActorError(f"the kubelet may not inspect {self}; run it as root") from None
        if is_shared:
            raise ActorError(
                f"{self} has no mount namespace; run the cluster as root, or enable user namespaces"
            )


async def locate(pod: TargetPod, container: Container) -> TargetContainer | None:
    """Find a container's process on the host, or return None if the container has exited.

    Raises ActorError if the container runs in a sandbox that hides its processes.
    """
    runtime = pod.node.runtime
    try:
        pid = 0
        if isinstance(runtime, HostProcesses):
            pid = await runtime.host_pid(container.container_id)
        if pid:
            return TargetContainer(pod, container, pid, linux.start_ticks(pid))
    except (FileNotFoundError, ProcessLookupError):
        return None
    except (OSError, RuntimeFailure) as error:
        text = f"failed to find the process of container {container.name} of {pod}"
        raise ActorError(f"{text}: {error}") from error
    raise ActorError(
        f"container {container.name} of {pod} does not run directly on the host's kernel, as with "
        "gVisor or Kata; use another RuntimeClass, or kill the container or fail the pod instead"
    )
