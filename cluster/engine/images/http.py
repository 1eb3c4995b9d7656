"""HTTP for registries, with proxies, redirects and size limits. No connection is reused."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, replace
from http.client import responses

from actors import tls
from actors.seams import Network
from cluster.engine.images import proxies
from cluster.engine.images.proxies import Proxy
from cluster.engine.images.settings import Endpoint
from cluster.http.client import Url, connect, encode_request
from cluster.http.client_connection import Connection, ConnectionLost

SILENT_S = 60.0
"""Give up on a server after this long without data."""
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""OpenSSL's reasons, depending on its version, for a plain-text response to a handshake."""
_REDIRECTS_MAX = 10


class RequestFailed(Exception):
    """The response is missing or incomplete."""


class Unreachable(RequestFailed):
    """Neither the server nor its proxy has responded: DNS, routing or the connection failed."""


class NotTls(RequestFailed):
    """The server responded to a TLS handshake in plain text."""


@dataclass
class StreamedResponse:
    """A response with a streamed body. `source` is the server that the redirects led to."""

    status: int
    headers: Mapping[str, str]
    connection: Connection
    source: Endpoint
    has_body: bool = True

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the body in chunks. Raises RequestFailed if it is interrupted."""
        try:
            while self.has_body:
                async with asyncio.timeout(SILENT_S):
                    data = await self.connection.chunk()
                if not data:
                    return
                yield data
        except TimeoutError:
            raise RequestFailed(f"no data was received for {SILENT_S:.0f} s: i/o timeout") from None
        except ConnectionLost as error:
            raise RequestFailed(f"the connection was lost: {error}") from None

    async def body(self, size_bytes_max: int) -> bytes:
        """Read the whole body. Raises RequestFailed if it is interrupted or exceeds the limit."""
        data = bytearray()
        async for chunk in self.chunks():
            data += chunk
            if len(data) > size_bytes_max:
                raise RequestFailed(f"the response is longer than {size_bytes_max} bytes")
        return bytes(data)


@contextlib.asynccontextmanager
async def request(
    network: Network,
    endpoint: Endpoint,
    target: str,
    headers: Mapping[str, str],
    method: str = "GET",
    *,
    authorizations: Mapping[str, str] | None = None,
    body: bytes = b"",
) -> AsyncIterator[StreamedResponse]:
    """Send a request and follow redirects. Raises RequestFailed.

    `authorizations` has the Authorization header for each `Endpoint.origin`, so that no server gets
    the credentials of another. For the same reason, a request with a body is not redirected.
    """
    at = endpoint
    for redirects in range(_REDIRECTS_MAX):
        try:
            connection = await _connect(network, at)
        except Unreachable as error:
            if not redirects:
                raise
            raise RequestFailed(f"redirected by {endpoint.authority} to {error}") from None
        try:
            sent = dict(headers)
            if authorization := (authorizations or {}).get(at.origin):
                sent["authorization"] = authorization
            response = await _ask(connection, at, method, target, sent, body)
            url = _redirect(at, target, response)
            if url is None or body:
                yield response
                return
            if endpoint.tls and not url.secure:
                raise RequestFailed(f"refused a redirect from {at.authority} to plain HTTP")
            at = replace(endpoint, host=url.host, port=url.port, tls=url.secure, path="")
            target = url.target
        finally:
            connection.close()
    raise RequestFailed(f"stopped after {_REDIRECTS_MAX} redirects")


async def _connect(network: Network, at: Endpoint) -> Connection:
    try:
        context = _context(at) if at.tls else None
        async with asyncio.timeout(at.connect_timeout_s):
            if proxy := proxies.choose(at.proxies, at.host, at.port, tls=at.tls):
                return await _connect_by(network, proxy, at, context)
            return await connect(network, at.host, at.port, context)
    except TimeoutError:
        raise Unreachable(f"{at.authority} does not respond: i/o timeout") from None
    except ssl.SSLError as error:
        if getattr(error, "reason", "") in _NOT_TLS:
            hint = "set `plain_http: true` for the registry in --registries"
            raise NotTls(f"{at.authority} does not use TLS: {hint}") from None
        raise RequestFailed(f"{at.authority}: {error}") from None
    except OSError as error:
        raise Unreachable(f"{at.authority}: {_describe(error)}") from None
    except ValueError as error:
        raise RequestFailed(f"{at.authority}: {error}") from None


def describe_status(status: int) -> str:
    """Return a status code with its phrase, which clients such as Airflow match."""
    return f"{status} {responses.get(status, '')}".rstrip()


def _describe(error: OSError) -> str:
    """Describe a failure to connect in Go's words, which clients match."""
    if isinstance(error, socket.gaierror):
        return "no such host" if error.errno == socket.EAI_NONAME else str(error.strerror).lower()
    # For a host with several addresses, asyncio has the error numbers only in the text.
    numbers = dict.fromkeys(re.findall(r"\[Errno (\d+)\]", str(error)))
    return ", ".join(os.strerror(int(number)).lower() for number in numbers) or str(error)


