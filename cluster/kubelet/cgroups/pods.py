"""Manages the cgroups of a node's pods: kubepods, its QoS classes and each pod."""

from __future__ import annotations

import errno
import logging
import os
from collections.abc import Callable, Iterable
from dataclasses import replace

from cluster.engine.cgroups.limits import SHARES_MIN, UNLIMITED, UNLIMITED_GROUP, Limits
from cluster.engine.cgroups.tree import Tree
from cluster.kubelet.cgroups import resources
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts

log = logging.getLogger(__name__)

ROOT = "kubepods"
_CLASSES = ("", "/burstable", "/besteffort")


class PodGroups:
    """Manages the cgroups of a node's pods. All methods can raise OSError.

    `pids_max` is the PID limit per pod. `may_swap` allows containers to use swap. `has_own_cpus`
    returns whether a pod has exclusive CPUs, in which case it gets no CPU quota.
    """

    def __init__(
        self,
        tree: Tree,
        allocatable: Amounts,
        pids_max: int = UNLIMITED,
        *,
        may_swap: bool = False,
        has_own_cpus: Callable[[str], bool] = lambda _uid: False,
    ) -> None:
        self._has_own_cpus = has_own_cpus
        self.tree = tree
        self._pids_max, self._swap_bytes = pids_max, UNLIMITED if may_swap else 0
        self._paths: dict[str, str] = {}
        self._burstable = SHARES_MIN
        tree.create(ROOT, self._swapping(resources.node_limits(allocatable)))
        tree.create(f"{ROOT}/burstable", Limits(cpu_shares=SHARES_MIN))
        tree.create(f"{ROOT}/besteffort", Limits(cpu_shares=SHARES_MIN))
        for kind in _CLASSES:
            for name in tree.children(ROOT + kind):
                if name.startswith("pod"):
                    self._paths[name.removeprefix("pod")] = f"{ROOT}{kind}/{name}"

    def _swapping(self, limits: Limits) -> Limits:
        """Set the swap limit of a pod-level cgroup.

        If swap is allowed, the pod's swap is unlimited, so that only its containers' limits apply.
        Otherwise the limit is 0.
        """
        return replace(limits, swap_bytes=self._swap_bytes)

    def uids(self) -> list[str]:
        """Return the UIDs of pods with a cgroup, including those from an earlier kubelet."""
        return list(self._paths)

    def set_up(self, pod: Object) -> str:
        """Create or update a pod's cgroup and return its path in the tree."""
        path = self._paths.get(pod["metadata"]["uid"]) or resources.pod_path(pod)
        limits = self._swapping(resources.pod_limits(pod, self._pids_max))
        if self._has_own_cpus(pod["metadata"]["uid"]):
            limits = replace(limits, cpu_quota_us=UNLIMITED)
        self.tree.create(path, limits)
        self._paths[pod["metadata"]["uid"]] = path
        return path

    def refuse_less_than_used(self, pod: Object) -> None:
        """Raise OSError if the pod uses more memory than its new limit."""
        path = self.path(pod["metadata"]["uid"])
        limit = resources.pod_limits(pod).memory_bytes
        usage = self.tree.usage(path) if path and limit != UNLIMITED else None
        if usage is not None and limit is not None and usage.working_set_bytes > limit:
            used = usage.working_set_bytes
            text = f"attempting to set pod memory limit ({limit}) below current usage ({used})"
            raise OSError(errno.EBUSY, text)

    def loosen(self, uid: str) -> None:
        """Lift the pod's CPU and memory limits until the next `set_up`."""
        if path := self._paths.get(uid):
            self.tree.limit(path, self._swapping(UNLIMITED_GROUP))

    def path(self, uid: str) -> str:
        """Return the path of a pod's cgroup, or "" if it has none."""
        return self._paths.get(uid, "")

    def v2_directories(self, uid: str, container_ids: Iterable[str]) -> tuple[str, dict[str, str]]:
        """Return the cgroup v2 directory of a pod, or "", and those of its containers by ID."""
        if self.tree.version != 2 or not (path := self.path(uid)):
            return "", {}
        (directory,), children = self.tree.folders(path), self.tree.children(path)
        return directory, {
            container_id: os.path.join(directory, name)
            for container_id in container_ids
            for name in children
            if container_id in name  # Container runtimes prefix their own name.
        }

    def balance(self, pods: Iterable[Object]) -> None:
        """Set the CPU shares of the Burstable class to the sum of its pods' requests."""
        wanted = resources.burstable_shares(pods)
        if wanted != self._burstable:
            self.tree.limit(f"{ROOT}/burstable", Limits(cpu_shares=wanted))
            self._burstable = wanted

    def remove(self, uid: str) -> None:
        """Remove a pod's cgroup, and kill any processes that are still in it."""
        path = self._paths.pop(uid, "")
        if not path:
            return
        if killed := self.tree.kill(path):
            log.warning("pod %s: killed %d leftover processes", uid, killed)
        self.tree.remove(path)
