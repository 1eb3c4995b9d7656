"""Requests to the supervisor keep the wire format that earlier releases send and serve."""

from __future__ import annotations

import json
from typing import Any

import pytest

from actors.component import ActorSpec, ComponentSpec
from actors.control import messages
from actors.errors import ActorError

SPEC = ActorSpec("a", "node", (ComponentSpec("m:C", {"x": 1}),), "address=h", (("/k", b"key"),))
SAVED_SPEC = {
    "name": "a",
    "kind": "node",
    "components": [{"class_path": "m:C", "config": {"x": 1}}],
    "host": "address=h",
    "files": [["/k", "key"]],
    "log_file": "",
}
# The dictionaries are those of the callers in release 0.4.
RELEASED = [
    ({"verb": "picture"}, messages.GetStates()),
    ({"verb": "status"}, messages.GetStatus()),
    ({"verb": "stop"}, messages.Stop()),
    ({"verb": "spec", "name": "a"}, messages.GetSpec("a")),
    ({"verb": "kill", "name": "a", "hold_s": 2.0}, messages.Kill("a", 2.0)),
    ({"verb": "release", "name": "a"}, messages.Release("a")),
    ({"verb": "restart", "name": "a"}, messages.Restart("a")),
    ({"verb": "remove", "name": "a"}, messages.Remove("a")),
    ({"verb": "add", "actor": SAVED_SPEC}, messages.Add(SPEC)),
    ({"verb": "update", "actor": SAVED_SPEC}, messages.Update(SPEC)),
    ({"verb": "replace", "actor": SAVED_SPEC, "settings": {}}, messages.Replace(SPEC)),
    ({"verb": "configure", "name": "a", "settings": {"x": 1}}, messages.Configure("a", {"x": 1})),
    ({"verb": "replica", "names": ["f"], "known": [1]}, messages.GetReplica(["f"], [1])),
    (
        {"verb": "call", "name": "a", "function": "m:f", "arguments": [1]},
        messages.CallOnHost("a", "m:f", [1]),
    ),
    (
        {"verb": "inject", "name": "a", "id": "i", "fault": "pause", "for_s": 1, "settings": {}},
        messages.Inject("a", "pause", {}, 1, "i"),
    ),
    (
        {"verb": "application", "operation": "list", "arguments": [], "job": "j", "namespace": ""},
        messages.ActOnApplication("list", [], "j"),
    ),
]


@pytest.mark.parametrize(("sent", "request_"), RELEASED, ids=[sent["verb"] for sent, _ in RELEASED])
def test_both_sides_understand_release_0_4(
    sent: dict[str, Any], request_: messages.Request[Any]
) -> None:
    assert messages.decode(sent) == request_
    assert sent.items() <= json.loads(json.dumps(request_.encode())).items()


def test_a_later_releases_field_is_ignored() -> None:
    assert messages.decode({"verb": "release", "name": "a", "new": 1}) == messages.Release("a")


@pytest.mark.parametrize(
    ("sent", "error"),
    [
        ({"verb": "kil"}, "unknown request 'kil'"),
        ([], "unknown request None"),
        ({"verb": "kill"}, "invalid request 'kill'.*'name'"),
        ({"verb": "add", "actor": {}}, "invalid actor spec"),
    ],
)
def test_a_malformed_request_is_refused(sent: Any, error: str) -> None:
    with pytest.raises(ActorError, match=error):
        messages.decode(sent)
