"""A client that reads the status and data of one specific member, whether leader or follower."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Sequence
from typing import Any, Self

from actors.seams import Seams
from raftstore import wire
from raftstore.connection import ConnectionLost, ServerConnection, bounded, dial, whole
from raftstore.errors import Unavailable
from raftstore.types import HashKv, Members, MemberStatus, Range, Txn

MAX_IN_FLIGHT = 1024


class MemberClient:
    """A client for a single member. `timeout_s` applies to every call.

    The client connects on first use, and reconnects if the connection is lost.
    """

    def __init__(
        self, seams: Seams, endpoint: str, context: ssl.SSLContext | None, timeout_s: float
    ) -> None:
        self.endpoint = endpoint
        self._seams, self._tls, self._timeout_s = seams, context, timeout_s
        self._connection: ServerConnection | None = None
        self._connecting = asyncio.Lock()
        self._in_flight = asyncio.Semaphore(MAX_IN_FLIGHT)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._connection is not None:
            self._connection.abort()
            self._connection = None

    async def execute(self, op: Range | Txn, *, serializable: bool = True) -> Any:
        """Read from this member. A serializable read may be stale; others need the leader.

        A follower raises NotLeader for a read that is not serializable.
        """
        return wire.decode_result(op, await self.query(wire.encode_op(op), serializable))

    async def query(self, operation: Sequence[Any], serializable: bool = True) -> Any:
        return await whole(await self.read(operation, serializable))

    async def read(self, operation: Sequence[Any], serializable: bool = True) -> Any:
        """Like `query`, but return a SlicedResult for a large result."""
        return await self._request("read", [wire.pack(operation), serializable])

    async def member_list(self) -> Members:
        """Return this member's view of the membership."""
        return wire.decode_members(await self._request("member_list", [False]))

    async def request_progress(self) -> None:
        await self._request("progress", [])

    async def status(self) -> MemberStatus:
        return MemberStatus(*await self._request("status", []))

    async def hash_kv(self, revision: int = 0) -> HashKv:
        """Return the hash of the member's records. Raises Compacted or FutureRevision."""
        return HashKv(*await self._request("hash_kv", [revision]))

    async def describe_log(self) -> Sequence[Any]:
        """Return the store's ID, the member's ID, its last entry's position, and the voters."""
        return tuple(await self._request("describe_log", []))

    async def export(self, *, with_log: bool = False) -> AsyncIterator[Any]:
        """Yield a consistent snapshot of the member's state: see `ReplicatedState.cut`.

        With `with_log`, the first piece is the head and the number of unapplied log entries, and
        these entries precede the chunks.
        """
        position = 0
        options = [True] if with_log else []  # Older members reject a second argument.
        while (piece := await self._request("export", [position, *options])) is not None:
            yield piece
            position += 1

    async def _request(self, method: str, arguments: Sequence[Any]) -> Any:
        """Send a request. Raises the member's error, or Unavailable at the timeout."""
        deadline_s = self._seams.clock.now() + self._timeout_s
        async with self._in_flight:
            try:
                connection = await bounded(self._seams, self.connected(), deadline_s)
                return await connection.request(method, arguments, deadline_s)
            except (OSError, TimeoutError, ConnectionLost) as error:
                raise Unavailable(f"no response from {self.endpoint}") from error

    async def connected(self) -> ServerConnection:
        """Return the connection, and open it if necessary. Raises OSError or TimeoutError."""
        async with self._connecting:
            if self._connection is None or self._connection.lost.is_set():
                self._connection = await dial(self._seams, self.endpoint, self._tls)
            return self._connection
