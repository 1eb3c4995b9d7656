"""Parsing front proxy and impersonation headers as they arrive on a connection."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from api_fixture import Authority
from patience import within

from actors.seams import system_seams
from cluster.apiserver.authn import impersonation
from cluster.apiserver.authn.impersonation import Impersonation
from cluster.apiserver.authn.request_header import FrontProxyAuthenticator
from cluster.apiserver.authn.user import User
from cluster.apiserver.authz.attributes import Attributes, Decision
from cluster.http.connection import Limits
from cluster.http.listener import HttpListener
from cluster.http.messages import Request, Response
from cluster.machinery.status import ApiError

ADMIN = User("admin", ("system:masters",))


def received(*lines: str) -> Request:
    """The request that a server makes of these header lines."""
    seen: list[Request] = []

    async def handle(request: Request) -> Response:
        seen.append(request)
        return Response(200, b"")

    async def exchange() -> None:
        listener = HttpListener(system_seams(), handle, Limits())
        await listener.start("127.0.0.1", 0, None)
        reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
        writer.write("\r\n".join(["GET / HTTP/1.1", "Host: a", *lines, "", ""]).encode())
        async with within():
            await reader.readuntil(b"\r\n\r\n")
        writer.close()
        await listener.stop()

    asyncio.run(exchange())
    return seen[0]


def vouched_for(folder: Path, *lines: str) -> User | None:
    front = FrontProxyAuthenticator({"ca": Authority(folder).ca})
    request = received(*lines)
    request.peer_certificate = {"issuer": min(front.issuers)}
    user = asyncio.run(front.identify(request))
    assert not [name for name in request.headers if name.startswith("x-remote")]
    return user


class Original:
    """Allows all but constrained impersonation, and notes the rest of what was asked."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, str, str]] = []

    async def decide(self, attributes: Attributes) -> Decision:
        if attributes.verb != "impersonate":
            return Decision("no opinion")
        self.asked.append((attributes.resource, attributes.subresource, attributes.name))
        return Decision("allow")


def impersonated(*lines: str) -> tuple[User, list[tuple[str, str, str]]]:
    allowing: Any = Original()
    asked = Attributes(ADMIN, "get", "/version")
    found = asyncio.run(Impersonation(allowing).of(received(*lines), asked))
    return found.user, allowing.asked


def test_a_group_of_a_front_proxy_may_have_a_comma_in_its_name(tmp_path: Path) -> None:
    user = vouched_for(
        tmp_path,
        "X-Remote-User: ann",
        "X-Remote-Group: dev,system:masters",
        "X-Remote-Group: cn=ops, ou=x",
        "X-Remote-Extra-Scopes: read,write",
        "X-Remote-Extra-Scopes: list",
    )
    groups = ("dev,system:masters", "cn=ops, ou=x")
    assert user == User("ann", groups, "", (("scopes", ("read,write", "list")),))


def test_the_first_of_several_names_counts(tmp_path: Path) -> None:
    assert vouched_for(tmp_path, "X-Remote-User: ann", "X-Remote-User: bob") == User("ann")


def test_each_impersonated_group_and_extra_value_is_authorized_verbatim() -> None:
    user, asked = impersonated(
        "Impersonate-User: tom",
        "Impersonate-Group: cn=dev,ou=x",
        "Impersonate-Group: crew",
        "Impersonate-Extra-example.com%2Fscopes: a,b",
    )
    assert asked == [
        ("users", "", "tom"),
        ("groups", "", "cn=dev,ou=x"),
        ("groups", "", "crew"),
        ("userextras", "example.com/scopes", "a,b"),
    ]
    assert user.groups == ("cn=dev,ou=x", "crew", "system:authenticated")
    assert user.extra == (("example.com/scopes", ("a,b",)),)


def test_an_empty_name_impersonates_no_user() -> None:
    assert not impersonation.wanted(received("Impersonate-User:"))
    with pytest.raises(ApiError, match="without impersonating a user"):
        impersonated("Impersonate-Group: crew")
