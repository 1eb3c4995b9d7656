"""Sends requests to kubelets and streams their responses."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Mapping
from urllib.parse import urlencode

from actors.seams import Seams
from actors.tasks import wait_for
from actors.tls import client_context, unverified_context
from cluster.client.errors import ClientError
from cluster.client.pool import Pool, Server
from cluster.client.timeouts import timeout
from cluster.http.client import connect, encode_request
from cluster.http.client_connection import BodyTooLarge, Connection, ConnectionLost
from cluster.machinery.ip_families import host_port

CONNECT_TIMEOUT_S = 10.0
HEAD_TIMEOUT_S = 30.0
_POOLS_MAX = 1024
_CONNECTIONS_PER_NODE_MAX = 2048
_REPLY_BYTES_MAX = 8 << 20
_UNKNOWN_CA_CODES = (18, 19, 20)
"""OpenSSL's errors for a self-signed certificate or a missing issuer."""


class KubeletError(Exception):
    """The kubelet was unreachable, or closed the connection before it had responded."""


class KubeletUnreachable(KubeletError):
    """The request was not sent."""


class KubeletResponse:
    """A kubelet's response. Iterate over `chunks`, and always call `close`."""

    def __init__(self, status: int, connection: Connection) -> None:
        self.status = status
        self._connection = connection

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the body as it arrives. Raises KubeletError if the connection is lost."""
        try:
            while piece := await self._connection.chunk():
                yield piece
        except ConnectionLost:
            raise KubeletError("the kubelet closed the connection during its response") from None

    def close(self) -> None:
        self._connection.close()


class KubeletClient:
    """`post` reuses connections. `get` does not, because its responses can last for hours."""

    def __init__(self, seams: Seams, tls: Mapping[str, str] | None) -> None:
        self._seams, self._files = seams, tls or {}
        self.paths = [path for path in self._files.values() if path]
        self._pools: dict[tuple[str, int], Pool] = {}
        """The least recently used pool comes first."""
        self.reload()

    def reload(self) -> None:
        """Read the files at `paths` for new connections. Raises OSError."""
        self.tls = self._context(verify=True) if self._files else None
        self.close()

    def close(self) -> None:
        """Close the pooled connections, as soon as their current requests have finished."""
        while self._pools:
            self._pools.popitem()[1].retire()

    async def post(
        self,
        address: tuple[str, int],
        path: str,
        query: Mapping[str, str],
        body: bytes,
        timeout_s: float,
    ) -> tuple[int, bytes]:
        """Return the status and body of a response. Raises KubeletError."""
        pool = self._pool(address)
        try:
            request = encode_request(
                "POST", f"{path}?{urlencode(query)}", pool.server.place, (), body
            )
            connection = await wait_for(pool.acquire(), CONNECT_TIMEOUT_S)
        except (ClientError, TimeoutError, ValueError) as error:
            raise KubeletUnreachable(f"failed to connect: {str(error) or 'timed out'}") from error
        try:
            async with timeout(self._seams.clock, timeout_s):
                return await _status(connection, request), await connection.body(_REPLY_BYTES_MAX)
        except TimeoutError:
            pool.retire()  # The other connections to a lost host would each time out too.
            raise KubeletError("the kubelet did not respond in time") from None
        except (ConnectionLost, BodyTooLarge) as error:
            raise KubeletError(f"failed to read the kubelet's response: {error}") from error
        finally:
            pool.release(connection)

    def _pool(self, address: tuple[str, int]) -> Pool:
        pool = self._pools.pop(address, None)
        if pool is None:
            server = Server(host_port(*address), *address, secure=self.tls is not None)
            pool = Pool(server, self._seams, self.tls, _CONNECTIONS_PER_NODE_MAX, CONNECT_TIMEOUT_S)
        if len(self._pools) >= _POOLS_MAX:
            self._pools.pop(next(iter(self._pools))).retire()
        self._pools[address] = pool
        return pool

    def _context(self, *, verify: bool) -> ssl.SSLContext:
        if verify and self._files["ca"]:
            return client_context(self._files)
        context = unverified_context()
        if self._files.get("cert"):
            context.load_cert_chain(self._files["cert"], self._files["key"])
        return context

    async def get(
        self, host: str, port: int, path: str, query: Mapping[str, str], *, verify: bool = True
    ) -> KubeletResponse:
        """Send a GET request and wait for the response headers."""
        tls = self.tls if verify or not self._files else self._context(verify=False)
        target = f"{path}?{urlencode(query)}" if query else path
        try:
            head = encode_request("GET", target, host_port(host, port), [("Connection", "close")])
        except ValueError as error:
            raise KubeletError(str(error)) from error
        connection = await self._dial(host, port, tls)
        try:
            return KubeletResponse(await _status(connection, head), connection)
        except BaseException:
            connection.close()
            raise

    async def _dial(self, host: str, port: int, tls: ssl.SSLContext | None) -> Connection:
        connecting = connect(self._seams.network, host, port, tls)
        try:
            return await wait_for(connecting, CONNECT_TIMEOUT_S)
        except (OSError, TimeoutError) as error:
            cause = str(error) or "timed out"
            if getattr(error, "verify_code", 0) in _UNKNOWN_CA_CODES:
                cause = f"x509: certificate signed by unknown authority: {cause}"
            raise KubeletError(f"dial tcp {host}:{port}: {cause}") from error


async def _status(connection: Connection, request: bytes) -> int:
    try:
        connection.send(request)
        status, _ = await wait_for(connection.head(), HEAD_TIMEOUT_S)
    except TimeoutError:
        raise KubeletError("the kubelet did not respond in time") from None
    except ConnectionLost:
        raise KubeletError("the kubelet closed the connection") from None
    return status
