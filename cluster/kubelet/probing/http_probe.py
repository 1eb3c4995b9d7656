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
_HEADERS = (("user-agent", f"kube-probe/{release.MAJOR}.{release.MINOR}"), ("accept", "*/*"))


async def get(
    network: Network,
    host: str,
    port: int,
    path: str,
    *,
    https: bool = False,
    headers: Iterable[Header] = (),
) -> tuple[int, bytes]:
    """Send a GET and return the status and the start of the body. Raises OSError.

    The server's certificate is not verified. Only redirects to the same host are followed.
    """
    try:
        url = Url.parse(str(Url(https, host, port, path)))
    except ValueError as error:
        raise OSError(f"invalid URL: {error}") from error
    sent = (*_HEADERS, *headers)
    for _ in range(_REDIRECTS_MAX):
        tls = unverified_context() if url.secure else None
        response = await fetch(network, url, headers=sent, tls=tls, keep_bytes=_BODY_SIZE_BYTES_MAX)
        next_url = _local_redirect(url, response)
        if next_url is None:
            return response.status, response.body
        url = next_url
    raise OSError(f"stopped after {_REDIRECTS_MAX} redirects")


def _local_redirect(url: Url, response: Response) -> Url | None:
    try:
        found = url.redirect(response.status, response.headers)
    except ValueError:
        return None
    return found if found is not None and found != url and found.host == url.host else None


async def tcp_connect(network: Network, host: str, port: int) -> None:
    """Open and close a TCP connection. Raises OSError if the connection fails."""
    transport, _ = await network.connect(host, port, asyncio.Protocol)
    transport.abort()
