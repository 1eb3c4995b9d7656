"""Groups the nodes by their hosts' features, so that a request's cost does not grow with them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from cluster.apiserver.authz.cache_cursor import CacheCursor
from cluster.machinery import host_features, node_matching
from cluster.machinery.host_features import HostFeatures
from cluster.machinery.meta import Object
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry

_SIMULATED = "raykube.dev/fleet"
_ANNOTATION = host_features.ANNOTATION.encode()
_UNREPORTED = HostFeatures()
_TEMPORARY_TAINTS = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/")
"""A node that is starting, cordoned or under pressure will take pods later."""


class Node:
    """One version of a Node, which is decoded only when necessary."""

    def __init__(self, entry: Entry) -> None:
        self._entry = entry
        self.name = entry.fields["metadata.name"]
        self.features = _UNREPORTED
        if _ANNOTATION in entry.data:
            annotations = entry.decode()["metadata"].get("annotations") or {}
            self.features = host_features.decode(annotations.get(host_features.ANNOTATION, ""))

    @cached_property
    def address(self) -> str:
        addresses = (self._entry.decode().get("status") or {}).get("addresses") or ()
        internal = (each for each in addresses if each.get("type") == "InternalIP")
        return next((each.get("address", "") for each in internal), "")

    @cached_property
    def _lasting_taints(self) -> list[Object]:
        taints = (self._entry.decode().get("spec") or {}).get("taints") or ()
        return [each for each in taints if not each["key"].startswith(_TEMPORARY_TAINTS)]

    def may_run(self, spec: Object) -> bool:
        """Return whether a pod's node name, selectors and tolerations allow this node."""
        if name := spec.get("nodeName"):
            return bool(name == self.name)
        metadata = {"name": self.name, "labels": self._entry.labels}
        if not node_matching.fits_affinity(spec, {"metadata": metadata}):
            return False
        tainted = {"spec": {"taints": self._lasting_taints}}
        tolerations = spec.get("tolerations") or ()
        return not node_matching.untolerated(tolerations, tainted, ("NoSchedule", "NoExecute"))


NodeGroups = Mapping[HostFeatures, Mapping[str, Node]]
"""The nodes with each set of features, by their cache keys."""


class NodeIndex:
    """Follows the watch cache of Nodes. Simulated nodes have no host, and are left out."""

    def __init__(self, cache: ResourceCache) -> None:
        self._groups: dict[HostFeatures, dict[str, Node]] = {}
        self._features: dict[str, HostFeatures] = {}
        self._changed: dict[str, Entry] = {}
        self._cursor = CacheCursor(cache, self._put, self._drop, self._clear)

    def groups(self) -> NodeGroups:
        """Return the current groups. Only the latest version of each changed Node is read."""
        self._cursor.catch_up()
        for key, entry in self._changed.items():
            node = Node(entry)
            self._features[key] = node.features
            self._groups.setdefault(node.features, {})[key] = node
        self._changed.clear()
        return self._groups

    def _put(self, entry: Entry) -> None:
        self._drop(entry.key)
        if _SIMULATED not in entry.labels:
            self._changed[entry.key] = entry

    def _drop(self, key: str) -> None:
        self._changed.pop(key, None)
        if features := self._features.pop(key, None):
            del self._groups[features][key]
            if not self._groups[features]:
                del self._groups[features]

    def _clear(self) -> None:
        self._groups.clear()
        self._features.clear()
