"""An apply that is sent again skips its merge, and still sees everything that has changed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi
from webhook_fixture import WebhookServer, patch

from cluster.machinery import apply

MAPS = "/api/v1/namespaces/default/configmaps"
HOOKS = "/apis/admissionregistration.k8s.io/v1/{}webhookconfigurations"
APPLY = {"Content-Type": "application/apply-patch+yaml"}
MERGE = "application/merge-patch+json"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    running = RunningApi(tmp_path_factory.mktemp("api"))
    yield running
    running.close()


def send(api: RunningApi, name: str, value: str = "1", manager: str = "a") -> tuple[int, Any]:
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    text = json.dumps(body | {"data": {"key": value}}).encode()
    code, _, response = api.raw("PATCH", f"{MAPS}/{name}?fieldManager={manager}", text, APPLY)
    return code, json.loads(response)


def repeated(api: RunningApi, name: str) -> Any:
    """Apply until the server knows that the request changes nothing."""
    (_, first), *others = (send(api, name) for _ in range(3))
    assert others == [(200, first)] * 2
    return first


def test_a_repeated_apply_is_not_merged_again(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = repeated(api, "same")
    monkeypatch.delattr(apply, "applied")
    assert send(api, "same") == (200, first)


def test_another_body_or_manager_is_merged(api: RunningApi) -> None:
    repeated(api, "other")
    managers = send(api, "other", manager="b")[1]["metadata"]["managedFields"]
    assert sorted(entry["manager"] for entry in managers) == ["a", "b"]
    assert send(api, "other", value="2")[0] == 409


def test_a_change_or_deletion_in_between_is_noticed(api: RunningApi) -> None:
    repeated(api, "drift")
    api.json("PATCH", f"{MAPS}/drift", {"data": {"key": None}}, Content_Type=MERGE)
    assert send(api, "drift")[1]["data"] == {"key": "1"}
    repeated(api, "drift")
    api.json("DELETE", f"{MAPS}/drift")
    assert send(api, "drift")[0] == 201


def test_a_change_that_the_watch_cache_has_not_seen_is_noticed(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    repeated(api, "lag")
    monkeypatch.setattr(api.server._served["v1/configmaps"].registry.cache, "put", lambda *_: None)
    api.json("PATCH", f"{MAPS}/lag", {"data": {"key": "2"}}, Content_Type=MERGE)
    assert send(api, "lag")[0] == 409


def test_warnings_about_the_body_are_repeated(api: RunningApi) -> None:
    text = b"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: twice}\ndata: {a: x, a: z}"
    for _ in range(4):
        _, headers, _ = api.raw("PATCH", f"{MAPS}/twice?fieldManager=a", text, APPLY)
        assert "already set" in headers["warning"]


def test_webhooks_are_called_for_every_repeated_apply(api: RunningApi) -> None:
    repeated(api, "hooked")
    hooks = WebhookServer(api.authority)
    rule = {"operations": ["UPDATE"], "apiGroups": [""], "apiVersions": ["v1"]}
    try:
        for kind in ("mutating", "validating"):
            hooks.answers[kind] = lambda _: {"allowed": True}
            webhook = {
                "name": "hook.example.com", "clientConfig": hooks.client_config(kind),
                "rules": [rule | {"resources": ["configmaps"]}],
                "admissionReviewVersions": ["v1"], "sideEffects": "None",
            }  # fmt: skip
            api.json("POST", HOOKS.format(kind), {"metadata": {"name": "h"}, "webhooks": [webhook]})
        assert send(api, "hooked")[0] == 200
        assert [kind for kind, _ in hooks.calls] == ["mutating", "validating"]
        hooks.answers["validating"] = lambda _: {"allowed": False}
        assert send(api, "hooked")[0] == 400
        hooks.answers["validating"] = lambda _: {"allowed": True}
        hooks.answers["mutating"] = lambda _: patch({"op": "add", "path": "/data/n", "value": "x"})
        assert send(api, "hooked")[1]["data"] == {"key": "1", "n": "x"}
    finally:
        for kind in ("mutating", "validating"):
            api.json("DELETE", HOOKS.format(kind))
        hooks.close()
