"""The store's network client, which follows the leader and retries safely.

Reads are simply repeated. Writes are numbered within a session, so a write that is repeated after a
lost connection is executed once (see `mvcc.sessions`). At the timeout, the client raises
`Unavailable` only if the write certainly did not happen, and `UnknownOutcome` otherwise.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any

from actors import tls as tls_files
from actors.seams import Seams
from raftstore import identity, wire
from raftstore.calls import StoreCalls
from raftstore.connection import ConnectionLost, Connector, ServerConnection, bounded, whole
from raftstore.endpoint import MemberClient
from raftstore.errors import (
    MemberNotFound,
    MemberNotLearner,
    NotLeader,
    SessionExpired,
    StoreError,
    Unavailable,
    UnknownOutcome,
)
from raftstore.guard import StoreGuard
from raftstore.mvcc import txn
from raftstore.mvcc.state_machine import Request
from raftstore.types import (
    AddedMember,
    EventType,
    Lease,
    Members,
    MemberStatus,
    Op,
    Range,
    Store,
    Txn,
    WatchBatch,
    from_fields,
)
from raftstore.wire import Kind

MAX_IN_FLIGHT = 1024
STATUS_TIMEOUT_S = 2.0
RETRY_S = 0.02
FALLBACK_S = 1.0
READ_ATTEMPTS = 3
__all__ = ["Store", "StoreClient"]


class _Session:
    """Assigns sequence numbers to the writes of one session.

    `floor` is the lowest sequence number that has not received a response.
    """

    def __init__(self, client: int) -> None:
        self.client = client
        self._next = 0
        self._open: dict[int, None] = {}

    def begin(self) -> int:
        self._next += 1
        self._open[self._next] = None
        return self._next

    def end(self, sequence: int) -> None:
        del self._open[sequence]

    @property
    def is_full(self) -> bool:
        return len(self._open) >= MAX_IN_FLIGHT

    @property
    def floor(self) -> int:
        return next(iter(self._open), self._next + 1)


class ReservedWrite:
    """A write with a sequence number, which is executed at most once however often it is sent."""

    __slots__ = ("request", "session")

    def __init__(self, session: _Session, packed: bytes) -> None:
        self.session = session
        sequence = session.begin()
        self.request = from_fields(Request, (session.client, sequence, session.floor, packed))

    def release(self) -> None:
        """Allow the store to forget the response. The write must not be sent again."""
        self.session.end(self.request.sequence)


class StoreClient(StoreCalls):
    """A client of the store that sends its requests to the current leader.

    `endpoints` are the members' client addresses. `timeout_s` applies to all calls except `watch`.
    With `store_id`, the client refuses another store, and a store whose revision has fallen.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        tls: Mapping[str, str] | None = None,
        timeout_s: float = 10.0,
        *,
        store_id: str = "",
    ) -> None:
        self._guard = StoreGuard(store_id) if store_id else None
        self._endpoints = list(endpoints)
        self._timeout_s = timeout_s
        self._tls = tls_files.client_context(tls) if tls else None
        self._session: _Session | None = None
        self._opening = asyncio.Lock()
        self._in_flight = asyncio.Semaphore(MAX_IN_FLIGHT)
        self._connector: Connector | None = None

    async def start(self, seams: Seams) -> None:
        """Start connecting in the background. This returns even if no member is up."""
        self._seams = seams
        admits = self._guard.admits if self._guard else None
        self._connector = Connector(seams, self._endpoints, self._tls, admits)
        self._connector.start()

    async def stop(self) -> None:
        if self._connector is None:
            return
        connection = self._connector.current
        if self._session is not None and connection is not None:
            close = [self._session.client, 0, 0, wire.pack([Kind.SESSION_CLOSE])]
            connection.post("write", close)
            connection.flush()
        await self._connector.stop()
        self._connector = None

    @property
    def refusal(self) -> str:
        """Why the client refuses the store that it has found, or an empty string."""
        return self._guard.refusal if self._guard else ""

    # ---- operations

    async def execute(self, op: Op, *, serializable: bool = False) -> Any:
        if isinstance(op, Range) or (isinstance(op, Txn) and txn.is_read_only(op)):
            answer = await self.query(wire.encode_op(op), serializable=serializable)
        else:
            answer = await self.command(wire.encode_op(op))
        result = wire.decode_result(op, answer)
        if self._guard is not None:
            self._guard.observe(result.revision)
        return result

    async def query(self, operation: Sequence[Any], *, serializable: bool = False) -> Any:
        for _ in range(READ_ATTEMPTS - 1):
            response = await self.read(operation, serializable)
            with suppress(Unavailable):  # The leader changed between two slices.
                return await whole(response)
        return await whole(await self.read(operation, serializable))

    async def read(self, operation: Sequence[Any], serializable: bool = False) -> Any:
        """Like `query`, but return a SlicedResult for a large result."""
        return await self._repeat("read", [wire.pack(operation), serializable])

    # ---- watches

    async def watch(
        self,
        key: bytes,
        range_end: bytes = b"",
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        filters: Sequence[EventType] = (),
        fallback: MemberClient | None = None,
    ) -> AsyncGenerator[WatchBatch, None]:
        """Watch keys as described in `Store.watch`.

        While no leader is reachable, the member `fallback` serves the watch.
        """
        next_revision = start_revision
        while True:
            connection = await self._watch_connection(fallback)
            arguments = (key, range_end, next_revision, prev_kv, list(filters))
            try:
                async with aclosing(connection.stream("watch", arguments)) as batches:
                    async for packed in batches:
                        batch = wire.decode_batch(packed)
                        next_revision = max(next_revision, batch.revision + 1)
                        if self._guard is not None and batch.events:
                            self._guard.observe(batch.revision)
                        yield batch
            except (ConnectionLost, Unavailable):
                await self._seams.clock.sleep(RETRY_S)

    async def _watch_connection(self, fallback: MemberClient | None) -> ServerConnection:
        while fallback is not None:
            with suppress(Unavailable):
                return await self._connection(self._seams.clock.now() + FALLBACK_S)
            with suppress(OSError):
                return await fallback.connected()
        return await self._connection(None)

    async def request_progress(self) -> None:
        """Make every watch that is up to date yield an empty batch with the current revision."""
        await self._repeat("progress", [])

    # ---- leases

    async def lease_keep_alive(self, lease_id: int) -> Lease:
        """Renew a lease. Raises LeaseNotFound if it has expired."""
        return wire.decode_lease(await self._repeat("keep_alive", [lease_id]))

    async def lease_time_to_live(self, lease_id: int) -> Lease:
        return wire.decode_lease(await self._repeat("ttl", [lease_id]))

    # ---- members

    async def status(self) -> list[MemberStatus]:
        """Return the status of each endpoint.

        An endpoint that does not respond is reported as unhealthy, without a name.
        """
        return list(await asyncio.gather(*map(self._status_of, self._endpoints)))

    async def member_list(self, linearizable: bool = True) -> Members:
        """Return the current members. Without `linearizable`, the list may be stale."""
        found = wire.decode_members(await self._repeat("member_list", [linearizable]))
        if self._connector is not None:
            self._connector.learn([a for m in found.members for a in m.client_addresses])
        return found

    async def member_add(self, peer_addresses: Sequence[str], learner: bool = False) -> AddedMember:
        """Add a member, which must then start in the state `existing` at these addresses.

        Raises PeerAddressExists, BadPeerAddress, TooManyLearners, NotEnoughStarted or
        UnhealthyCluster. Every membership change can also raise Unavailable or UnknownOutcome.
        """
        nonce = self._seams.randomness.getrandbits(62)
        members = await self._change_members("add", list(peer_addresses), learner, nonce)
        added = identity.joiner_id(peer_addresses, members.cluster_id, nonce)
        return AddedMember(next(m for m in members.members if m.id == added), members)

    async def member_remove(self, member_id: int) -> Members:
        """Remove a member. It stops, and its data directory cannot be used again.

        Raises MemberNotFound, NotEnoughStarted or UnhealthyCluster.
        """
        return await self._change_members("remove", member_id, repeated=MemberNotFound)

    async def member_promote(self, member_id: int) -> Members:
        """Promote a learner to a voter.

        Raises MemberNotFound, MemberNotLearner or LearnerNotReady.
        """
        return await self._change_members("promote", member_id, repeated=MemberNotLearner)

    async def member_update(self, member_id: int, peer_addresses: Sequence[str]) -> Members:
        """Change a member's peer addresses.

        Raises MemberNotFound, PeerAddressExists or BadPeerAddress.
        """
        return await self._change_members("update", member_id, list(peer_addresses))

    async def _change_members(
        self, action: str, *arguments: Any, repeated: type[StoreError] | None = None
    ) -> Members:
        """Request a membership change, retrying if the response is lost.

        If a retry fails with the error type `repeated`, an earlier attempt succeeded and the error
        is ignored.
        """
        attempts = 0

        def attempt() -> Sequence[Any]:
            nonlocal attempts
            attempts += 1
            return [action, *arguments]

        try:
            return wire.decode_members(await self._until_answered("change_members", attempt))
        except StoreError as error:
            if repeated is None or attempts == 1 or not isinstance(error, repeated):
                raise
            return await self.member_list()

    async def move_leader(self, target_id: int) -> None:
        """Transfer leadership to another member. Writes are paused during the transfer.

        Raises MemberNotFound or Unavailable.
        """
        await self._repeat("move_leader", [target_id])

    async def _status_of(self, endpoint: str) -> MemberStatus:
        async with self.member(endpoint) as member:
            try:
                return await member.status()
            except Unavailable:
                return MemberStatus("", endpoint, "", 0, 0, 0, 0, 0, False)

    def member(self, endpoint: str, timeout_s: float = STATUS_TIMEOUT_S) -> MemberClient:
        """Return a client for one specific member. The caller must close the client."""
        return MemberClient(self._seams, endpoint, self._tls, timeout_s)

    # ---- one request

    async def _repeat(self, method: str, arguments: Sequence[Any]) -> Any:
        """Send an idempotent request, retrying until the timeout."""
        try:
            return await self._until_answered(method, lambda: arguments)
        except UnknownOutcome as error:
            raise Unavailable("timed out waiting for a response") from error

    async def command(self, operation: Sequence[Any]) -> Any:
        """Execute a write exactly once. Raises Unavailable or UnknownOutcome on timeout."""
        packed = wire.pack(operation)
        async with self._in_flight:
            while True:
                session = self._session or await self._open_session()
                try:
                    return await self._write_in(session, session.begin(), packed)
                except SessionExpired:
                    if self._session is session:
                        self._session = None

    def reserve(self, operation: Sequence[Any]) -> ReservedWrite | None:
        """Number a write that the caller passes to a member itself, and releases or resends.

        Returns None if no session is open yet, or if too many writes are in flight.
        """
        if self._session is None or self._session.is_full:
            return None
        return ReservedWrite(self._session, wire.pack(operation))

    async def resend(self, write: ReservedWrite) -> Any:
        """Complete and release a write that may have been applied, like `command`."""
        _, sequence, _, packed = write.request
        return await self._write_in(write.session, sequence, packed, maybe_applied=True)

    async def _write_in(
        self, session: _Session, sequence: int, packed: bytes, maybe_applied: bool = False
    ) -> Any:
        """Execute a write in a session.

        After SessionExpired, it is safe to retry in a new session.
        """
        try:
            return await self._until_answered(
                "write", lambda: (session.client, sequence, session.floor, packed), maybe_applied
            )
        finally:
            session.end(sequence)

    async def _open_session(self) -> _Session:
        async with self._opening:
            if self._session is None:
                client = self._seams.randomness.getrandbits(62) + 1
                arguments = [client, 0, 0, wire.pack([Kind.SESSION_OPEN])]
                await self._repeat("write", arguments)
                self._session = _Session(client)
            return self._session

    async def _until_answered(
        self, method: str, arguments: Callable[[], Sequence[Any]], maybe_applied: bool = False
    ) -> Any:
        """Retry a request until it gets a response or times out.

        A timeout raises UnknownOutcome if any attempt may have been applied, and Unavailable
        otherwise.
        """
        deadline_s = self._seams.clock.now() + self._timeout_s
        while True:
            try:
                connection = await self._connection(deadline_s)
                return await connection.request(method, arguments(), deadline_s)
            except NotLeader as error:
                self._redirect(connection, error.address)
            except UnknownOutcome:
                maybe_applied = True
            except ConnectionLost as error:
                maybe_applied = maybe_applied or error.sent
            except TimeoutError:
                raise UnknownOutcome("timed out waiting for a response") from None
            except SessionExpired:
                if maybe_applied:
                    raise UnknownOutcome(
                        "the session expired while the write was retried"
                    ) from None
                raise
            except Unavailable:
                if maybe_applied:
                    raise UnknownOutcome("timed out waiting for a response") from None
                if self._seams.clock.now() >= deadline_s:
                    raise
            await self._seams.clock.sleep(RETRY_S)

    async def _connection(self, deadline_s: float | None) -> ServerConnection:
        """Return the connection to the presumed leader. Raises Unavailable at the deadline."""
        assert self._connector is not None, "the client is not started"
        connection = self._connector.current
        if connection is not None:
            return connection
        try:
            connected = self._connector.connected()
            return await bounded(self._seams, connected, deadline_s)
        except TimeoutError:
            cause = self.refusal or "the store has no leader, or no member is reachable"
            raise Unavailable(cause) from None

    def _redirect(self, connection: ServerConnection, address: str) -> None:
        if self._connector is not None:
            self._connector.leave(connection, address)
