"""Builds the requests that are forwarded to an aggregated API server, with the user's identity."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import quote

from cluster.apiserver.authn.user import User
from cluster.apiserver.proxying import messages
from cluster.http.client import Header, encode_request
from cluster.http.messages import Request

AGGREGATOR = User("system:kube-aggregator", ("system:masters",))
"""The identity for this server's own requests."""


def own_request(path: str, host: str, accept: str = "application/json") -> bytes:
    """Build a GET request that the aggregator sends under its own identity."""
    headers = [("Accept", accept), *identity(AGGREGATOR)]
    return encode_request("GET", path, host, headers)


def forwarded_request(request: Request, user: User, host: str) -> bytes:
    """Build the request that is forwarded for a user."""
    headers = list(messages.request_headers(request).items())
    headers += [(name, _one_line(value)) for name, value in identity(user)]
    target = request.raw_path + (f"?{request.raw_query}" if request.raw_query else "")
    return encode_request(request.method, target, host, headers, request.body)


def identity(user: User) -> Iterator[Header]:
    """Yield the front proxy's identity headers, like upstream's SetAuthProxyHeaders."""
    yield "X-Remote-User", user.name
    if user.uid:
        yield "X-Remote-Uid", user.uid
    for group in user.groups:
        yield "X-Remote-Group", group
    for key, values in user.extra:
        for value in values:
            yield f"X-Remote-Extra-{quote(key, safe='')}", value


def _one_line(text: str) -> str:
    """Replace line breaks, which a user's name or groups may contain."""
    return text.replace("\r", " ").replace("\n", " ")
