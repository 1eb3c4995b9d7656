"""Only administrators can lend Ray's resources to a pod."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from api_fixture import RunningApi

from cluster.machinery import loans

NAMESPACE = "/api/v1/namespaces/default"
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
TENANT = {"Impersonate_User": "ann"}
MERGE = {"Content_Type": "application/merge-patch+json"}
LOAN = loans.Loan(f"session/task/{'a' * 56}/1", {"cpu": 1000}).encode()


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    """Yield a server on which the tenant has every permission in one namespace."""
    running = RunningApi(tmp_path_factory.mktemp("api"))
    binding = {
        "metadata": {"name": "ann"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "ann"}],
    }
    assert running.json("POST", f"{RBAC}/rolebindings", binding)[0] == 201
    yield running
    running.close()


def annotated(name: str, loan: str | None) -> dict:
    return {"metadata": {"name": name, "annotations": {loans.ANNOTATION: loan}}}


def test_a_tenant_cannot_add_change_or_remove_a_loan(api: RunningApi) -> None:
    def assert_refused(method: str, path: str, body: dict, **headers: str) -> None:
        code, response = api.json(method, f"{NAMESPACE}/{path}", body, **TENANT, **headers)
        assert code == 403
        assert '"lend"' in response["message"]

    pod = annotated("a", LOAN) | {"spec": {"containers": [{"name": "c", "image": "any"}]}}
    assert_refused("POST", "pods", pod)
    assert api.json("POST", f"{NAMESPACE}/pods", pod)[0] == 201
    for loan in (LOAN.replace("1000", "2000"), "", None):
        for path in ("pods/a", "pods/a/status"):
            assert_refused("PATCH", path, annotated("a", loan), **MERGE)
        for path in ("pods/a/binding", "bindings"):
            assert_refused("POST", path, annotated("a", loan) | {"target": {"name": "node"}})
    labels = {"metadata": {"labels": {"other": "change"}}}
    assert api.json("PATCH", f"{NAMESPACE}/pods/a", labels, **TENANT, **MERGE)[0] == 200


@pytest.mark.parametrize(
    "text",
    ["{", "[" * 5000, "[]", LOAN.replace("1000", "-1"), LOAN.replace("task", "job")],
    ids=range(5),
)
def test_an_invalid_loan_covers_nothing(text: str) -> None:
    assert loans.uncovered(annotated("a", LOAN), {"cpu": 1500}) == {"cpu": 500}
    assert loans.uncovered(annotated("a", text), {"cpu": 1500}) == {"cpu": 1500}
