"""A Docker Engine API client: HTTP/1.1 over a Unix socket, one connection per request.

Requests may be long-running (wait, followed logs) or hijacked (exec, attach), and the daemon is
local, so reusing connections would gain nothing.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager
from typing import Any
from urllib.parse import urlencode

from cluster.http.client import encode_request
from cluster.http.client_connection import BodyTooLarge, Connection, ConnectionLost
from cluster.streaming.link import Link

_VERSION = (1, 44)
"""The highest API version used, that of Docker 25. An older daemon's own version is used."""
CALL_TIMEOUT_S = 120.0
_BODY_SIZE_BYTES_MAX = 64 << 20
_ERROR_SIZE_BYTES_MAX = 1 << 20


class EngineError(OSError):
    """The daemon returned an error, or did not respond (`status` is 0)."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status, self.message = status, message

    @property
    def is_unknown_id(self) -> bool:
        return self.status == 404


class Engine:
    """A client for the Docker Engine API. `endpoint` is a socket path or a unix:// URL."""

    def __init__(self, endpoint: str) -> None:
        self.path = endpoint.removeprefix("unix://")
        self._version = ""

    async def call(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] | None = None,
        body: Any = None,
        *,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> Any:
        """Send a request and return its JSON body, or None if it is empty. Raises EngineError."""
        try:
            async with asyncio.timeout(timeout_s), self.open(method, path, query, body) as response:
                text = await response.body(_BODY_SIZE_BYTES_MAX)
        except TimeoutError:
            raise EngineError(
                0, f"the Docker daemon did not respond within {timeout_s:g} s"
            ) from None
        return json.loads(text) if text.strip() else None

    @asynccontextmanager
    async def open(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
    ) -> AsyncIterator[Connection]:
        """Send a request, and yield the connection to read the body from. Raises EngineError."""
        target = await self._versioned(path)
        with self._engine_errors(), closing(await self._connect()) as connection:
            connection.send(_request(method, target, query, body, headers or {}))
            await _check(connection)
            yield connection

    async def hijack(self, path: str, query: Mapping[str, Any] | None, body: Any) -> Link:
        """Open a raw stream for exec or attach. Raises EngineError."""
        upgrade = {"Connection": "Upgrade", "Upgrade": "tcp"}
        target = await self._versioned(path)
        with self._engine_errors(), ExitStack() as on_error:
            connection = on_error.enter_context(closing(await self._connect()))
            connection.send(_request("POST", target, query, body, upgrade))
            await _check(connection)
            if not connection.switched:
                raise EngineError(0, f"the Docker daemon did not upgrade the connection to {path}")
            on_error.pop_all()
        return connection.upgraded()

    async def speaks(self, minor: int) -> bool:
        """Whether the negotiated API version is at least 1.`minor`."""
        return int((await self._versioned("")).partition(".")[2]) >= minor

    async def _versioned(self, path: str) -> str:
        """Prefix a path with the API version, which is negotiated on first use."""
        if not self._version:
            with self._engine_errors(), closing(await self._connect()) as connection:
                connection.send(_request("GET", "/_ping", None, None, {}))
                _, headers = await connection.head()
            latest = headers.get("api-version", "1.41")
            major, _, minor = latest.partition(".")
            self._version = "v{}.{}".format(*min(_VERSION, (int(major), int(minor))))
        return f"/{self._version}{path}"

    async def _connect(self) -> Connection:
        loop = asyncio.get_running_loop()
        try:
            return (await loop.create_unix_connection(Connection, self.path))[1]
        except OSError as error:
            raise EngineError(0, f"the Docker daemon at {self.path}: {error}") from error

    @contextmanager
    def _engine_errors(self) -> Iterator[None]:
        try:
            yield
        except (ConnectionError, ConnectionLost, BodyTooLarge, ValueError) as error:
            raise EngineError(0, f"the Docker daemon at {self.path}: {error}") from error


def _request(
    method: str,
    path: str,
    query: Mapping[str, Any] | None,
    body: Any,
    headers: Mapping[str, str],
) -> bytes:
    given = {k: json.dumps(v) if isinstance(v, dict) else v for k, v in (query or {}).items()}
    target = path + (f"?{urlencode(given)}" if given else "")
    data = b"" if body is None else json.dumps(body).encode()
    sent = {"Connection": "close", **headers}
    if body is not None:
        sent["Content-Type"] = "application/json"
    return encode_request(method, target, "docker", sent.items(), data)


async def _check(connection: Connection) -> None:
    """Wait for the response head. Raises EngineError for an error status."""
    status, _ = await connection.head()
    if status < 400:
        return
    text = await connection.body_prefix(_ERROR_SIZE_BYTES_MAX)
    try:
        message = json.loads(text)["message"]
    except (ValueError, KeyError, TypeError):
        message = text.decode(errors="replace") or f"HTTP {status}"
    raise EngineError(status, message)
