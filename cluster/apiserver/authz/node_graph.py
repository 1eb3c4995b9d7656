"""Tracks the objects that each node's pods refer to. A node may read only those objects."""

from __future__ import annotations

from cluster.apiserver.authz.cache_cursor import CacheCursor
from cluster.machinery.pod_references import Reference, references
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry

ENDED = ("Succeeded", "Failed")


class NodeGraph:
    """An index of the objects that each node's pods refer to. Call `catch_up` before each use."""

    def __init__(self, pods: ResourceCache) -> None:
        self._pods: dict[str, tuple[str, frozenset[Reference]]] = {}
        self._nodes: dict[str, dict[Reference, int]] = {}
        self._cursor = CacheCursor(pods, self._put, self._drop, self._clear)

    def catch_up(self) -> None:
        self._cursor.catch_up()

    def refers(self, node: str, reference: Reference) -> bool:
        """Whether a pod on the node refers to this object."""
        return reference in self._nodes.get(node, ())

    def _put(self, entry: Entry) -> None:
        self._drop(entry.key)
        pod = entry.decode()
        node = (pod.get("spec") or {}).get("nodeName")
        if not node or (pod.get("status") or {}).get("phase") in ENDED:
            return
        found = frozenset(references(pod))
        self._pods[entry.key] = node, found
        counts = self._nodes.setdefault(node, {})
        for reference in found:
            counts[reference] = counts.get(reference, 0) + 1

    def _drop(self, key: str) -> None:
        node, found = self._pods.pop(key, ("", frozenset()))
        counts = self._nodes.get(node, {})
        for reference in found:
            counts[reference] -= 1
            if not counts[reference]:
                del counts[reference]
        if node and not counts:
            self._nodes.pop(node, None)

    def _clear(self) -> None:
        self._pods.clear()
        self._nodes.clear()
