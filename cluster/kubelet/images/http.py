"""HTTP GET for registries, with proxies, redirects and size limits. No connection is reused."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urljoin, urlsplit

from actors.seams import Network
from cluster.client.connection import Connection, ConnectionLost
from cluster.kubelet.images import proxies
from cluster.kubelet.images.proxies import Proxy
from cluster.kubelet.images.settings import Endpoint

CONNECT_S = 10.0
SILENT_S = 60.0
"""Give up on a server after this long without data."""
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""OpenSSL's reasons, depending on its version, for a plain-text response to a handshake."""
_REDIRECTS_MAX = 5
_REDIRECTS = (301, 302, 303, 307, 308)


class Unanswered(Exception):
    """The response is missing or incomplete."""


class Unreachable(Unanswered):
    """The server cannot be reached: DNS, routing, a refusal, a timeout or a proxy error."""


class NotTls(Unanswered):
    """The server responded to a TLS handshake in plain text."""


@dataclass
class Answer:
    """A response with a streamed body. `redirected` means that it came from another host."""

    status: int
    headers: Mapping[str, str]
    connection: Connection
    redirected: bool = False

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the body in chunks. Raises Unanswered if it is interrupted."""
        try:
            while True:
                async with asyncio.timeout(SILENT_S):
                    data = await self.connection.chunk()
                if not data:
                    return
                yield data
        except TimeoutError:
            raise Unanswered(f"nothing came for {SILENT_S:.0f} s") from None
        except ConnectionLost as error:
            raise Unanswered(f"the connection broke off: {error}") from None

    async def body(self, size_bytes_max: int) -> bytes:
        """Read the whole body. Raises Unanswered, also if it exceeds the limit."""
        data = bytearray()
        async for chunk in self.chunks():
            data += chunk
            if len(data) > size_bytes_max:
                raise Unanswered(f"the response is longer than {size_bytes_max} bytes")
        return bytes(data)


@contextlib.asynccontextmanager
async def get(
    network: Network, endpoint: Endpoint, target: str, headers: Mapping[str, str]
) -> AsyncIterator[Answer]:
    """Send a GET and follow redirects. Other hosts get no Authorization. Raises Unanswered."""
    sent, at = dict(headers), endpoint
    for _ in range(_REDIRECTS_MAX):
        connection = await _connect(network, at)
        try:
            answer = await _ask(connection, at, target, sent)
            if answer.status not in _REDIRECTS or "location" not in answer.headers:
                yield replace(answer, redirected=at != endpoint)
                return
            url = urljoin(_url(at, target), answer.headers["location"])
            before, (at, target) = at, _target(url, endpoint)
            if (before.host, before.port) != (at.host, at.port):
                sent.pop("authorization", None)
        finally:
            connection.close()
    raise Unanswered(f"more than {_REDIRECTS_MAX} redirects")


async def _connect(network: Network, at: Endpoint) -> Connection:
    try:
        context = _context(at) if at.tls else None
        async with asyncio.timeout(CONNECT_S):
            if proxy := proxies.choose(at.proxies, at.host, tls=at.tls):
                return await _connect_by(network, proxy, at, context)
            name = at.host if at.tls else None
            _, connection = await network.connect(
                at.host, at.port, Connection, tls=context, server_name=name
            )
    except TimeoutError:
        raise Unreachable(f"{at.authority} does not respond") from None
    except ssl.SSLError as error:
        if getattr(error, "reason", "") in _NOT_TLS:
            hint = "set `plain_http: true` for the registry in --registries"
            raise NotTls(f"{at.authority} does not use TLS: {hint}") from None
        raise Unanswered(f"{at.authority}: {error}") from None
    except (OSError, ValueError) as error:
        raise Unreachable(f"{at.authority}: {error}") from None
    assert isinstance(connection, Connection)
    return connection


async def _connect_by(
    network: Network, proxy: Proxy, at: Endpoint, context: ssl.SSLContext | None
) -> Connection:
    """Connect through a proxy, with a tunnel for TLS. Raises Unreachable or OSError."""
    try:
        transport, connection = await network.connect(proxy.host, proxy.port, Connection)
    except OSError as error:
        raise Unreachable(f"{proxy}: {error}") from None
    assert isinstance(connection, Connection)
    if context is None:
        return connection
    try:
        connection.send(_head("CONNECT", f"{at.host}:{at.port}", at, proxy, {}))
        status, _ = await connection.head()
    except ConnectionLost as error:
        raise Unreachable(f"{proxy}: {error}") from None
    if status != 200:
        connection.close()
        raise Unreachable(f"{proxy} returned {status} for {at.authority}")
    inner, loop = Connection(), asyncio.get_running_loop()
    secured = await loop.start_tls(transport, inner, context, server_hostname=at.host)
    assert secured is not None
    inner.connection_made(secured)
    return inner


async def _ask(
    connection: Connection, at: Endpoint, target: str, headers: Mapping[str, str]
) -> Answer:
    proxy = None if at.tls else proxies.choose(at.proxies, at.host, tls=False)
    try:
        connection.send(_head("GET", _url(at, target) if proxy else target, at, proxy, headers))
        async with asyncio.timeout(SILENT_S):
            status, found = await connection.head()
    except TimeoutError:
        raise Unanswered(f"{at.authority} sent nothing for {SILENT_S:.0f} s") from None
    except ConnectionLost as error:
        raise Unanswered(f"{at.authority}: {error}") from None
    return Answer(status, dict(found), connection)


def _head(
    method: str, target: str, at: Endpoint, proxy: Proxy | None, more: Mapping[str, str]
) -> bytes:
    lines = {"host": at.authority, "user-agent": "raykube"}
    lines |= {"connection": "close"} if method == "GET" else {}
    lines |= {"proxy-authorization": proxy.authorization} if proxy and proxy.authorization else {}
    head = "".join(f"{name}: {value}\r\n" for name, value in (lines | dict(more)).items())
    return f"{method} {target} HTTP/1.1\r\n{head}\r\n".encode()


def _context(at: Endpoint) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=at.ca or None)
    except OSError as error:
        cause = f"cannot load the ca file {at.ca} of {at.authority} on this node: {error.strerror}"
        raise Unanswered(f"{cause}; install the file or correct `ca` in --registries") from None
    if at.insecure:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _url(at: Endpoint, target: str) -> str:
    return f"{'https' if at.tls else 'http'}://{at.authority}{target}"


def _target(url: str, like: Endpoint) -> tuple[Endpoint, str]:
    """Parse a redirect. Raises Unanswered unless it is HTTP(S) without a TLS downgrade."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or not url.isprintable():
        raise Unanswered("a redirect to something that is not HTTP")
    tls = parts.scheme == "https"
    if like.tls and not tls:
        raise Unanswered("a redirect from HTTPS to plain HTTP")
    try:
        port = parts.port or (443 if tls else 80)
    except ValueError:
        raise Unanswered("a redirect to an invalid port") from None
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    at = replace(like, host=parts.hostname, port=port, tls=tls, path="")
    return at, path.replace(" ", "%20")
