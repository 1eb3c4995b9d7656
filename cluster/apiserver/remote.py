"""HTTPS requests to endpoints that an administrator has configured: issuers and webhooks."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from actors.seams import Seams
from actors.tls import public_context
from cluster.apiserver.tracing import context as tracing
from cluster.client.config import ClientConfig
from cluster.client.errors import ClientError
from cluster.client.transport import Request, Transport
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest

TIMEOUT_S = 10.0
MAX_BYTES = 4 << 20


class RemoteError(Exception):
    """The request produced no usable response. The message gives the reason."""


async def get(seams: Seams, url: str, authority: str = "") -> bytes:
    """Fetch a JSON document from an https URL. Raises RemoteError.

    `authority` is a CA certificate in PEM, or "" for the host's trusted CAs.
    """
    parts = urlsplit(url)
    if parts.scheme != "https":
        raise RemoteError(f"{url}: only https is used")
    transport = Transport((f"https://{parts.netloc}",), seams, public_context(authority))
    try:
        return await _exchange(
            transport, "GET", (parts.path or "/") + (parts.query and f"?{parts.query}"), {}, b""
        )
    finally:
        await transport.close()


class KubeconfigWebhook:
    """Posts objects to the current cluster of a kubeconfig file, as its current user."""

    def __init__(self, seams: Seams, path: str, timeout_s: float = TIMEOUT_S) -> None:
        self._timeout_s, self._clock = timeout_s, seams.clock
        config = ClientConfig.from_kubeconfig(path)
        (url,) = config.servers
        parts = urlsplit(url)
        self._target = parts.path or "/"
        if parts.query:
            self._target += f"?{parts.query}"
        self._headers = {"Authorization": f"Bearer {config.token}"} if config.token else {}
        self._transport = Transport((f"https://{parts.netloc}",), seams, config.tls())

    async def post(self, obj: Mapping[str, Any]) -> dict[str, Any]:
        """Post an object and return the response object. Raises RemoteError."""
        headers = {"Content-Type": "application/json", **self._headers}
        body = json_codec.encode(dict(obj))
        deadline_s = self._clock.now() + self._timeout_s
        try:
            return await self._ask(headers, body)
        except (
            RemoteError
        ) as error:  # The idle connection may be closed; queries are safe to retry.
            if isinstance(error.__cause__, BadRequest) or self._clock.now() >= deadline_s - 0.01:
                raise
            return await self._ask(headers, body)

    async def tell(self, obj: Mapping[str, Any]) -> None:
        """Post an object and ignore the response body. Raises RemoteError."""
        headers = {"Content-Type": "application/json", **self._headers}
        request = Request("POST", self._target, headers, json_codec.encode(dict(obj)))
        try:
            answer = await self._transport.request(request, self._timeout_s)
        except (ClientError, OSError, ssl.SSLError) as error:
            raise RemoteError(str(error)) from error
        if not 200 <= answer.status < 300:
            raise RemoteError(f"{self._target}: the server returned {answer.status}")

    async def _ask(self, headers: Mapping[str, str], body: bytes) -> dict[str, Any]:
        data = await _exchange(
            self._transport, "POST", self._target, headers, body, self._timeout_s
        )
        try:
            return json_codec.decode(data)
        except BadRequest as error:
            raise RemoteError(f"{self._target}: {error}") from error


async def _exchange(
    transport: Transport,
    method: str,
    target: str,
    headers: Mapping[str, str],
    body: bytes,
    timeout_s: float = TIMEOUT_S,
) -> bytes:
    sent = {"Accept": "application/json", **headers, **tracing.headers()}
    request = Request(method, target, sent, body)
    try:
        answer = await transport.request(request, timeout_s)
    except (ClientError, OSError, ssl.SSLError) as error:
        raise RemoteError(str(error)) from error
    if answer.status not in (200, 201):
        raise RemoteError(f"{target}: the server returned {answer.status}")
    if len(answer.body) > MAX_BYTES:
        raise RemoteError(f"{target}: the response is larger than {MAX_BYTES} bytes")
    return answer.body
