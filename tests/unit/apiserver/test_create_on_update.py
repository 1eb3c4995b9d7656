"""A PUT or an apply that creates an object also needs the verb `create`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi

RBAC = "/apis/rbac.authorization.k8s.io/v1"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
MEDIA_TYPES = {"PUT": "application/json", "PATCH": "application/apply-patch+yaml"}


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    running = RunningApi(tmp_path_factory.mktemp("api"))
    leases = {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"]}
    rules = [
        {**leases, "verbs": ["patch", "update"]},
        {**leases, "verbs": ["create"], "resourceNames": ["allowed-put", "allowed-patch"]},
    ]
    named = {"metadata": {"name": "editor"}}
    binding = {
        "roleRef": {"kind": "ClusterRole", "name": "editor"},
        "subjects": [{"kind": "User", "name": "editor"}],
    }
    assert running.json("POST", f"{RBAC}/clusterroles", {**named, "rules": rules})[0] == 201
    assert running.json("POST", f"{RBAC}/clusterrolebindings", named | binding)[0] == 201
    yield running
    running.close()


def write(api: RunningApi, method: str, metadata: dict[str, str]) -> tuple[int, Any]:
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
    path = f"{LEASES}/{metadata['name']}?fieldManager=editor"
    return api.json(
        method, path, lease, Impersonate_User="editor", Content_Type=MEDIA_TYPES[method]
    )


@pytest.mark.parametrize("method", MEDIA_TYPES)
def test_a_user_without_create_can_only_change_existing_objects(api: Any, method: str) -> None:
    metadata = {"name": method.lower()}
    code, status = write(api, method, metadata)
    assert code == 403
    assert 'User "editor" cannot create resource "leases"' in status["message"]
    code, lease = api.json("POST", LEASES, {"metadata": metadata})
    assert code == 201
    metadata["resourceVersion"] = lease["metadata"]["resourceVersion"]
    assert write(api, method, metadata)[0] == 200


@pytest.mark.parametrize("method", MEDIA_TYPES)
def test_the_permission_to_create_can_name_the_object(api: Any, method: str) -> None:
    assert write(api, method, {"name": f"allowed-{method.lower()}"})[0] == 201


@pytest.mark.parametrize("method", MEDIA_TYPES)
def test_an_invalid_object_is_reported_before_the_missing_permission(api: Any, method: str) -> None:
    assert write(api, method, {"name": "Invalid_Name"})[0] == 422