async def _connect_by(
    network: Network, proxy: Proxy, at: Endpoint, context: ssl.SSLContext | None
) -> Connection:
    """Connect through a proxy, with a tunnel for TLS. Raises RequestFailed or OSError."""
    try:
        connection = await connect(network, proxy.host, proxy.port, None)
    except OSError as error:
        raise Unreachable(f"{proxy}: {_describe(error)}") from None
    if context is None:
        return connection
    try:
        connection.send(_encode("CONNECT", f"{at.host}:{at.port}", at, proxy, {}))
        status, _ = await connection.head()
    except ConnectionLost as error:
        raise Unreachable(f"{proxy}: {error}") from None
    if status != 200:
        connection.close()
        hint = "check HTTPS_PROXY and its credentials, or add the host to NO_PROXY"
        refusal = f"{proxy} returned {describe_status(status)} for {at.authority}"
        raise RequestFailed(f"{refusal}: {hint}")
    return await connection.start_tls(context, at.host)


async def _ask(
    connection: Connection,
    at: Endpoint,
    method: str,
    target: str,
    headers: Mapping[str, str],
    body: bytes,
) -> StreamedResponse:
    proxy = None if at.tls else proxies.choose(at.proxies, at.host, at.port, tls=False)
    try:
        connection.send(
            _encode(method, at.origin + target if proxy else target, at, proxy, headers, body)
        )
        async with asyncio.timeout(SILENT_S):
            status, found = await connection.head()
    except TimeoutError:
        raise RequestFailed(f"{at.authority} sent nothing for {SILENT_S:.0f} s: timeout") from None
    except (ConnectionLost, ValueError) as error:
        raise RequestFailed(f"{at.authority}: {error}") from None
    return StreamedResponse(status, dict(found), connection, at, has_body=method != "HEAD")


def _encode(
    method: str,
    target: str,
    at: Endpoint,
    proxy: Proxy | None,
    more: Mapping[str, str],
    body: bytes = b"",
) -> bytes:
    lines = {"user-agent": "raykube"}
    lines |= {"connection": "close"} if method != "CONNECT" else {}
    lines |= {"proxy-authorization": proxy.authorization} if proxy and proxy.authorization else {}
    return encode_request(method, target, at.authority, (lines | dict(more)).items(), body)


def _context(at: Endpoint) -> ssl.SSLContext:
    """Trust `ca` in addition to the host's CAs, because a registry may redirect to a CDN."""
    if at.identity:
        return tls.client_context(at.identity)
    context = tls.public_context("")
    try:
        if at.ca:
            context.load_verify_locations(at.ca)
    except OSError as error:
        cause = f"cannot load the ca file {at.ca} of {at.authority} on this node: {error.strerror}"
        raise RequestFailed(f"{cause}; install the file or correct `ca` in --registries") from None
    if at.insecure:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _redirect(at: Endpoint, target: str, response: StreamedResponse) -> Url | None:
    """Return the URL to which a response redirects, if any. Raises RequestFailed."""
    try:
        return Url(at.tls, at.host, at.port, target).redirect(response.status, response.headers)
    except ValueError as error:
        raise RequestFailed(f"invalid redirect from {at.authority}: {error}") from None
