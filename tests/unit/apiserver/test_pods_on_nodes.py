"""Admission of pods that depends on their node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi

from cluster.machinery import declared_features

PODS = "/api/v1/namespaces/default/pods"
ZONE = "topology.kubernetes.io/zone"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = RunningApi(tmp_path_factory.mktemp("api"))
    for name, features in (("new", declared_features.OWN), ("old", ())):
        metadata = {"name": name, "labels": {ZONE: f"zone-{name}", "disk": "fast"}}
        status = {"allocatable": {"cpu": "2", "memory": "1Gi"}, "declaredFeatures": features}
        node = {"metadata": metadata, "status": status}
        assert running.json("POST", "/api/v1/nodes", node)[0] == 201
    yield running
    running.close()


def pod(name: str, node: str = "") -> dict[str, Any]:
    container = {"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}
    spec: dict[str, Any] = {"containers": [container], "resources": {"requests": {"cpu": "1"}}}
    return {"metadata": {"name": name}, "spec": spec | ({"nodeName": node} if node else {})}


def resized(api: Any, name: str, cpu: str) -> tuple[int, Any]:
    found = api.json("GET", f"{PODS}/{name}")[1]
    found["spec"]["resources"]["requests"]["cpu"] = cpu
    code, answer = api.json("PUT", f"{PODS}/{name}/resize", found)
    return code, answer


def test_a_pod_that_gets_a_node_has_its_zone_as_a_label(api: Any) -> None:
    assert api.json("POST", PODS, pod("bound"))[0] == 201
    binding = {"metadata": {"name": "bound"}, "target": {"kind": "Node", "name": "new"}}
    assert api.json("POST", f"{PODS}/bound/binding", binding)[0] == 201
    assert api.json("GET", f"{PODS}/bound")[1]["metadata"]["labels"] == {ZONE: "zone-new"}
    code, made = api.json("POST", PODS, pod("placed", "old"))
    assert code == 201
    assert made["metadata"]["labels"] == {ZONE: "zone-old"}


def test_a_bound_pod_has_no_nominated_node(api: Any) -> None:
    assert api.json("POST", PODS, pod("expected"))[0] == 201
    found = api.json("GET", f"{PODS}/expected")[1]
    found["status"] = {**(found.get("status") or {}), "nominatedNodeName": "new"}
    code, told = api.json("PUT", f"{PODS}/expected/status", found)
    assert (code, told["status"]["nominatedNodeName"]) == (200, "new")
    binding = {"metadata": {"name": "expected"}, "target": {"kind": "Node", "name": "new"}}
    assert api.json("POST", f"{PODS}/expected/binding", binding)[0] == 201
    assert "nominatedNodeName" not in api.json("GET", f"{PODS}/expected")[1]["status"]


@pytest.mark.parametrize("field", ["uid", "resourceVersion"])
def test_a_binding_does_not_apply_to_a_new_pod_of_the_same_name(api: Any, field: str) -> None:
    name = field.lower()
    old = api.json("POST", PODS, pod(name))[1]
    assert api.json("DELETE", f"{PODS}/{name}")[0] == 200
    new = api.json("POST", PODS, pod(name))[1]
    for scheduled, code in ((old, 409), (new, 201)):
        metadata = {"name": name, field: scheduled["metadata"][field]}
        binding = {"metadata": metadata, "target": {"name": "new"}}
        assert api.json("POST", f"{PODS}/{name}/binding", binding)[0] == code


def test_a_pod_cannot_grow_beyond_its_node(api: Any) -> None:
    assert api.json("POST", PODS, pod("growing", "new"))[0] == 201
    code, answer = resized(api, "growing", "2500m")
    assert code == 403
    assert answer["message"] == (
        'pods "growing" is forbidden: node didn\'t have enough allocatable resources: '
        "cpu, requested: 2500, allocatable: 2000"
    )
    assert answer["details"]["causes"] == [{"reason": "NodeCapacity"}]
    assert resized(api, "growing", "2")[0] == 200


def test_a_change_that_the_kubelet_does_not_support_is_rejected(api: Any) -> None:
    assert api.json("POST", PODS, pod("dated", "old"))[0] == 201
    code, answer = resized(api, "dated", "1500m")
    assert code == 403
    assert answer["message"] == (
        'pods "dated" is forbidden: pod update requires features '
        'InPlacePodLevelResourcesVerticalScaling which are not available on node "old"'
    )
