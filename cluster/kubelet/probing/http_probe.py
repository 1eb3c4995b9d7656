"""Makes the HTTP requests and TCP connections for probes and lifecycle hooks."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from actors.seams import Network
from actors.tls import unverified_context
from cluster.http.client import Header, Response, Url, fetch
from cluster.machinery import release

_BODY_SIZE_BYTES_MAX = 10 * 1024
_REDIRECTS_MAX = 10


def user_agent(agent: str) -> str:
    return f"kube-{agent}/{release.MAJOR}.{release.MINOR}"


async def get(
    network: Network,
    host: str,
    port: int,
    path: str,
    *,
    https: bool = False,
    headers: Iterable[Header] = (),
    agent: str = "probe",
) -> tuple[int, bytes]:
    """Send a GET and return the status and the start of the body. Raises OSError.

    The server's certificate is not verified. Only redirects to the same host are followed.
    """
    try:
        url = Url.parse(str(Url(https, host, port, path)))
    except ValueError as error:
        raise OSError(f"invalid URL: {error}") from error
    sent = _with_defaults(headers, agent).items()
    for _ in range(_REDIRECTS_MAX):
        tls = unverified_context() if url.secure else None
        response = await fetch(network, url, headers=sent, tls=tls, keep_bytes=_BODY_SIZE_BYTES_MAX)
        next_url = _local_redirect(url, response)
        if next_url is None:
            return response.status, response.body
        url = next_url
    raise OSError(f"stopped after {_REDIRECTS_MAX} redirects")


def _with_defaults(headers: Iterable[Header], agent: str) -> dict[str, str]:
    """Join repeated headers and add the default headers, which an empty value removes."""
    joined: dict[str, str] = {}
    for name, value in headers:
        key = name.lower()
        joined[key] = f"{joined[key]}, {value}" if key in joined else value
    for key, default in (("user-agent", user_agent(agent)), ("accept", "*/*"), ("host", "")):
        if not joined.setdefault(key, default):
            del joined[key]
    return joined


def _local_redirect(url: Url, response: Response) -> Url | None:
    try:
        found = url.redirect(response.status, response.headers)
    except ValueError:
        return None
    return found if found is not None and found.host == url.host else None


async def tcp_connect(network: Network, host: str, port: int) -> None:
    """Open and close a TCP connection. Raises OSError if the connection fails."""
    transport, _ = await network.connect(host, port, asyncio.Protocol)
    transport.abort()
