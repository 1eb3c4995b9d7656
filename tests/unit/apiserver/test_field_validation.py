"""Unknown and duplicate fields are reported in kube-apiserver's order and wording."""

from __future__ import annotations

import json

import pytest
from api_fixture import RunningApi

NAMESPACES = "/api/v1/namespaces"


@pytest.mark.parametrize(
    ("media_type", "body", "expected"),
    [
        (
            "json",
            '{"z": 1, "z": 2, "metadata": {"name": "a", "name": "b"}, "a": 1}',
            'unknown field "z", duplicate field "metadata.name", unknown field "a"',
        ),
        (
            "yaml",
            "metadata: {b: a, b: c}\nz: 1\nz: 2",
            'yaml: unmarshal errors:\n  line 1: key "b" already set in map\n'
            '  line 3: key "z" already set in map, '
            'unknown field "metadata.b", unknown field "z"',
        ),
        (
            "json-patch+json",
            '[{"op": "test", "op": "add", "path": "/z", "value": 1, "note": ""}]',
            'json patch duplicate field "[0].op", json patch unknown field "[0].note", '
            'unknown field "z"',
        ),
    ],
)
def test_strict_validation_lists_every_finding(
    api: RunningApi, media_type: str, body: str, expected: str
) -> None:
    method, name = ("PATCH", "/default") if "patch" in media_type else ("POST", "")
    path = f"{NAMESPACES}{name}?fieldValidation=Strict"
    response = api.raw(method, path, body.encode(), {"Content-Type": f"application/{media_type}"})
    assert json.loads(response[2])["message"].endswith(f"strict decoding error: {expected}")


@pytest.mark.parametrize(
    ("spec", "path"),
    [({"overhead": {}}, "spec.overhead"), ({"resources": {"claims": []}}, "spec.resources.claims")],
)
def test_a_pod_that_only_raykube_accepts_gets_a_warning(
    api: RunningApi, spec: dict[str, object], path: str
) -> None:
    pod = {"metadata": {"name": "a"}, "spec": spec | {"containers": [{"name": "c", "image": "i"}]}}
    code, headers, _ = api.raw(
        "POST", f"{NAMESPACES}/default/pods?dryRun=All", json.dumps(pod).encode()
    )
    assert code == 201
    assert f"{path}: Kubernetes rejects an empty value" in headers["warning"]


def test_compile_errors_are_listed_with_the_other_causes(api: RunningApi) -> None:
    path = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
    policy = {"metadata": {"name": "a"}, "spec": {"validations": [{"expression": "1 +"}, {}]}}
    causes = api.json("POST", path, policy)[1]["details"]["causes"]
    assert sorted((cause["field"], cause["reason"]) for cause in causes) == [
        ("spec.matchConstraints", "FieldValueRequired"),
        ("spec.validations[0].expression", "FieldValueInvalid"),
        ("spec.validations[1].expression", "FieldValueRequired"),
    ]
