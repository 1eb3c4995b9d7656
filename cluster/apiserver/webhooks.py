"""The client for webhooks, which posts JSON over HTTPS to a URL or a Service."""

from __future__ import annotations

import asyncio
import base64
import binascii
import math
import posixpath
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any
from urllib.parse import urlsplit

from actors.seams import Seams
from actors.tls import public_context
from cluster.apiserver import deadlines
from cluster.apiserver.tracing import context as tracing
from cluster.apiserver.webhook_certificates import vouched_for
from cluster.apiserver.webhook_identities import WebhookIdentities
from cluster.client.timeouts import timeout
from cluster.http.client import connect, encode_request
from cluster.http.client_connection import BodyTooLarge, Connection, ConnectionLost
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest
from cluster.machinery.ip_families import host_port

MAX_RESPONSE_BYTES = 16 << 20
MAX_CALLS, MAX_ENDPOINTS = 100, 1000
"""Concurrent calls per endpoint, and the number of cached endpoints."""
PARSED_CONFIGS = 32
HTTPS_PORT = 443
_HEADERS = (
    ("Content-Type", "application/json"),
    ("Accept", "application/json"),
    ("User-Agent", "kube-apiserver-admission"),
)
Decode = Callable[[bytes], dict[str, Any]]
ResolveService = Callable[[str, str], Awaitable[str]]
"""Resolves (namespace, name) to a cluster IP. Raises WebhookError."""


class WebhookError(Exception):
    """The call produced no usable response. The message is shown to the user."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A webhook's address, and the name that its certificate must contain."""

    host: str
    port: int
    path: str
    server_name: str
    ca_pem: str
    is_service: bool = False

    @property
    def url(self) -> str:
        return f"https://{self.server_name}:{self.port}{self.path}"


