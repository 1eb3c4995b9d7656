"""The ownership graph selects the objects whose owners the garbage collector looks up."""

from __future__ import annotations

import pytest

from cluster.controllers.garbage_collection.ownership_graph import Node, OwnershipGraph
from cluster.machinery import resources


@pytest.mark.parametrize(
    ("plural", "namespace", "is_candidate"),
    [("configmaps", "a", False), ("nodes", "", False), ("configmaps", "b", True)],
)
def test_an_owner_in_another_namespace_counts_as_absent(
    plural: str, namespace: str, is_candidate: bool
) -> None:
    graph = OwnershipGraph()
    owner = {"name": "owner", "uid": "1", "namespace": namespace}
    graph.put(Node.of(resources.find(plural), {"metadata": owner}))
    reference = {
        "apiVersion": "v1",
        "kind": resources.find(plural).kind,
        "name": "owner",
        "uid": "1",
    }
    child = {"name": "child", "uid": "2", "namespace": "a", "ownerReferences": [reference]}
    assert (
        "2" in graph.put(Node.of(resources.find("secrets"), {"metadata": child}))
    ) is is_candidate
