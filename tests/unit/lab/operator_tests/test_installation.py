"""Tests start from the layouts that the authors of operators have."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from cluster.lab.operator_tests import definition_file, installation

OBJECTS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager}
spec: {template: {spec: {serviceAccountName: robot}}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
---
{apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: own}}
"""
CHART = {
    "Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
    "templates/all.yaml": OBJECTS.replace("robot", '"{{ .Values.account }}"'),
}
PROJECT = {
    "config/default/kustomization.yaml": "namespace: system\nresources: [all.yaml]",
    "config/default/all.yaml": OBJECTS,
}


@pytest.mark.parametrize(
    ("files", "operator", "values"),
    [
        ({"all.yaml": OBJECTS}, {"namespace": "system", "serviceAccount": "robot"}, {}),
        pytest.param(
            CHART, {"namespace": "system"}, {"account": "robot"}, marks=pytest.mark.needs("helm")
        ),
        pytest.param(PROJECT, {}, {}, marks=pytest.mark.needs("kubectl")),
    ],
)
def test_the_operator_gets_the_installed_account(
    tmp_path: Path, files: dict[str, str], operator: dict[str, Any], values: dict[str, str]
) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    spec = {"operator": operator | {"command": ["x"]}, "install": ["."], "example": "x"}
    head = {"apiVersion": "testing.raykube.dev/v1alpha1", "kind": "OperatorTest"}
    test = definition_file.read(
        head | {"metadata": {"name": "x"}, "spec": spec | {"helm": {"values": values}}}
    )
    test = installation.load(replace(test, directory=str(tmp_path)))
    assert (test.namespace, test.service_account) == ("system", "robot")
    assert [obj["metadata"]["namespace"] for obj in test.manifests] == ["system"] * 2
