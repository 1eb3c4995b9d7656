"""Claims with adminAccess, in namespaces with and without the required label."""

from __future__ import annotations

from typing import Any

import pytest

LABEL = "resource.kubernetes.io/admin-access"


def path(api: Any, namespace: str, labels: dict[str, str]) -> str:
    body = {"metadata": {"name": namespace, "labels": labels}}
    assert api.json("POST", "/api/v1/namespaces", body)[0] == 201
    return f"/apis/resource.k8s.io/v1/namespaces/{namespace}"


def claim(admin: bool) -> dict[str, Any]:
    exactly = {"deviceClassName": "gpu", "adminAccess": admin}
    requests = [{"name": "plain", "exactly": {"deviceClassName": "gpu"}}]
    requests.append({"name": "r", "exactly": exactly})
    return {"devices": {"requests": requests}}


@pytest.mark.parametrize("labels", [{}, {LABEL: "false"}])
def test_admin_access_is_rejected_in_an_unlabelled_namespace(
    api: Any, labels: dict[str, str]
) -> None:
    """Invariant: Admin access to devices requires a namespace with the admin-access label.

    Implemented in `apiserver.admission.device_admins.check`.
    """
    where = path(api, f"plain-{len(labels)}", labels)
    body = {"metadata": {"name": "c"}, "spec": claim(admin=True)}
    code, answer = api.json("POST", f"{where}/resourceclaims", body)
    assert (code, answer["reason"]) == (422, "Invalid")
    (cause,) = answer["details"]["causes"]
    assert cause["field"] == "spec.devices.requests[1].adminAccess"
    assert f"requires the `{LABEL}: true` label" in cause["message"]
    template = {"metadata": {"name": "t"}, "spec": {"spec": claim(admin=True)}}
    code, answer = api.json("POST", f"{where}/resourceclaimtemplates", template)
    (cause,) = answer["details"]["causes"]
    assert cause["field"] == "spec.devices.requests[1].adminAccess"
    body["spec"] = claim(admin=False)
    assert api.json("POST", f"{where}/resourceclaims", body)[0] == 201


def test_admin_access_is_accepted_in_a_labelled_namespace(api: Any) -> None:
    where = path(api, "admins", {LABEL: "true"})
    body = {"metadata": {"name": "c"}, "spec": claim(admin=True)}
    assert api.json("POST", f"{where}/resourceclaims", body)[0] == 201
    template = {"metadata": {"name": "t"}, "spec": {"spec": claim(admin=True)}}
    assert api.json("POST", f"{where}/resourceclaimtemplates", template)[0] == 201
