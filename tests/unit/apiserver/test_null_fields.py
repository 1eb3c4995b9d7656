"""Clients receive the nulls of Go's types. Expected values are kube-apiserver's."""

from __future__ import annotations

import json
from typing import Any

import pytest
from api_fixture import RunningApi

from raftstore.types import Put

EVENTS = "/api/v1/namespaces/default/events"
NEW_EVENTS = "/apis/events.k8s.io/v1/namespaces/default/events"
ROLES = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles"
JSON_PATCH = {"Content-Type": "application/json-patch+json"}


def nulls(obj: dict[str, Any]) -> set[str]:
    return {name for name, value in obj.items() if value is None}


def reads(api: RunningApi, path: str, name: str) -> list[Any]:
    """Return an object from a get, a list, a table and a watch."""
    selected = f"{path}?fieldSelector=metadata.name={name}"
    table = "application/json;as=Table;g=meta.k8s.io;v=v1"
    return [
        api.json("GET", f"{path}/{name}")[1],
        api.json("GET", selected)[1]["items"][0],
        api.json("GET", f"{selected}&includeObject=Object", Accept=table)[1]["rows"][0]["object"],
        api.watch_events(f"{selected}&watch=1", 1)[0]["object"],
    ]


@pytest.mark.parametrize("padding", [1, 200_000])
def test_an_event_has_its_unset_times_in_both_versions(api: RunningApi, padding: int) -> None:
    name = f"scheduled-{padding}"
    event = {
        "metadata": {"name": name, "annotations": {"padding": "x" * padding}},
        "eventTime": "2020-01-01T00:00:00.000000Z",
        "reportingController": "ex.test/scheduler",
        "reportingInstance": "a",
        "action": "Binding",
        "reason": "Scheduled",
        "type": "Normal",
        "regarding": {"namespace": "default"},
    }
    created = api.json("POST", NEW_EVENTS, event)[1]
    for obj in (created, *reads(api, NEW_EVENTS, name)):
        assert nulls(obj) == {"deprecatedFirstTimestamp", "deprecatedLastTimestamp"}
    for obj in reads(api, EVENTS, name):
        assert nulls(obj) == {"firstTimestamp", "lastTimestamp"}
    for path in (EVENTS, NEW_EVENTS):
        current = api.json("GET", f"{path}/{name}")[1]
        assert api.json("PUT", f"{path}/{name}", current)[1] == current


def test_an_unchanged_event_of_the_core_version_is_not_rewritten(api: RunningApi) -> None:
    event = {"metadata": {"name": "core"}, "involvedObject": {"namespace": "default"}}
    assert "eventTime" in nulls(api.json("POST", EVENTS, event)[1])
    current = api.json("GET", f"{NEW_EVENTS}/core")[1]
    assert "reportingInstance" not in current
    assert api.json("PUT", f"{NEW_EVENTS}/core", current)[1] == current


@pytest.mark.parametrize("stored", [{}, {"rules": []}, {"rules": None}])
def test_an_object_of_an_earlier_release_gets_nulls_without_a_write(
    api: RunningApi, stored: dict[str, Any]
) -> None:
    metadata = {"name": "old", "namespace": "default", "uid": "1"}
    role = {"kind": "Role", "apiVersion": "rbac.authorization.k8s.io/v1", "metadata": metadata}
    data = json.dumps(role | stored, separators=(",", ":")).encode()
    key = b"/registry/rbac.authorization.k8s.io/roles/default/old"
    revision = api.call(api.store.txn([], [Put(key, data)], [])).revision
    assert [obj["rules"] for obj in reads(api, ROLES, "old")] == [None] * 4
    for sent in ({}, {"rules": []}, {"rules": None}):
        written = api.json("PUT", f"{ROLES}/old", role | sent)[1]
        assert written["rules"] is None
        assert written["metadata"]["resourceVersion"] == str(revision)


def test_a_json_patch_sees_nulls_and_can_still_append_to_an_empty_list(api: RunningApi) -> None:
    api.json("POST", ROLES, {"metadata": {"name": "patched"}, "rules": []})
    rule = {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}
    for operation, rules in [
        ({"op": "remove", "path": "/rules"}, None),
        ({"op": "add", "path": "/rules/-", "value": rule}, [rule]),
    ]:
        body = json.dumps([operation]).encode()
        _, headers, text = api.raw("PATCH", f"{ROLES}/patched", body, JSON_PATCH)
        assert json.loads(text)["rules"] == rules
        assert ("Kubernetes rejects" in headers.get("warning", "")) == bool(rules)
