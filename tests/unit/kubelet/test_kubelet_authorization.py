"""Which node subresource permissions grant access to which kubelet endpoints."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from actors.seams import system_seams
from cluster.kubelet.serving.authorization import DelegatedAuthorization
from cluster.kubelet.serving.http_server import Request


class Reviews:
    """An API that allows what is in `rights`."""

    def __init__(self, *rights: tuple[str, str]) -> None:
        self._rights = rights

    async def create(self, _resource: Any, review: Any) -> Any:
        asked = review["spec"]["resourceAttributes"]
        return {"status": {"allowed": (asked["verb"], asked["subresource"]) in self._rights}}


def may(path: str, *rights: tuple[str, str]) -> bool:
    client: Any = Reviews(*rights)
    found = DelegatedAuthorization(client, system_seams(), "node-1")
    return asyncio.run(
        found.may(Request("GET", path, {}, {"subject": [[("commonName", "reader")]]}))
    )


@pytest.mark.parametrize(
    ("path", "right"),
    [
        ("/healthz", "healthz"),
        ("/configz", "configz"),
        ("/pods", "pods"),
        ("/runningpods/", "pods"),
    ],
)
def test_endpoints_accept_their_own_permission_or_the_general_one(path: str, right: str) -> None:
    assert may(path, ("get", right))
    assert may(path, ("get", "proxy"))
    assert not may(path, ("get", "stats"))


def test_read_permission_does_not_allow_exec() -> None:
    assert not may("/exec/ns/pod/container", ("get", "proxy"))
    assert may("/exec/ns/pod/container", ("create", "proxy"))
