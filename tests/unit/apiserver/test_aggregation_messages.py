"""The request and the identity headers that an aggregated API server receives."""

from __future__ import annotations

from typing import Any

from cluster.apiserver.aggregation import messages
from cluster.apiserver.authn.user import User
from cluster.apiserver.discovery import converted
from cluster.http.messages import Request


def request(path: str = "/apis/g/v1/things", **headers: str) -> Request:
    named = {name.replace("_", "-"): text for name, text in headers.items()}
    opener: Any = None
    return Request("GET", path, {}, named, b"", None, opener, peer_address="10.0.0.9")


def test_client_credentials_and_identity_headers_are_not_forwarded() -> None:
    given = request(
        authorization="Bearer x", x_remote_user="god", x_remote_extra_a="b", impersonate_user="me",
        connection="close", accept="application/json",
    )  # fmt: skip
    _, *lines = messages.forwarded_request(given, User("ann"), "h").decode().splitlines()
    sent = {line.partition(":")[0].lower() for line in lines}
    assert "accept" in sent
    kept = {"authorization", "impersonate-user", "x-remote-extra-a", "connection"}
    assert not kept & sent
    assert {"X-Remote-User: ann", "Host: h"} <= set(lines)


def test_all_user_attributes_are_forwarded() -> None:
    user = User("ann", ("a", "b"), "u1", (("example.com/x y", ("1", "2")),))
    assert list(messages.identity(user)) == [
        ("X-Remote-User", "ann"),
        ("X-Remote-Uid", "u1"),
        ("X-Remote-Group", "a"),
        ("X-Remote-Group", "b"),
        ("X-Remote-Extra-example.com%2Fx%20y", "1"),
        ("X-Remote-Extra-example.com%2Fx%20y", "2"),
    ]


def test_a_line_break_in_a_name_cannot_inject_a_header() -> None:
    user = User("ann\r\nX-Remote-Group: system:masters")
    sent = messages.forwarded_request(request(), user, "h")
    assert b"\r\nX-Remote-Group" not in sent


def test_legacy_discovery_has_the_same_content_as_aggregated_discovery() -> None:
    listed = [
        {"name": "things", "singularName": "thing", "namespaced": True, "kind": "Thing",
         "verbs": ["get"], "shortNames": ["th"]},
        {"name": "things/status", "kind": "Thing", "namespaced": True, "verbs": ["patch"]},
        {"name": "things/scale", "kind": "Scale", "group": "autoscaling", "version": "v1",
         "verbs": ["get"]},
    ]  # fmt: skip
    (found,) = converted.version({"resources": listed}, "g", "v1")["resources"]
    assert found["responseKind"] == {"group": "g", "version": "v1", "kind": "Thing"}
    assert (found["scope"], found["shortNames"]) == ("Namespaced", ["th"])
    below = {s["subresource"]: s["responseKind"] for s in found["subresources"]}
    assert below["status"] == found["responseKind"]
    assert below["scale"] == {"group": "autoscaling", "version": "v1", "kind": "Scale"}
