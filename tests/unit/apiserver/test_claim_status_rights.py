"""Who may change which part of a ResourceClaim's status."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi

RESOURCE = "/apis/resource.k8s.io/v1"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
MERGE = "application/merge-patch+json"
DEVICE = {"driver": "gpu.example.com", "pool": "p", "device": "d"}
ALLOCATION = {"devices": {"results": [{"request": "r", **DEVICE}]}}


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = RunningApi(tmp_path_factory.mktemp("api"))
    rules = [
        {"apiGroups": ["resource.k8s.io"], "resources": [each], "verbs": ["*"]}
        for each in ("resourceclaims", "resourceclaims/status")
    ]
    allow(running, "ann", "status", rules)
    yield running
    running.close()


def allow(api: Any, user: str, name: str, rules: list[dict[str, Any]]) -> None:
    role = {"metadata": {"name": name}, "rules": rules}
    assert api.json("POST", f"{RBAC}/clusterroles", role)[0] == 201
    group = "rbac.authorization.k8s.io"
    binding = {
        "metadata": {"name": name},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": name},
        "subjects": [{"apiGroup": group, "kind": "User", "name": user}],
    }
    assert api.json("POST", f"{RBAC}/clusterrolebindings", binding)[0] == 201


def claim(api: Any, name: str) -> str:
    request = {"name": "r", "exactly": {"deviceClassName": "gpu"}}
    body = {"metadata": {"name": name}, "spec": {"devices": {"requests": [request]}}}
    path = f"{RESOURCE}/namespaces/default/resourceclaims"
    assert api.json("POST", path, body)[0] == 201
    return f"{path}/{name}/status"


def as_ann(api: Any, path: str, status: dict[str, Any]) -> tuple[int, Any]:
    headers = {"Impersonate_User": "ann", "Content_Type": MERGE}
    answer: tuple[int, Any] = api.json("PATCH", path, {"status": status}, **headers)
    return answer


def test_allocating_a_claim_requires_binding_permission(api: Any) -> None:
    path = claim(api, "bound")
    code, answer = as_ann(api, path, {"allocation": ALLOCATION})
    assert code == 422
    assert 'User "ann" cannot patch resource "resourceclaims/binding"' in answer["message"]


def test_device_status_requires_permission_for_the_driver(api: Any) -> None:
    path = claim(api, "told")
    allocated = {"status": {"allocation": ALLOCATION}}
    assert api.json("PATCH", path, allocated, Content_Type=MERGE)[0] == 200
    code, answer = as_ann(api, path, {"devices": [DEVICE]})
    assert code == 422
    assert "cannot arbitrary-node:patch" in answer["message"]
    rule = {
        "apiGroups": ["resource.k8s.io"],
        "resources": ["resourceclaims/driver"],
        "resourceNames": [DEVICE["driver"]],
        "verbs": ["arbitrary-node:patch"],
    }
    allow(api, "ann", "driver", [rule])
    assert as_ann(api, path, {"devices": [DEVICE]})[0] == 200
