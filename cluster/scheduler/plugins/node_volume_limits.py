"""NodeVolumeLimits: enforces each CSI driver's limit of attached volumes per node."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import numpy as np

from cluster.machinery.volume_matching import class_of
from cluster.scheduler.columns import Columns, Numbers, View
from cluster.scheduler.columns.catalog import Catalog
from cluster.scheduler.framework import FilterPlugin, Rejection
from cluster.scheduler.framework.events import events
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.claims import CLAIMS, CLASSES, NO_PROVISIONER, VOLUMES

CSI_NODES = "csinodes.storage.k8s.io"
REASON = "node(s) exceed max volume count"
UNLIMITED = np.iinfo(np.int64).max
Attached = set[tuple[str, str]]
"""(driver, volume identifier)"""


class NodeVolumeLimits(FilterPlugin):
    name = "NodeVolumeLimits"
    events = events(
        nodes="add",
        csinodes__storage__k8s__io="add update delete",
        volumeattachments__storage__k8s__io="delete",
        pods="delete",
        persistentvolumeclaims="add update",
    )

    def __init__(self) -> None:
        self._limits: dict[str, Numbers] = {}
        self._limits_of: tuple[Columns, int, int] | None = None

    def filters(self, pod: PodInfo, columns: Columns) -> bool:
        return bool(pod.claims and _volumes(pod, columns.catalog))

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        columns, wanted = view.columns, _volumes(pod, view.columns.catalog)
        full, names = view.none(), view.names()
        claims = view.take(columns.claim_count.array[: len(columns)])
        most_attachments = max(map(len, columns.catalog.attachments.values()), default=0)
        for driver, count in Counter(driver for driver, _ in wanted).items():
            limits = view.take(self._limit(columns, driver))
            # A node with few claims cannot exceed the limit, so only the others are counted
            # exactly.
            for row in np.flatnonzero(claims + most_attachments + count > limits).tolist():
                in_use = _attached(columns, names[row])
                added = sum(each == driver for each, _ in wanted - in_use)
                attached = in_use | _of_attachments(columns.catalog, names[row])
                total = added + sum(each == driver for each, _ in attached)
                full[row] |= added > 0 and total > limits[row]
        return [Rejection(full, REASON)]

    def _limit(self, columns: Columns, driver: str) -> Numbers:
        now = (columns, columns.catalog.version(CSI_NODES), columns.node_changes.position)
        if now != self._limits_of:
            self._limits, self._limits_of = {}, now
        if driver not in self._limits:
            limits = np.full(len(columns), UNLIMITED, np.int64)
            for node in columns.catalog.list(CSI_NODES):
                row = columns.rows.get(node["metadata"]["name"])
                for entry in node["spec"].get("drivers") or () if row is not None else ():
                    count = (entry.get("allocatable") or {}).get("count")
                    if entry["name"] == driver and count is not None:
                        limits[row] = int(count)
            self._limits[driver] = limits
        return self._limits[driver]


def _attached(columns: Columns, node: str) -> Attached:
    found: Attached = set()
    for pod in columns.pods_on(node):
        if pod.claims:
            found |= _volumes(pod, columns.catalog)
    return found


def _of_attachments(catalog: Catalog, node: str) -> Attached:
    """Return the volumes of a node's VolumeAttachments, which outlive their pods."""
    attached: Attached = set()
    for attachment in catalog.attachments.get(node, {}).values():
        spec = attachment["spec"]
        volume = catalog.get(VOLUMES, spec["source"].get("persistentVolumeName") or "")
        if volume is not None and (csi := volume["spec"].get("csi")):
            attached.add((spec["attacher"], csi["volumeHandle"]))
    return attached


def _volumes(pod: PodInfo, catalog: Catalog) -> Attached:
    """Return the pod's CSI volumes, including those that are not provisioned yet."""
    found: Attached = set()
    for key in pod.claims:
        claim = catalog.get(CLAIMS, key)
        if claim is None:
            continue
        volume = catalog.get(VOLUMES, claim["spec"].get("volumeName") or "")
        if volume is not None:
            if csi := volume["spec"].get("csi"):
                found.add((csi["driver"], csi["volumeHandle"]))
            continue
        storage_class = catalog.get(CLASSES, class_of(claim)) or {}
        provisioner = storage_class.get("provisioner", NO_PROVISIONER)
        if provisioner != NO_PROVISIONER:
            found.add((provisioner, key))
    return found
