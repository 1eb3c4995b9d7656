"""What a write to `/status` changes besides the status."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.machinery.builtin.table import SERVED

Metadata = dict[str, Any]
OLD: Metadata = {"labels": {"a": "1"}, "annotations": {"b": "1"}, "ownerReferences": [{"uid": "1"}]}
NEW: Metadata = {"labels": {"a": "2"}, "annotations": {"b": "2"}, "ownerReferences": [{"uid": "2"}]}


@pytest.mark.parametrize(
    ("resource", "kept"),
    [
        ("v1/pods", {"ownerReferences"}),
        ("v1/nodes", set()),
        ("apps/v1/deployments", {"labels"}),
        ("apps/v1/replicasets", set()),
        ("resource.k8s.io/v1/resourceclaims", {*OLD}),
    ],
)
def test_a_status_write_preserves_the_same_metadata_as_upstream(
    resource: str, kept: set[str]
) -> None:
    old = {"metadata": dict(OLD), "spec": {"x": 1}, "status": {}}
    new = {"metadata": dict(NEW), "spec": {"x": 2}, "status": {"y": 1}}
    SERVED[resource].prepare_status(new, old)
    assert new["spec"] == old["spec"]
    assert new["metadata"] == {part: (OLD if part in kept else NEW)[part] for part in OLD}
