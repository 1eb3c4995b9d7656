"""VolumeRestrictions: enforces exclusive disks and ReadWriteOncePod claims."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from cluster.machinery.meta import Object
from cluster.scheduler.columns import Columns, View
from cluster.scheduler.framework import FilterPlugin, Rejection
from cluster.scheduler.framework.events import ClusterEvent, events
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.claims import claims_of

DISK = "node(s) had no available disk"
SINGLE = (
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode "
    "already in-use by another pod"
)


class VolumeRestrictions(FilterPlugin):
    name = "VolumeRestrictions"
    events = events(nodes="add delete", pods="delete", persistentvolumeclaims="add update")

    def filters(self, pod: PodInfo, columns: Columns) -> bool:
        volumes = pod.spec.get("volumes")
        return bool(volumes and (pod.claims or _disks([pod])))

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        disks, taken = _disks([pod]), view.none()
        if disks:
            taken[:] = [
                any(_conflict(mine, theirs) for theirs in _disks(pods) for mine in disks)
                for pods in map(view.columns.pods_on, view.names())
            ]
            yield Rejection(taken, DISK)
        if self._in_use(view.columns, pod):
            yield Rejection(~taken, SINGLE)

    def _in_use(self, columns: Columns, pod: PodInfo) -> bool:
        """Whether another pod on any node uses one of the pod's ReadWriteOncePod claims."""
        for claim in claims_of(pod, columns.catalog):
            key = f"{pod.namespace}/{claim['metadata']['name']}"
            single = "ReadWriteOncePod" in (claim["spec"].get("accessModes") or ())
            users = columns.claim_users.get(key, {}).items()
            if single and any(uid != pod.uid and node in columns.rows for uid, node in users):
                return True
        return False

    def helps(self, pod: PodInfo, event: ClusterEvent, columns: Columns) -> bool:
        if event.resource == "persistentvolumeclaims":
            metadata = event.obj["metadata"]
            return f"{metadata['namespace']}/{metadata['name']}" in pod.claims
        return True


Disk = tuple[str, tuple[Any, ...], bool]
"""(kind, identifier, read-only)"""


def _disks(pods: Iterable[PodInfo]) -> list[Disk]:
    volumes = (volume for pod in pods for volume in pod.spec.get("volumes") or ())
    return [disk for volume in volumes for disk in _identities(volume)]


def _identities(volume: Object) -> Iterable[Disk]:
    """Yield the identities of a disk whose sharing is restricted. Ceph has one for each monitor."""
    if disk := volume.get("gcePersistentDisk"):
        yield "gce", (disk["pdName"],), bool(disk.get("readOnly"))
    elif disk := volume.get("awsElasticBlockStore"):
        yield "ebs", (disk["volumeID"],), False
    elif disk := volume.get("iscsi"):
        yield "iscsi", (disk["iqn"],), bool(disk.get("readOnly"))
    elif disk := volume.get("rbd"):
        for monitor in disk.get("monitors") or ():
            yield (
                "rbd",
                (monitor, disk.get("pool", "rbd"), disk["image"]),
                bool(disk.get("readOnly")),
            )


def _conflict(one: Disk, other: Disk) -> bool:
    return one[:2] == other[:2] and not (one[2] and other[2])
