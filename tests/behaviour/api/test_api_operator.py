"""A kopf operator, unmodified, on a custom resource: created, changed, deleted."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import api_fixture
import pytest
from patience import eventually, seconds, timeout

pytestmark = [
    pytest.mark.more,
    pytest.mark.needs("kubectl"),
]

OPERATOR = Path(__file__).parents[1] / "operators/things.py"
SCHEMA = {
    "type": "object",
    "properties": {
        "spec": {"type": "object", "properties": {"size": {"type": "integer"}}},
        "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
    },
}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "things.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}},
             "schema": {"openAPIV3Schema": SCHEMA}}
        ],
    },
}  # fmt: skip


@pytest.fixture
def api(tmp_path: Path) -> Iterator[Any]:
    running = api_fixture.RunningApi(tmp_path)
    yield running
    running.close()


def until(holds: Callable[[], bool], said: Path) -> None:
    eventually(holds, lambda: said.read_text()[-3000:])


def thing(size: int) -> str:
    return json.dumps({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"},
                       "spec": {"size": size}})  # fmt: skip


def test_an_operator_reconciles_its_objects_until_deletion(api: Any, tmp_path: Path) -> None:
    api.kubectl("apply", "-f", "-", stdin=json.dumps(DEFINITION))
    log = tmp_path / "operator.log"
    command = [sys.executable, "-m", "kopf", "run", "--standalone", "-A", str(OPERATOR)]
    with log.open("w") as out:
        operator = subprocess.Popen(
            command, env=os.environ | {"KUBECONFIG": api.kubeconfig}, stdout=out, stderr=out
        )
    try:
        api.kubectl("apply", "-f", "-", stdin=thing(1))
        until(lambda: "create" in api.get("thing", "a").get("status", {}), log)
        made = api.get("configmap", "a-made")
        assert made["data"] == {"size": "1"}
        assert made["metadata"]["ownerReferences"][0]["kind"] == "Thing"
        api.kubectl("apply", "-f", "-", stdin=thing(5))
        until(lambda: api.get("thing", "a")["status"].get("size") == 5, log)
        assert api.get("configmap", "a-made")["data"] == {"size": "5"}
        api.kubectl("delete", "thing", "a", timeout())
        assert api.get("configmap", "a-goodbye")
        until(lambda: "a config map was made" in api.kubectl("get", "events"), log)
    finally:
        operator.terminate()
        operator.wait(seconds())
