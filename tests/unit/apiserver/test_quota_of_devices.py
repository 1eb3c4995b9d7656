"""Quotas on extended resources count the devices of claims, too."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi

GPUS = "requests.example.com/gpu"
OF_CLASS = "requests.deviceclass.resource.kubernetes.io/gpus"
CLAIMS = "/apis/resource.k8s.io/v1/namespaces/{}/resourceclaims"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = RunningApi(tmp_path_factory.mktemp("api"))
    device_class = {
        "metadata": {"name": "gpus"},
        "spec": {"extendedResourceName": "example.com/gpu"},
    }
    assert running.json("POST", "/apis/resource.k8s.io/v1/deviceclasses", device_class)[0] == 201
    yield running
    running.close()


@pytest.fixture
def space(api: Any, request: pytest.FixtureRequest) -> str:
    """The name of a namespace with a quota for three GPUs."""
    name = request.node.name.replace("_", "-")[:50].strip("-")
    assert api.json("POST", "/api/v1/namespaces", {"metadata": {"name": name}})[0] == 201
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {GPUS: "3", OF_CLASS: "3"}}}
    assert api.json("POST", f"/api/v1/namespaces/{name}/resourcequotas", quota)[0] == 201
    return name


def used(api: Any, space: str) -> Any:
    found = api.json("GET", f"/api/v1/namespaces/{space}/resourcequotas/q")[1]
    return found["status"]["used"]


def claim(name: str, count: int, **metadata: Any) -> dict[str, Any]:
    exactly = {"deviceClassName": "gpus", "count": count}
    requests = [{"name": "r", "exactly": exactly}]
    return {"metadata": {"name": name, **metadata}, "spec": {"devices": {"requests": requests}}}


def create_pod(api: Any, space: str, name: str, gpus: int) -> tuple[int, Any]:
    limits = {"example.com/gpu": str(gpus)}
    container = {"name": "c", "image": "i", "resources": {"limits": limits}}
    pod = {"metadata": {"name": name}, "spec": {"containers": [container]}}
    found: tuple[int, Any] = api.json("POST", f"/api/v1/namespaces/{space}/pods", pod)
    return found


def test_claims_and_pods_share_the_device_quota(api: Any, space: str) -> None:
    path = CLAIMS.format(space)
    assert api.json("POST", path, claim("a", 2))[0] == 201
    assert used(api, space) == {GPUS: "2", OF_CLASS: "2"}
    code, answer = create_pod(api, space, "p", 2)
    assert code == 403
    assert f"requested: {GPUS}=2, used: {GPUS}=2, limited: {GPUS}=3" in answer["message"]
    assert create_pod(api, space, "p", 1)[0] == 201
    assert api.json("POST", path, claim("b", 1))[0] == 403
    assert api.json("DELETE", f"{path}/a")[0] == 200
    assert used(api, space) == {GPUS: "1", OF_CLASS: "0"}


def test_an_extended_resource_claim_is_not_counted_twice(api: Any, space: str) -> None:
    _, pod = create_pod(api, space, "p", 2)
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": pod["metadata"]["uid"]}
    made: dict[str, Any] = {
        "annotations": {"resource.kubernetes.io/extended-resource-claim": "true"},
        "ownerReferences": [{**owner, "controller": True}],
    }
    path = CLAIMS.format(space)
    assert api.json("POST", path, claim("of-p", 2, **made))[0] == 201
    assert used(api, space) == {GPUS: "2", OF_CLASS: "2"}
    assert api.json("POST", path, claim("second", 2, **made))[0] == 403, "only one is spared"
