"""Quantities in objects: written as Go writes them, and equal by amount."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.machinery import equality, kinds
from cluster.machinery.codec import protobuf

CONTAINERS = {
    "containers": [
        {"resources": {"limits": {"cpu": 0.5, "memory": "1.5Gi"}, "requests": {"memory": 1048576}}}
    ]
}


def _memory_of_a_device(valid: list[Any]) -> dict[str, Any]:
    memory = {"value": "2Gi", "requestPolicy": {"default": "1Ki", "validValues": valid}}
    return {"spec": {"devices": [{"name": "gpu", "capacity": {"memory": memory}}]}}


def read(obj: dict[str, Any]) -> dict[str, Any]:
    kind = kinds.built_in(obj["apiVersion"], obj["kind"])
    assert kind is not None
    assert not kind.check_types(obj)
    kind.prune(obj)
    return obj


@pytest.mark.parametrize(
    ("api_version", "kind", "sent", "stored"),
    [
        (
            "v1",
            "Pod",
            {"spec": CONTAINERS},
            {"spec": {"containers": [{"resources": {"limits": {"cpu": "500m", "memory": "1536Mi"},
                                                    "requests": {"memory": "1048576"}}}]}},
        ),
        (
            "v1",
            "ResourceQuota",
            {"spec": {"hard": {"limits.cpu": 20, "pods": 5e1, "requests.memory": "0.5Gi"}}},
            {"spec": {"hard": {"limits.cpu": "20", "pods": "50", "requests.memory": "512Mi"}}},
        ),
        (
            "v1",
            "LimitRange",
            {"spec": {"limits": [{"type": "Container", "max": {"cpu": "1000m"}}]}},
            {"spec": {"limits": [{"type": "Container", "max": {"cpu": "1"}}]}},
        ),
        (
            "v1",
            "PersistentVolumeClaim",
            {"spec": {"resources": {"requests": {"storage": "1024Mi"}}}},
            {"spec": {"resources": {"requests": {"storage": "1Gi"}}}},
        ),
        (
            "autoscaling/v2",
            "HorizontalPodAutoscaler",
            {"spec": {"metrics": [{"pods": {"target": {"averageValue": "1.5k"}}}]}},
            {"spec": {"metrics": [{"pods": {"target": {"averageValue": "1500"}}}]}},
        ),
        (
            "resource.k8s.io/v1",
            "ResourceSlice",
            _memory_of_a_device(valid=[1024, "1.5Gi"]),
            _memory_of_a_device(valid=["1024", "1536Mi"]),
        ),
        (
            "resource.k8s.io/v1",
            "ResourceSlice",
            {"spec": {"devices": [{"capacity": {"memory": {"value": "2048Mi"}}}]}},
            {"spec": {"devices": [{"capacity": {"memory": {"value": "2Gi"}}}]}},
        ),
    ],
)  # fmt: skip
def test_quantities_are_canonical_once_read(
    api_version: str, kind: str, sent: dict[str, Any], stored: dict[str, Any]
) -> None:
    """Invariant: Quantities are canonicalized when read; an equal amount in another notation is not
    a change.

    Implemented in `amounts.rewrite`, `equality.align`.
    """
    head = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "n"}}
    assert read(head | sent) == head | stored
    assert read(protobuf.decode(protobuf.encode(head | sent))) == head | stored


def test_an_amount_in_another_notation_is_no_change() -> None:
    def pod(memory: str) -> dict[str, Any]:
        limits = {"memory": memory, "cpu": "1"}
        spec = {"containers": [{"name": "c", "image": "i:1", "resources": {"limits": limits}}]}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "n"}, "spec": spec}

    old, new, other = pod("1073741824"), pod("1Gi"), pod("2Gi")
    kinds.TableKind("k8s.io.api.core.v1.Pod").default(new)
    equality.align(old, new)
    assert old == new
    equality.align(old, other)
    assert old["spec"]["containers"][0]["resources"]["limits"]["memory"] == "1Gi"
