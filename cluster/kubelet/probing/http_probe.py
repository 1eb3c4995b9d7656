"""Single HTTP requests for probes, hooks and log shipping, and TCP connects for probes."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterable, Mapping
from urllib.parse import SplitResult, urljoin, urlsplit

from actors.seams import Network
from actors.tls import unverified_context
from cluster.client.connection import Connection, ConnectionLost
from cluster.machinery import ip_families, release

_BODY_SIZE_BYTES_MAX = 10 * 1024
_REDIRECTS, _REDIRECTS_MAX = (301, 302, 303, 307, 308), 10
_PORTS = {"http": 80, "https": 443}


async def get(
    network: Network,
    host: str,
    port: int,
    path: str,
    *,
    https: bool = False,
    headers: Iterable[tuple[str, str]] = (),
) -> tuple[int, bytes]:
    """Send a GET and return the status and the start of the body. Raises OSError.

    The server's certificate is not verified. Only redirects to the same host are followed.
    """
    url = f"{'https' if https else 'http'}://{ip_families.host_port(host, port)}{path}"
    for _ in range(_REDIRECTS_MAX):
        parts = urlsplit(url)
        tls = unverified_context() if parts.scheme == "https" else None
        place = port_and_path(parts)
        status, answered, body = await request(network, host, *place, headers=headers, tls=tls)
        next_url = urljoin(url, answered.get("location", ""))
        if status not in _REDIRECTS or next_url == url or not _is_near(next_url, host):
            return status, body
        url = next_url
    raise OSError(f"stopped after {_REDIRECTS_MAX} redirects")


def port_and_path(url: SplitResult) -> tuple[int, str]:
    """Return a URL's port, or its scheme's default, and its path with the query."""
    query = f"?{url.query}" if url.query else ""
    return url.port or _PORTS[url.scheme], (url.path or "/") + query


def _is_near(url: str, host: str) -> bool:
    parts = urlsplit(url)
    return parts.scheme in _PORTS and parts.hostname == host.lower()


async def request(
    network: Network,
    host: str,
    port: int,
    path: str,
    *,
    method: str = "GET",
    body: bytes = b"",
    headers: Iterable[tuple[str, str]] = (),
    tls: ssl.SSLContext | None = None,
) -> tuple[int, Mapping[str, str], bytes]:
    """Return (status, headers, start of the body) from a new connection. Raises OSError."""
    data = _request(method, ip_families.host_port(host, port), path, headers, body)
    _, connection = await network.connect(
        host, port, Connection, tls=tls, server_name=host if tls else None
    )
    assert isinstance(connection, Connection)
    try:
        connection.send(data)
        status, answered = await connection.head()
        return status, answered, await _start_of_body(connection)
    except ConnectionLost as lost:
        raise OSError(str(lost)) from lost
    finally:
        connection.close()


def _request(
    method: str, host: str, path: str, headers: Iterable[tuple[str, str]], body: bytes
) -> bytes:
    agent = f"kube-probe/{release.MAJOR}.{release.MINOR}"
    lines = {"host": host, "user-agent": agent, "accept": "*/*"}
    lines |= {name.lower(): value for name, value in headers}
    if body:
        lines["content-length"] = str(len(body))
    head = "".join(f"{name}: {value}\r\n" for name, value in lines.items())
    return f"{method} {path} HTTP/1.1\r\n{head}connection: close\r\n\r\n".encode() + body


async def _start_of_body(connection: Connection) -> bytes:
    body = b""
    while len(body) < _BODY_SIZE_BYTES_MAX and (piece := await connection.chunk()):
        body += piece
    return body[:_BODY_SIZE_BYTES_MAX]


async def tcp_connect(network: Network, host: str, port: int) -> None:
    """Raise OSError unless a connection is accepted."""
    transport, _ = await network.connect(host, port, asyncio.Protocol)
    transport.abort()
