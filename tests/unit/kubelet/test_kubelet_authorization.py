"""Which node subresource permissions grant access to which kubelet endpoints."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from actors.seams import system_seams
from cluster.kubelet.serving import authorization
from cluster.kubelet.serving.authorization import DelegatedAuthorization
from cluster.kubelet.serving.http_server import Request


class Reviews:
    """An API that allows what is in `rights`."""

    def __init__(self, *rights: tuple[str, str]) -> None:
        self._rights = rights

    async def create(self, _resource: Any, review: Any) -> Any:
        asked = review["spec"]["resourceAttributes"]
        return {"status": {"allowed": (asked["verb"], asked["subresource"]) in self._rights}}


class Known:
    async def who(self, _request: Request) -> tuple[str, tuple[str, ...]]:
        return "reader", ()


def may(monkeypatch: pytest.MonkeyPatch, path: str, *rights: tuple[str, str]) -> bool:
    monkeypatch.setattr(authorization, "DelegatedAuthentication", lambda *_: Known())
    client: Any = Reviews(*rights)
    found = DelegatedAuthorization(client, system_seams(), "node-1")
    return asyncio.run(found.may(Request("GET", path, {}, {}, b"")))


@pytest.mark.parametrize(
    ("path", "right"),
    [
        ("/healthz", "healthz"),
        ("/configz", "configz"),
        ("/pods", "pods"),
        ("/runningpods/", "pods"),
    ],
)
def test_endpoints_accept_their_own_permission_or_the_general_one(
    monkeypatch: pytest.MonkeyPatch, path: str, right: str
) -> None:
    assert may(monkeypatch, path, ("get", right))
    assert may(monkeypatch, path, ("get", "proxy"))
    assert not may(monkeypatch, path, ("get", "stats"))


def test_read_permission_does_not_allow_exec(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not may(monkeypatch, "/exec/ns/pod/container", ("get", "proxy"))
    assert may(monkeypatch, "/exec/ns/pod/container", ("create", "proxy"))
