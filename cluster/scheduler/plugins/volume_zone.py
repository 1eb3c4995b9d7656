"""VolumeZone: restricts a volume with zone or region labels to nodes in that zone."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.framework import FilterPlugin, PreFilterPlugin, Refused, Rejection
from cluster.scheduler.framework.events import events
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.claims import VOLUMES, claims_of

OLD = "failure-domain.beta.kubernetes.io/"
ZONES = {
    "topology.kubernetes.io/zone": f"{OLD}zone",
    "topology.kubernetes.io/region": f"{OLD}region",
}
KEYS = (*ZONES, *ZONES.values())
TRANSLATED = {old: new for new, old in ZONES.items()}
REASON = "node(s) had no available volume zone"


class VolumeZone(PreFilterPlugin, FilterPlugin):
    name = "VolumeZone"
    events = events(
        nodes="add update", persistentvolumes="add update", persistentvolumeclaims="add update"
    )

    def pre_filter(self, columns: Columns, pod: PodInfo) -> Refused | None:
        for claim in claims_of(pod, columns.catalog):
            name = claim["spec"].get("volumeName")
            if name and columns.catalog.get(VOLUMES, name) is None:
                return Refused(f'persistentvolume "{name}" not found')
        return None

    def filters(self, pod: PodInfo, columns: Columns) -> bool:
        return any(True for _ in _required(pod, columns))

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        """Reject nodes in other zones. Nodes without any zone labels always pass."""
        zoned, wrong = view.none(), view.none()
        for key in KEYS:
            zoned |= view.has_label(key)
        for key, values in _required(pod, view.columns):
            wrong |= ~_in_zone(view, key, values)
        return [Rejection(zoned & wrong, REASON, resolvable=False)]


def _in_zone(view: View, key: str, values: set[str]) -> Mask:
    """Match a zone label, where a node's stable label can replace the deprecated label."""
    result = view.label_in(key, values)
    other = TRANSLATED.get(key, key)
    return result | (~view.has_label(key) & view.label_in(other, values))


def _required(pod: PodInfo, columns: Columns) -> Iterable[tuple[str, set[str]]]:
    """Yield the zone labels of the pod's volumes. Multiple zones are separated by "__"."""
    for claim in claims_of(pod, columns.catalog):
        volume = columns.catalog.get(VOLUMES, claim["spec"].get("volumeName") or "")
        labels = (volume or {"metadata": {}})["metadata"].get("labels") or {}
        for key in KEYS:
            if key in labels:
                yield key, set(labels[key].split("__"))
