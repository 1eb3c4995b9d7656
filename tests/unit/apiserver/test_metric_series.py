"""The number of metric series does not grow with CRDs that were deleted."""

from __future__ import annotations

from typing import Any

from patience import eventually

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def test_the_series_of_a_deleted_definition_are_dropped(api: Any) -> None:
    schema = {"openAPIV3Schema": {"type": "object"}}
    spec = {
        "group": "gone.test",
        "scope": "Cluster",
        "names": {"plural": "kits", "kind": "Kit"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    api.json("POST", DEFINITIONS, head | {"metadata": {"name": "kits.gone.test"}, "spec": spec})
    eventually(lambda: api.raw("GET", "/apis/gone.test/v1/kits")[0] == 200)
    assert b'group="gone.test"' in api.raw("GET", "/metrics")[2]
    api.raw("DELETE", f"{DEFINITIONS}/kits.gone.test")
    eventually(lambda: b'group="gone.test"' not in api.raw("GET", "/metrics")[2])
    assert b'group="apiextensions.k8s.io"' in api.raw("GET", "/metrics")[2]
