"""What admission sees and may change, and the checks around it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest
from patience import eventually
from webhook_fixture import WebhookServer, patch

MAPS = "/api/v1/namespaces/default/configmaps"
ADMISSION, RBAC = "/apis/admissionregistration.k8s.io/v1", "/apis/rbac.authorization.k8s.io/v1"
MERGE = "application/merge-patch+json"
ALLOW = {"allowed": True}


def rule(resource: str) -> dict[str, Any]:
    return {key: ["*"] for key in ("operations", "apiGroups", "apiVersions")} | {
        "resources": [resource]
    }


@contextlib.contextmanager
def registered(api: Any, plural: str, **fields: Any) -> Iterator[None]:
    code, response = api.json(
        "POST", f"{ADMISSION}/{plural}", {"metadata": {"name": "a"}, **fields}
    )
    assert code == 201, response
    api.json("GET", f"{ADMISSION}/{plural}")  # A consistent list waits for the cache.
    yield
    api.json("DELETE", f"{ADMISSION}/{plural}/a")
    api.json("GET", f"{ADMISSION}/{plural}")


@pytest.fixture
def hooks(api: Any) -> Iterator[WebhookServer]:
    """Register a mutating webhook that only supports AdmissionReview v1beta1."""
    with contextlib.closing(WebhookServer(api.authority)) as server:
        server.answers["a"] = lambda request: ALLOW | {"uid": ""}
        hook = {"name": "a.example.com", "rules": [rule("configmaps"), rule("selfsubjectreviews")],
                "sideEffects": "None", "clientConfig": server.client_config("a"),
                "admissionReviewVersions": ["v1beta1"]}  # fmt: skip
        with registered(api, "mutatingwebhookconfigurations", webhooks=[hook]):
            yield server


def test_a_deletion_is_admitted_again_if_the_object_changes(api: Any, hooks: Any) -> None:
    def label_meanwhile(request: dict[str, Any]) -> dict[str, Any]:
        if request["operation"] != "DELETE":
            return ALLOW
        api.json("PATCH", f"{MAPS}/kept", {"data": {"keep": "yes"}}, Content_Type=MERGE)
        return {"allowed": "data" not in request["oldObject"]}

    assert api.json("POST", MAPS, {"metadata": {"name": "kept"}})[0] == 201
    hooks.answers["a"] = label_meanwhile
    assert api.json("DELETE", f"{MAPS}/kept", {"gracePeriodSeconds": 0})[0] == 400
    assert hooks.reviews("a")[1]["options"]["gracePeriodSeconds"] == 0


def test_a_rejected_update_and_a_review_each_call_the_webhook_once(api: Any, hooks: Any) -> None:
    api.json("POST", MAPS, {"metadata": {"name": "once"}})
    hooks.answers["a"] = lambda request: {"allowed": False}
    assert api.json("PATCH", f"{MAPS}/once", {"data": {"a": "b"}}, Content_Type=MERGE)[0] == 400
    assert api.json("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", {})[0] == 400
    assert [each["operation"] for each in hooks.reviews("a")] == ["CREATE", "UPDATE", "CREATE"]


def test_a_webhook_cannot_move_an_object_or_damage_its_managers(api: Any, hooks: Any) -> None:
    def create(path: str, value: str) -> tuple[int, Any]:
        hooks.answers["a"] = lambda _: patch({"op": "replace", "path": path, "value": value})
        return api.json("POST", MAPS, {"metadata": {"generateName": "m"}, "data": {"a": "b"}})

    assert create("/metadata/namespace", "kube-public")[0] == 400
    assert create("/metadata/namespace", "")[1]["metadata"]["namespace"] == "default"
    (entry,) = create("/metadata/managedFields/0/operation", "x")[1]["metadata"]["managedFields"]
    assert entry["operation"] == "Update"


def test_the_variables_of_a_policy_are_a_value_with_its_own_scope(api: Any) -> None:
    check = "[variables].all(object, object.?name.orValue('') == 'right') && !has(params.metadata)"
    spec = {"matchConstraints": {"resourceRules": [rule("configmaps")]},
            "variables": [{"name": "name", "expression": "object.metadata.name"}],
            "validations": [{"expression": check}]}  # fmt: skip
    binding = {"policyName": "a", "validationActions": ["Deny"]}
    with (
        registered(api, "validatingadmissionpolicies", spec=spec),
        registered(api, "validatingadmissionpolicybindings", spec=binding),
    ):
        codes = [api.json("POST", MAPS, {"metadata": {"name": n}})[0] for n in ("right", "wrong")]
    assert codes == [201, 422]


def test_only_an_apply_may_create_an_object_with_a_resource_version(api: Any) -> None:
    body = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "v", "resourceVersion": "5"},
    }
    assert api.json("POST", MAPS, body)[0] == 500
    applied = {"Content_Type": "application/apply-patch+yaml"}
    assert api.json("PATCH", f"{MAPS}/v?fieldManager=a", body, **applied)[0] == 201


def test_an_empty_list_clears_the_managers(api: Any) -> None:
    api.json("POST", MAPS, {"metadata": {"name": "cleared"}, "data": {"a": "b"}})
    cleared = {"metadata": {"managedFields": []}}
    _, patched = api.json("PATCH", f"{MAPS}/cleared", cleared, Content_Type=MERGE)
    assert "managedFields" not in patched["metadata"]


def test_names_allow_no_deletecollection_and_labels_no_escalation(api: Any) -> None:
    rules = [{"verbs": ["patch", "deletecollection"], "apiGroups": ["*"],
              "resources": ["clusterroles"], "resourceNames": ["cluster-admin"]}]  # fmt: skip
    named = {"metadata": {"name": "labeller"}}
    api.json("POST", f"{RBAC}/clusterroles", named | {"rules": rules})
    bound = {"roleRef": {"kind": "ClusterRole", "name": "labeller"},
             "subjects": [{"kind": "User", "name": "labeller"}]}  # fmt: skip
    api.json("POST", f"{RBAC}/clusterrolebindings", named | bound)
    headers = {"Impersonate_User": "labeller", "Content_Type": MERGE}
    path = f"{RBAC}/clusterroles/cluster-admin"
    eventually(lambda: api.json("PATCH", path, {}, **headers)[0] == 200, "the role is granted")
    assert api.json("PATCH", path, {"metadata": {"labels": {"a": "b"}}}, **headers)[0] == 403
    selected = f"{RBAC}/clusterroles?fieldSelector=metadata.name%3Dcluster-admin"
    assert api.json("DELETE", selected, **headers)[0] == 403


def test_a_lease_with_milliseconds_is_accepted_with_a_warning(api: Any) -> None:
    body = b'{"metadata": {"name": "ms"}, "spec": {"renewTime": "2026-01-01T00:00:00.123Z"}}'
    code, headers, _ = api.raw(
        "POST", "/apis/coordination.k8s.io/v1/namespaces/default/leases", body
    )
    assert code == 201
    assert "six decimals" in headers["warning"]
    assert headers.keys() >= {"date", "audit-id"}
