"""Empty and missing fields match a round trip through Go's structs."""

from __future__ import annotations

from typing import Any

from cluster.machinery import kinds


def settled(obj: dict[str, Any]) -> dict[str, Any]:
    kind = kinds.built_in(obj["apiVersion"], obj["kind"])
    assert kind is not None
    kind.default(obj)
    return obj


def test_a_condition_without_a_type_has_an_empty_one() -> None:
    conditions = [{"message": "on its way"}, {}]
    definition = settled({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "status": {"conditions": conditions},
    })  # fmt: skip
    assert definition["status"]["conditions"] == [
        {"message": "on its way", "type": "", "status": ""},
        {"type": "", "status": ""},
    ]


def test_required_numbers_default_to_zero_and_pointers_stay_unset() -> None:
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    workload = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "status": status}
    assert settled(workload)["status"] == {**status, "replicas": 0}
    assert "replicas" not in settled({"apiVersion": "v1", "kind": "Pod", "spec": {}})["spec"]


def test_an_omitted_header_value_is_stored_as_empty() -> None:
    probe = {"httpGet": {"port": 80, "httpHeaders": [{"name": "X-Asked"}]}}
    container = {"name": "c", "image": "i", "livenessProbe": probe}
    pod = settled({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [container]}})
    (found,) = pod["spec"]["containers"]
    assert found["livenessProbe"]["httpGet"]["httpHeaders"] == [{"name": "X-Asked", "value": ""}]
