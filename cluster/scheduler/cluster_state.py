"""The scheduler's cache of nodes, pods and pending pods, which informers keep up to date."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from actors.seams import Clock
from cluster.machinery import loans, meta
from cluster.machinery.meta import Object
from cluster.scheduler.columns import Columns
from cluster.scheduler.framework.events import ClusterEvent
from cluster.scheduler.framework.nominations import Nominations
from cluster.scheduler.framework.profile import Profile
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.queue.hints import rules
from cluster.scheduler.queue.queue import SchedulingQueue

CATALOGUED = (
    "services",
    "replicationcontrollers",
    "replicasets.apps",
    "statefulsets.apps",
    "persistentvolumeclaims",
    "persistentvolumes",
    "storageclasses.storage.k8s.io",
    "csinodes.storage.k8s.io",
    "csidrivers.storage.k8s.io",
    "csistoragecapacities.storage.k8s.io",
    "volumeattachments.storage.k8s.io",
    "poddisruptionbudgets.policy",
    "resourceclaims.resource.k8s.io",
    "resourceslices.resource.k8s.io",
    "deviceclasses.resource.k8s.io",
)
"""Resources that plugins look up."""


class AssumedPod(NamedTuple):
    """A pod that is being bound, with the time and the pods' resource version of the decision."""

    pod: PodInfo
    since_s: float
    pods_version: str


