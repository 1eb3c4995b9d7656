"""Custom resources whose conversion webhook renames fields, fails, or is repaired."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from patience import eventually
from webhook_fixture import WebhookServer

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
MERGE, APPLY = "application/merge-patch+json", "application/apply-patch+yaml"
FREE = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


class Kits:
    """A CRD that is stored as v1. The fields of v2's spec have upper-case names."""

    def __init__(self, api: Any, hooks: WebhookServer) -> None:
        self.api, self.hooks, self.dropped = api, hooks, ""
        self.group = f"port-{hooks.url.rpartition(':')[2]}.example"
        hooks.answers["convert"] = self._convert
        schemas = {
            "v1": {"spec": FREE},
            "v2": {"spec": FREE, "n": {"type": "string", "default": ""}},
        }
        versions = [
            {"name": name, "served": True, "storage": name == "v1",
             "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}}
            for name, properties in schemas.items()
        ]  # fmt: skip
        webhook = {
            "clientConfig": hooks.client_config("convert"),
            "conversionReviewVersions": ["v1"],
        }
        spec = {"group": self.group, "scope": "Cluster", "names": {"plural": "kits", "kind": "Kit"},
                "versions": versions,
                "conversion": {"strategy": "Webhook", "webhook": webhook}}  # fmt: skip
        api.json("POST", DEFINITIONS, {"metadata": {"name": f"kits.{self.group}"}, "spec": spec})
        eventually(lambda: self.send("GET", "v2")[0] == 200, "the CRD is served")

    def _convert(self, request: dict[str, Any]) -> dict[str, Any]:
        for obj in request["objects"]:
            if "bad" in (spec := obj.get("spec", {})):
                return {"result": {"status": "Failure", "message": "cannot convert"}}
            if "stray" in spec:
                obj["undeclared"], obj["metadata"]["managedFields"] = {"a": 1}, None
            if "relabel" in spec:
                obj["metadata"]["labels"] = {"by": "webhook"}
            obj["apiVersion"] = request["desiredAPIVersion"]
            obj["spec"] = {k.swapcase(): v for k, v in spec.items() if k != self.dropped}
        return {"result": {"status": "Success"}, "convertedObjects": request["objects"]}

    def send(self, method: str, version: str, rest: str = "", body: Any = None, **headers: str):
        return self.api.json(method, f"/apis/{self.group}/{version}/kits{rest}", body, **headers)

    def apply(self, version: str, name: str, spec: dict[str, int], manager: str = "first"):
        metadata = {"name": name, "labels": {"name": name}}
        body = {"apiVersion": f"{self.group}/{version}", "kind": "Kit", "metadata": metadata}
        path = f"/{name}?fieldManager={manager}"
        return self.send("PATCH", version, path, body | {"spec": spec}, Content_Type=APPLY)


@pytest.fixture
def kits(api: Any) -> Iterator[Kits]:
    hooks = WebhookServer(api.authority)
    yield Kits(api, hooks)
    hooks.close()


def test_a_failed_conversion_affects_only_the_requests_that_include_the_object(kits: Kits) -> None:
    kits.apply("v1", "z", {"bad": 1})
    kits.apply("v1", "a", {"x": 1})
    assert not kits.hooks.calls, "no client has asked for v2"
    assert kits.send("GET", "v2", "/a")[1]["spec"] == {"X": 1}
    assert [kits.send("GET", "v2", rest)[0] for rest in ("", "/z")] == [500, 500]
    for query in ("limit=1", "labelSelector=name%3Da", "fieldSelector=metadata.name%3Da"):
        assert [each["spec"] for each in kits.send("GET", "v2", f"?{query}")[1]["items"]] == [
            {"X": 1}
        ]
    kits.send("DELETE", "v1", "/z")
    assert len(kits.send("GET", "v2")[1]["items"]) == 1


def test_a_watch_converts_its_events_and_reports_a_failure(kits: Kits) -> None:
    revision = kits.apply("v1", "a", {"x": 1})[1]["metadata"]["resourceVersion"]
    kits.apply("v1", "a", {"x": 2})
    kits.apply("v1", "z", {"bad": 1})
    kits.send("DELETE", "v1", "/a")
    path = f"/apis/{kits.group}/v2/kits?watch=1&resourceVersion={revision}"
    received = kits.api.watch_events(f"{path}&labelSelector=name%3Da", 2)
    events = [(event["type"], event["object"]["spec"]) for event in received]
    assert events == [("MODIFIED", {"X": 2}), ("DELETED", {"X": 2})]
    assert b"cannot convert" in kits.api.raw("GET", path)[2]


def test_a_list_of_several_batches_is_pruned_and_keeps_its_order_and_metadata(
    kits: Kits, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster.storage.request_conversion.BATCH_BYTES", 1000)
    stored = [kits.apply("v1", f"k{n:02}", {"stray": n, "é<": 1})[1] for n in range(12)]
    assert kits.send("GET", "v2")[1]["items"] == [
        each | {"apiVersion": f"{kits.group}/v2", "spec": {"STRAY": n, "É<": 1}}
        for n, each in enumerate(stored)
    ]
    assert len(kits.hooks.calls) > 3
    kits.apply("v1", "k05", {"bad": 1})
    assert "cannot convert" in kits.send("GET", "v2")[1]["message"]


def test_watchers_share_the_conversion_of_an_event(kits: Kits) -> None:
    revision = kits.apply("v1", "a", {"x": 1})[1]["metadata"]["resourceVersion"]
    path = f"/apis/{kits.group}/v2/kits?watch=1&resourceVersion={revision}"
    watches = kits.api.server._context.watches
    with ThreadPoolExecutor(3) as pool:
        responses = [pool.submit(kits.api.raw, "GET", path) for _ in range(3)]
        eventually(lambda: sum(each.ready() for each in [*watches]) == 3)
        kits.apply("v1", "a", {"x": 2, "y": 3})
        eventually(lambda: kits.hooks.calls and all(each.ready() for each in watches))
        calls = len(kits.hooks.calls)
        kits.apply("v1", "z", {"bad": 1})  # The failure closes every watch.
    assert calls == 1
    for response in responses:
        event, error = map(json.loads, response.result()[2].splitlines())
        assert (event["object"]["spec"], error["type"]) == ({"X": 2, "Y": 3}, "ERROR")


def test_the_result_of_a_faulty_webhook_is_forgotten_after_its_repair(kits: Kits) -> None:
    kits.dropped = "y"
    kits.apply("v1", "a", {"x": 1, "y": 2})
    assert kits.send("GET", "v2", "/a")[1]["spec"] == {"X": 1}
    kits.dropped = ""
    kits.send("PATCH", "v2", "/a", {"spec": {"X": 5}}, Content_Type=MERGE)
    assert kits.send("GET", "v1", "/a")[1]["spec"] == {"x": 5, "y": 2}


def test_ownership_follows_renamed_fields(kits: Kits) -> None:
    kits.apply("v1", "a", {"w": 0, "x": 1, "y": 2, "z": 3})
    assert kits.apply("v2", "a", {"X": 9}, "second")[0] == 409
    assert kits.apply("v2", "a", {"X": 1}, "second")[0] == 200
    kits.send("PATCH", "v2", "/a", {"spec": {"Y": 9}}, Content_Type=MERGE)
    assert kits.apply("v1", "a", {"w": 0})[1]["spec"] == {"w": 0, "x": 1, "y": 9}
    assert kits.apply("v2", "a", {"V": 7})[1]["spec"] == {"V": 7, "X": 1, "Y": 9}


def test_responses_show_only_what_is_stored(kits: Kits) -> None:
    created = kits.apply("v2", "a", {"X": 1})[1]
    assert "n" not in created, "v1 cannot store the default of v2"
    assert kits.send("GET", "v2", "/a")[1] == created


def test_a_read_keeps_all_metadata_except_the_labels_that_the_webhook_changes(kits: Kits) -> None:
    same = kits.apply("v1", "a", {"x": 1})[1]["metadata"]
    changed = kits.apply("v1", "b", {"relabel": 1})[1]["metadata"] | {"labels": {"by": "webhook"}}
    for query, expected in (("", [same, changed]), ("?labelSelector=by", [changed])):
        assert [obj["metadata"] for obj in kits.send("GET", "v2", query)[1]["items"]] == expected
