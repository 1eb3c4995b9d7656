"""Fields that belong to a disabled feature gate.

As in Kubernetes, a write drops such a field without an error, unless the stored object already uses
it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

from cluster.machinery.meta import Object

Path = tuple[str, ...]

_ENABLED_BY_DEFAULT = frozenset({"MaxUnavailableStatefulSet"})
"""These gates are off upstream, but manifests that earlier releases accepted rely on them."""
_CONTAINERS = ("containers", "initContainers", "ephemeralContainers")
_POD_SPECS = {
    "Pod": "spec",
    "PodTemplate": "template.spec",
    "CronJob": "spec.jobTemplate.spec.template.spec",
} | dict.fromkeys(
    ("Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"),
    "spec.template.spec",
)


def _in_pods(*paths: str) -> dict[str, list[str]]:
    return {kind: [f"{spec}.{path}" for path in paths] for kind, spec in _POD_SPECS.items()}


def _in_statuses(path: str) -> list[str]:
    return [f"status.{part[:-1]}Statuses.{path}" for part in _CONTAINERS]


_FIELDS: dict[str, dict[str, list[str]]] = {
    "ClusterTrustBundleProjection": _in_pods("volumes.projected.sources.clusterTrustBundle"),
    "ContainerStopSignals": _in_pods(*(f"{part}.lifecycle.stopSignal" for part in _CONTAINERS)),
    "CoordinatedLeaderElection": {"Lease": ["spec.strategy", "spec.preferredHolder"]},
    "DRAListTypeAttributes": {
        "ResourceSlice": [
            f"spec.devices.attributes.*.{name}" for name in ("ints", "bools", "strings", "versions")
        ]
    },
    "DRANodeAllocatableResources": {
        "Pod": ["status.nodeAllocatableResourceClaimStatuses"],
        "ResourceSlice": ["spec.devices.nodeAllocatableResourceMappings"],
    },
    "GenericWorkload": _in_pods("schedulingGroup"),
    "ImageVolumeWithDigest": {"Pod": _in_statuses("volumeMounts.volumeStatus")},
    "MaxUnavailableStatefulSet": {
        "StatefulSet": ["spec.updateStrategy.rollingUpdate.maxUnavailable"]
    },
    "PodCertificateRequest": _in_pods("volumes.projected.sources.podCertificate"),
    "VolumeLimitScaling": {"CSIDriver": ["spec.preventPodSchedulingIfMissing"]},
}
"""By gate and kind. A step into a list means each of its items, and `*` each value of a map."""


class Disabled(NamedTuple):
    features: Sequence[Sequence[Path]]
    """The field paths that each disabled feature gate controls."""
    tree: Object
    """All paths as nested dicts, so that one traversal shows that an object uses none."""


def disabled(kind: str, gates: Mapping[str, bool]) -> Disabled:
    """Return the disabled fields of a built-in kind."""
    features = [
        [tuple(path.split(".")) for path in kinds[kind]]
        for gate, kinds in _FIELDS.items()
        if kind in kinds and not gates.get(gate, gate in _ENABLED_BY_DEFAULT)
    ]
    tree: Object = {}
    for path in chain.from_iterable(features):
        node = tree
        for step in path:
            node = node.setdefault(step, {})
    return Disabled(features, tree)


def _may_use(value: Any, tree: Object) -> bool:
    for item in value if isinstance(value, list) else (value,):
        for step in tree.keys() & item.keys() if item else ():
            if not tree[step] or _may_use(item[step], tree[step]):
                return True
    return "*" in tree


def drop(new: Object, old: Object | None, fields: Disabled) -> None:
    """Remove the fields of disabled features from `new` in place, unless `old` uses them."""
    for paths in fields.features if _may_use(new, fields.tree) else ():
        for path in paths:
            holders = _holders(new, path)
            if holders and not any(_holders(old or {}, each) for each in paths):
                for holder in holders:
                    del holder[path[-1]]
                if path[-1] == "stopSignal":  # Upstream also removes an emptied lifecycle.
                    for container in _holders(new, path[:-1]):
                        if not container["lifecycle"]:
                            del container["lifecycle"]


def _holders(value: Any, path: Path, depth: int = 0) -> list[Object]:
    """Return the structs in which the last field of the path is set."""
    while isinstance(value, dict):
        step = path[depth]
        if depth == len(path) - 1:
            return [value] if step in value else []
        value = list(value.values()) if step == "*" else value.get(step)
        depth += 1
    return [holder for item in value for holder in _holders(item, path, depth)] if value else []