class WebhookClient:
    """Limits the concurrent calls to each endpoint, and keeps their connections for reuse.

    Calls come in bursts, and a TLS handshake costs ten times as much as a call.
    """

    def __init__(
        self,
        seams: Seams,
        resolve: ResolveService,
        identities: WebhookIdentities,
        service_seams: Seams | None = None,
    ) -> None:
        self._service_seams = service_seams or seams
        self._seams, self._resolve, self._identities = seams, resolve, identities
        self._idle: dict[Endpoint, list[Connection]] = {}
        self._slots: dict[Endpoint, asyncio.Semaphore] = {}
        self._vouched: dict[Endpoint, str] = {}
        """Server certificates that are trusted in addition to the endpoint's CAs."""

    async def call(
        self,
        config: Mapping[str, Any],
        body: Mapping[str, Any],
        timeout_s: float,
        decode: Decode = json_codec.decode,
    ) -> dict[str, Any]:
        """Call a webhook and return its decoded response. Raises WebhookError on failure.

        `config` is a WebhookClientConfig.
        """
        endpoint = await self._endpoint(config)
        try:
            async with timeout(self._seams.clock, timeout_s), self._slot(endpoint):
                data = json_codec.encode(dict(body))
                left_s = min(timeout_s, deadlines.DUE_S.get() - self._seams.clock.now())
                response = await self._exchange(endpoint, data, f"{max(math.ceil(left_s), 1)}s")
                return self._decoded(*response, decode)
        except TimeoutError:
            text = f'Post "{endpoint.url}?timeout={timeout_s:g}s": context deadline exceeded'
            raise WebhookError(text) from None
        except (OSError, ConnectionLost, ssl.SSLError) as error:
            text = f'Post "{endpoint.url}?timeout={timeout_s:g}s": {_why(error, endpoint)}'
            raise WebhookError(text) from error

    def close(self) -> None:
        for connections in self._idle.values():
            for connection in connections:
                connection.close()
        self._idle.clear()

    def _slot(self, endpoint: Endpoint) -> asyncio.Semaphore:
        """Return the endpoint's semaphore, and evict the least recently used endpoint if needed."""
        slot = self._slots.pop(endpoint, None) or asyncio.Semaphore(MAX_CALLS)
        self._slots[endpoint] = slot
        if len(self._slots) > MAX_ENDPOINTS:
            oldest = next(iter(self._slots))
            del self._slots[oldest]
            self._vouched.pop(oldest, None)
            for connection in self._idle.pop(oldest, ()):
                connection.close()
        return slot

    def _take(self, endpoint: Endpoint) -> Connection | None:
        """Return an idle connection that is still open."""
        idle = self._idle.get(endpoint) or []
        while idle:
            connection = idle.pop()
            if not connection.closed:
                return connection
        return None

    def _give_back(self, endpoint: Endpoint, connection: Connection) -> None:
        idle = self._idle.setdefault(endpoint, [])
        if connection.reusable and len(idle) < MAX_CALLS:
            idle.append(connection)
        else:
            connection.close()

    async def _endpoint(self, config: Mapping[str, Any]) -> Endpoint:
        ca = _ca(config.get("caBundle") or "")
        service = config.get("service")
        if not service:
            return _of_url(config["url"], ca)
        namespace, name = service["namespace"], service["name"]
        host = await self._resolve(namespace, name)
        path = _clean(service.get("path") or "")
        port = int(service.get("port") or HTTPS_PORT)
        return Endpoint(host, port, path, f"{name}.{namespace}.svc", ca, is_service=True)

    async def _exchange(self, endpoint: Endpoint, body: bytes, limit: str) -> tuple[int, bytes]:
        connection = self._take(endpoint)
        reused = connection is not None
        if connection is None:
            connection = await self._dial(endpoint)
        try:
            status, response = await self._post(connection, endpoint, body, limit)
        except ConnectionLost:
            connection.close()
            if not reused:
                raise
            return await self._exchange(endpoint, body, limit)  # closed while it was idle
        except BaseException:
            connection.close()
            raise
        self._give_back(endpoint, connection)
        return status, response

    async def _post(
        self, connection: Connection, endpoint: Endpoint, body: bytes, limit: str
    ) -> tuple[int, bytes]:
        name, port = endpoint.server_name, endpoint.port
        headers = [*_HEADERS, *tracing.headers().items(), *self._identities.headers(name, port)]
        target = _with_limit(endpoint.path, limit)
        try:
            connection.send(encode_request("POST", target, host_port(name, port), headers, body))
            status, _ = await connection.head()
            return status, await connection.body(MAX_RESPONSE_BYTES)
        except (BodyTooLarge, ValueError) as error:
            raise WebhookError(str(error)) from error

    def _decoded(self, status: int, response: bytes, decode: Decode) -> dict[str, Any]:
        if status != 200:
            shown = response[:1024].decode("utf-8", "replace").strip()
            outcome = "rejected our request with" if status in (400, 422) else "returned"
            raise WebhookError(f"the server {outcome} {status}: {shown}")
        try:
            return decode(response)
        except BadRequest as error:
            raise WebhookError(f"failed to decode the response: {error}") from error

    def _seams_for(self, endpoint: Endpoint) -> Seams:
        return self._service_seams if endpoint.is_service else self._seams

    async def _dial(self, endpoint: Endpoint) -> Connection:
        try:
            return await self._connect(endpoint)
        except ssl.SSLCertVerificationError as error:
            self._vouched[endpoint] = await vouched_for(self._seams_for(endpoint), endpoint, error)
            return await self._connect(endpoint)

    async def _connect(self, endpoint: Endpoint) -> Connection:
        trusted = filter(None, (endpoint.ca_pem, self._vouched.get(endpoint)))
        context = public_context("\n".join(trusted))
        self._identities.present(endpoint.server_name, endpoint.port, context)
        network = self._seams_for(endpoint).network
        return await connect(network, endpoint.host, endpoint.port, context, endpoint.server_name)


@lru_cache(PARSED_CONFIGS)
def _of_url(url: str, ca_pem: str) -> Endpoint:
    parts = urlsplit(url)
    host = str(parts.hostname)
    path = _clean(parts.path) + (f"?{parts.query}" if parts.query else "")
    return Endpoint(host, parts.port or HTTPS_PORT, path, host, ca_pem)


def _clean(path: str) -> str:
    """Normalize a path as client-go does. envtest registers its webhooks at `//path`."""
    return posixpath.normpath("/" + path.lstrip("/"))


@lru_cache(PARSED_CONFIGS)
def _ca(bundle: str) -> str:
    try:
        return base64.b64decode(bundle).decode()
    except (binascii.Error, UnicodeDecodeError) as error:
        raise WebhookError(f"unable to load root certificates: {error}") from error


def _why(error: Exception, endpoint: Endpoint) -> str:
    if isinstance(error, ConnectionRefusedError):
        return f"dial tcp {endpoint.host}:{endpoint.port}: connect: connection refused"
    return str(error)


def _with_limit(path: str, limit: str) -> str:
    """Add the `timeout` query parameter, which gives the webhook its deadline."""
    return f"{path}{'&' if '?' in path else '?'}timeout={limit}"
