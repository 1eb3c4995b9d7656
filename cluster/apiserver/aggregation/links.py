"""Connections to the servers behind APIServices, with the front proxy's certificate."""

from __future__ import annotations

import base64
import binascii
import ssl
from collections.abc import Mapping

from actors.seams import Seams
from actors.tls import public_context, unverified_context
from cluster.apiserver.endpoints import Address
from cluster.apiserver.proxying.answers import BackendError
from cluster.client.errors import Closed, Unreachable
from cluster.client.pool import Pool, Server
from cluster.http.client_connection import Connection, ConnectionLost
from cluster.machinery.apiservices import ApiService

REQUESTS, STREAMS = 256, 2048
"""The limits of concurrent connections to one address."""
ATTEMPTS = 3
"""A pooled connection may have been closed unnoticed."""


class Exchange:
    """A response whose body is read incrementally. The caller must close it."""

    def __init__(
        self, status: int, headers: Mapping[str, str], connection: Connection, pool: Pool
    ) -> None:
        self.status, self.headers, self.connection = status, headers, connection
        self._pool = pool
        self._open = True

    async def body(self, size_bytes_max: int) -> bytes:
        """Read the body, up to a limit. Raises BackendError."""
        try:
            return await self.connection.body_prefix(size_bytes_max)
        except ConnectionLost as error:
            raise BackendError(f"the response was interrupted: {error}") from error

    def close(self) -> None:
        if not self._open:
            return
        self._open = False
        if self.connection.switched:  # It no longer speaks HTTP.
            self.connection.close()
        self._pool.release(self.connection)


class Link:
    """The connection pools for the addresses of one APIService's server."""

    def __init__(self, seams: Seams, service: ApiService, identity: Mapping[str, str]) -> None:
        """Create a link. Raises BackendError if the APIService's CA bundle is invalid.

        `identity` holds the paths of the client's `cert` and `key`, if any.
        """
        self._seams, self._service = seams, service
        self._tls = _context(service, identity)
        self._pools: dict[tuple[Address, bool], Pool] = {}

    async def exchange(
        self, address: Address, message: bytes, *, long: bool = False, repeatable: bool = False
    ) -> Exchange:
        """Send a request and wait for the response headers. Raises BackendError on failure.

        Set `long` for a long-running request, such as a watch. Set `repeatable` if the request is
        safe to retry.
        """
        pool = self._pool(address, long)
        attempt = 0
        while True:
            attempt += 1
            connection = await self._acquire(pool)
            sent = False
            try:
                connection.send(message)
                sent = True
                status, headers = await connection.head()
            except ConnectionLost as error:
                pool.release(connection)
                if attempt == ATTEMPTS or (sent and not repeatable):
                    raise BackendError(str(error)) from error
            except BaseException:
                connection.close()
                pool.release(connection)
                raise
            else:
                return Exchange(status, headers, connection, pool)

    async def _acquire(self, pool: Pool) -> Connection:
        try:
            return await pool.acquire()
        except Closed as error:
            raise BackendError(f"the endpoint {pool.server.url} was removed") from error
        except Unreachable as error:
            raise BackendError(_why(error, pool.server)) from error

    def _pool(self, address: Address, long: bool) -> Pool:
        found = self._pools.get((address, long))
        if found is None:
            host, port = address
            name = self._service.service.host if self._service.service else host
            server = Server(f"https://{host}:{port}", host, port, True, name)
            limit = STREAMS if long else REQUESTS
            found = self._pools[address, long] = Pool(server, self._seams, self._tls, limit)
        return found

    def keep(self, addresses: set[Address]) -> None:
        """Close the connection pools of all addresses that are not in `addresses`."""
        for address, long in list(self._pools):
            if address not in addresses:
                self._pools.pop((address, long)).close()

    def close(self) -> None:
        self.keep(set())


def _context(service: ApiService, identity: Mapping[str, str]) -> ssl.SSLContext:
    context = unverified_context() if service.skip_verify else _verifying(service.ca_bundle)
    if identity.get("cert"):
        context.load_cert_chain(identity["cert"], identity["key"])
    return context


def _verifying(ca_bundle: str) -> ssl.SSLContext:
    try:
        return public_context(base64.b64decode(ca_bundle or "").decode())
    except (binascii.Error, UnicodeDecodeError, ssl.SSLError) as error:
        raise BackendError(f"unable to load root certificates: {error}") from error


def _why(error: Exception, server: Server) -> str:
    """Format a connection error like Go's dialer."""
    cause = error.__cause__
    if isinstance(cause, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: x509: {cause.verify_message}"
    where = f"dial tcp {server.host}:{server.port}"
    if isinstance(cause, ConnectionRefusedError):
        return f"{where}: connect: connection refused"
    if isinstance(cause, TimeoutError):
        return f"{where}: i/o timeout"
    return f"{where}: {cause or error}"