class ClusterState:
    """The scheduler's cached cluster state, and the informer handlers that update it.

    Everything runs on one event loop, so the state is consistent between awaits. `pods_version`
    returns the resource version up to which `on_pod` has received all changes.
    """

    def __init__(
        self,
        clock: Clock,
        profiles: Mapping[str, Profile],
        backoff_s: tuple[float, float],
        pods_version: Callable[[], str] = lambda: "",
    ) -> None:
        self.profiles = profiles
        self.columns = Columns()
        self.queue = SchedulingQueue(clock, rules(self.columns, profiles), *backoff_s)
        self.nominations = Nominations()
        self.assumed: dict[str, AssumedPod] = {}
        """By UID."""
        self.preparing: dict[str, Callable[[], None]] = {}
        """By UID: a function that aborts the binding of a pod that waits for a plugin."""
        self._clock, self._pods_version = clock, pods_version

    def on_node(self, kind: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            if old is not None:
                self.columns.remove_node(meta.name(old))
                self.queue.happened(ClusterEvent("nodes", "delete", old, None))
            return
        if old is not None and _node_view(old) == _node_view(new):
            return
        self.columns.put_node(new)
        self.queue.happened(ClusterEvent("nodes", kind, old, new))

    def on_namespace(self, kind: str, old: Object | None, new: Object | None) -> None:
        labels = None if new is None else new["metadata"].get("labels") or {}
        self.columns.selector_counts.set_namespace(meta.name(new or old or {}), labels)
        self.queue.happened(ClusterEvent("namespaces", kind, old, new))

    def on_object(self, resource: str, kind: str, old: Object | None, new: Object | None) -> None:
        if new is not None:
            self.columns.catalog.put(resource, new)
        elif old is not None:
            self.columns.catalog.remove(resource, old)
        self.queue.happened(ClusterEvent(resource, kind, old, new))

    def on_pod(self, kind: str, old: Object | None, new: Object | None) -> None:
        if new is None or _finished(new):
            self._gone(old or new or {}, new)
        elif new["spec"].get("nodeName"):
            self._placed(old, new)
        elif (new["spec"].get("schedulerName") or "default-scheduler") in self.profiles:
            self._pending(old, new)

    def _gone(self, before: Object, now: Object | None) -> None:
        """Remove a deleted or finished pod from the scheduler's cache and queue.

        If the pod is being bound, the binding cycle detects the removal on its own.
        """
        uid = before["metadata"]["uid"]
        self.queue.remove(meta.key(before))
        self.release_nomination(uid)
        self.assumed.pop(uid, None)
        if self.columns.remove_pod(uid):
            self.queue.happened(ClusterEvent("pods", "delete", now or before, None))

    def _placed(self, old: Object | None, new: Object) -> None:
        uid, node = new["metadata"]["uid"], new["spec"]["nodeName"]
        before = old if old is not None and old["spec"].get("nodeName") else None
        if before is not None and _pod_view(before) == _pod_view(new):
            return
        self.assumed.pop(uid, None)
        self.release_nomination(uid, used_on=node)
        self.queue.remove(meta.key(new))
        self.columns.put_pod(node, PodInfo.of(new))
        kind = "add" if before is None else "update"
        self.queue.happened(ClusterEvent("pods", kind, before, new))

    def _pending(self, old: Object | None, new: Object) -> None:
        uid, key = new["metadata"]["uid"], meta.key(new)
        if new["metadata"].get("deletionTimestamp"):
            self.queue.remove(key)
            self.release_nomination(uid)
            return
        pod = PodInfo.of(new)
        if pod.nominated and uid not in self.assumed:  # An assumed pod is already counted.
            self.nominate(pod, pod.nominated)
        elif old is not None and (old.get("status") or {}).get("nominatedNodeName"):
            self.release_nomination(uid)
        if uid not in self.assumed and (old is None or _pod_view(old) != _pod_view(new)):
            self.queue.add(pod)
            self.queue.happened(ClusterEvent("pods", "pending", old, new))
        else:
            self.queue.refresh(pod)

    # Nominated pods

    def nominate(self, pod: PodInfo, node: str) -> None:
        self.release_nomination(pod.uid, used_on=node)
        self.nominations.put(node, pod)

    def release_nomination(self, uid: str, used_on: str = "") -> None:
        """Remove a pod's nomination, and retry the pods that had to leave room for it.

        No room is freed if the pod stays on the nominated node, which is then `used_on`.
        """
        node = self.nominations.node_of(uid)
        pod = self.nominations.remove(uid)
        if pod is not None and node != used_on:
            self.queue.happened(ClusterEvent("pods", "delete", pod.pod, None))

    # Assumed pods

    def assume(self, pod: PodInfo, node: str) -> None:
        self.assumed[pod.uid] = AssumedPod(pod, self._clock.now(), self._pods_version())
        self.columns.put_pod(node, pod)
        self.release_nomination(pod.uid, used_on=node)

    def decided_at(self, uid: str) -> str:
        """Return the pods' resource version at which an assumed pod's node was chosen, or ""."""
        return self.assumed[uid].pods_version if uid in self.assumed else ""

    def overdue(self, before_s: float) -> list[tuple[str, PodInfo]]:
        """Return the pods whose binding started before `before_s` and is still unconfirmed."""
        return [(uid, each.pod) for uid, each in self.assumed.items() if each.since_s < before_s]

    def confirm(self, uid: str, pod: PodInfo, found: Object | None) -> None:
        """Update a pod whose binding is unconfirmed with `found`, its current state in the API.

        The pod is removed from the cache if it no longer exists, and is recorded as bound if it has
        a node. Otherwise nothing changes.
        """
        if uid not in self.assumed:
            return
        if found is None:
            self.forget(pod)
            self.queue.remove(pod.key)
        elif found["spec"].get("nodeName"):
            self.on_pod("update", None, found)

    def forget(self, pod: PodInfo) -> bool:
        """Undo the tentative placement of a pod whose binding has not been confirmed.

        Returns False, and does nothing, if the pod has no such placement.
        """
        if self.assumed.pop(pod.uid, None) is None:
            return False
        self.columns.remove_pod(pod.uid)
        self.queue.happened(ClusterEvent("pods", "delete", pod.pod, None))
        return True


def _node_view(node: Object) -> tuple[Any, ...]:
    """Return the node fields that affect scheduling, which excludes heartbeats."""
    status = node.get("status") or {}
    allocatable = status.get("allocatable") or status.get("capacity")
    offers = allocatable, status.get("images"), status.get("declaredFeatures")
    return node.get("spec"), node["metadata"].get("labels"), offers


def _pod_view(pod: Object) -> tuple[Any, ...]:
    """Return the pod fields that affect its placement, its preemption and its node's resources."""
    metadata, status = pod["metadata"], pod.get("status") or {}
    containers = (
        *(status.get("containerStatuses") or ()),
        *(status.get("initContainerStatuses") or ()),
    )
    resizes = [
        (entry.get("resources"), entry.get("allocatedResources")) for entry in (status, *containers)
    ]
    claims = status.get("resourceClaimStatuses")
    gone = metadata.get("deletionTimestamp")
    progress = status.get("startTime"), meta.condition(pod, "PodResizePending")
    return (
        pod["spec"],
        metadata.get("labels"),
        gone,
        resizes,
        claims,
        progress,
        loans.annotation(pod),
    )


def _finished(pod: Object) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
