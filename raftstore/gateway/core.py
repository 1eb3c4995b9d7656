"""The parts that all services of a gateway share: the store, authentication and response
headers.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, NamedTuple, TypeVar

from actors.seams import Seams
from actors.tasks import wait_for
from raftstore import passwords, tokens, wire
from raftstore.client import StoreClient
from raftstore.connection import SlicedResult, whole
from raftstore.endpoint import MemberClient
from raftstore.errors import (
    AuthFailed,
    AuthNotEnabled,
    InvalidAuthToken,
    NoLeader,
    PermissionDenied,
    Unavailable,
    UserNotFound,
)
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.large import LargeResponse
from raftstore.grpc_server.request import Request
from raftstore.identity import Organizations, common_name, is_allowed
from raftstore.mvcc import txn
from raftstore.tokens import Token
from raftstore.types import MemberStatus, Op, Range, Txn
from raftstore.wire import Kind

LATEST_VERSION = "3.4.31"
"""The etcd version that the gateway reports, from which clients derive its features. From this
version on, kube-apiserver relies on requested progress notifications.
"""
LEADER_TIMEOUT_S = 2.0
"""How long a request that the local member can also serve waits for the leader."""
LEADERLESS_S = 2.0
"""After this time without a leader, streams that require one are closed."""
APPLY_S, APPLY_POLL_S = 1.0, 0.001
"""How long a write waits for the local member to apply it, and the interval between checks."""
BY_CERTIFICATE = -1
_TOKEN = (Kind.AUTH_STATE, "token", "")
T = TypeVar("T")


class Asker(NamedTuple):
    """The identity of a request's sender. An empty user name means an anonymous request.

    `revision` is the auth revision of the token, or BY_CERTIFICATE.
    """

    user: str = ""
    revision: int = 0

    def wrap(self, operation: Sequence[Any]) -> list[Any]:
        """Wrap an operation, so that the store checks this user's permissions."""
        return [Kind.AS_USER, self.user, self.revision, operation]


_ANONYMOUS = Asker()


def _token(call: Request) -> bytes:
    return call.headers.get(b"token") or call.headers.get(b"authorization", b"")


class AuthKey(NamedTuple):
    """The state that is needed to verify tokens."""

    enabled: bool = False
    revision: int = 0
    secret: bytes = b""


class Core:
    """The state that a gateway's services share.

    `local` is the member that the gateway represents.
    """

    def __init__(
        self, seams: Seams, store: StoreClient, local: MemberClient, allowed: Organizations
    ) -> None:
        self.seams, self.store, self.local, self._allowed = seams, store, local, allowed
        self._cluster_id = self._member_id = 0
        self._auth = AuthKey()
        self._revision = 0
        self._term = 0
        self._local_revision, self._is_follower = 0, False
        self._polled: asyncio.Event | None = None
        self.has_leader = False
        """Whether the local member knew a leader when it was last asked."""
        self.watches = 0
        """The number of open watches, for `/metrics`."""
        self.requests: Counter[tuple[bytes, str]] = Counter()
        """The number of calls by the client's API version and by type, for `/metrics`."""
        self._leader_seen_s = seams.clock.now()
        self._requiring_leader: set[asyncio.Timeout] = set()

    # ---- operations

    async def execute(self, asker: Asker, op: Op, serializable: bool = False) -> Any:
        """Return the result of an operation. The local member serves serializable reads."""
        result = wire.decode_result(op, await whole(await self._send(asker, op, serializable)))
        self._revision = max(self._revision, result.revision)
        return result

    async def respond(
        self, asker: Asker, op: Op, encode: Callable[[Any], Any], serializable: bool = False
    ) -> Any:
        """Execute an operation. Return its protobuf response, or a LargeResponse."""
        answer = await self._send(asker, op, serializable)
        if isinstance(answer, SlicedResult):
            head = wire.decode_result(op, answer.head)
            return LargeResponse(answer, head, self.header(head.revision))
        result = wire.decode_result(op, answer)
        response = encode(result)
        self.set_header(response, result.revision)
        return response

    def _send(self, asker: Asker, op: Op, serializable: bool) -> Awaitable[Any]:
        operation = asker.wrap(wire.encode_op(op))
        if not isinstance(op, Range) and not (isinstance(op, Txn) and txn.is_read_only(op)):
            return self._write(operation)
        return self.local.read(operation) if serializable else self.store.read(operation)

    async def _write(self, operation: Sequence[Any]) -> Any:
        result = await self.store.command(operation)
        await self.applied_locally(result[0])
        return result

    async def applied_locally(self, revision: int) -> None:
        """Wait until the local member has applied a write's revision, so that its reads include the
        write.

        If the member lags or is down, the wait ends without an error, because the write is already
        committed.
        """
        if not self._is_follower:
            return
        with contextlib.suppress(TimeoutError, Unavailable):
            async with asyncio.timeout(APPLY_S):
                while self.has_leader and self._local_revision < revision:
                    await self._poll(revision)

    async def _poll(self, revision: int) -> None:
        """Read the local member's revision. Concurrent callers share one request."""
        if self._polled is not None:
            await self._polled.wait()
            return
        polled = self._polled = asyncio.Event()
        before = self._local_revision
        try:
            if (await self.status()).revision == before < revision:
                await self.seams.clock.sleep(APPLY_POLL_S)
        finally:
            self._polled = None
            polled.set()

    async def command(self, asker: Asker, *operation: Any) -> Any:
        return await self.store.command(asker.wrap(operation))

    async def query(self, asker: Asker, *operation: Any) -> Any:
        return await self.store.query(asker.wrap(operation))

    async def check_administrator(self, asker: Asker) -> None:
        """Raise PermissionDenied unless the user is root or authentication is disabled."""
        operation = asker.wrap([Kind.AUTH_STATE, "users", ""])
        await self.from_leader_or_local(lambda member: member.query(operation))

    async def from_leader_or_local(
        self, request: Callable[[StoreClient | MemberClient], Awaitable[T]]
    ) -> T:
        """Send a request to the leader, and fall back to the local member if there is no quorum."""
        if self.has_leader:
            with contextlib.suppress(TimeoutError, Unavailable):
                return await wait_for(request(self.store), LEADER_TIMEOUT_S)
        return await request(self.local)

    async def check_leader(self) -> None:
        if not self.has_leader and not (await self.status()).leader:
            raise NoLeader("this member has no leader")

    @contextlib.asynccontextmanager
    async def requiring_leader(self) -> AsyncIterator[None]:
        """Raise NoLeader if the local member has no leader, or loses it during the `with` block."""
        await self.check_leader()
        scope = asyncio.timeout(None)
        try:
            async with scope:
                self._requiring_leader.add(scope)
                yield
        except TimeoutError:
            if not scope.expired():
                raise
            raise NoLeader("this member has lost its leader") from None
        finally:
            self._requiring_leader.discard(scope)

    def _set_has_leader(self, has_leader: bool) -> None:
        self.has_leader, now_s = has_leader, self.seams.clock.now()
        if has_leader:
            self._leader_seen_s = now_s
        elif now_s - self._leader_seen_s > LEADERLESS_S:
            while self._requiring_leader:
                self._requiring_leader.pop().reschedule(0.0)

    # ---- headers

    def header(self, revision: int = 0) -> pb.ResponseHeader:
        """Return a response header.

        If `revision` is 0, use the latest revision that the gateway has seen.
        """
        self._revision = max(self._revision, revision)
        return pb.ResponseHeader(
            cluster_id=self._cluster_id,
            member_id=self._member_id,
            revision=revision or self._revision,
            raft_term=self._term,
        )

    def set_header(self, response: Any, revision: int) -> None:
        """Fill in a response's header, which is faster than copying the result of `header`."""
        self._revision = max(self._revision, revision)
        header = response.header
        header.cluster_id, header.member_id = self._cluster_id, self._member_id
        header.revision, header.raft_term = revision, self._term

    def header_without_revision(self) -> pb.ResponseHeader:
        """Return a response header without a revision, as etcd does for non-key-value requests."""
        return pb.ResponseHeader(
            cluster_id=self._cluster_id, member_id=self._member_id, raft_term=self._term
        )

    async def status(self) -> MemberStatus:
        """Return the local member's status. Raises Unavailable."""
        try:
            status = await self.local.status()
            self._cluster_id = self._cluster_id or (await self.local.member_list()).cluster_id
        except Unavailable:
            self._set_has_leader(False)
            raise
        self._set_has_leader(bool(status.leader))
        self._member_id, self._local_revision = status.member_id, status.revision
        self._is_follower = status.leader != status.name
        self._revision = max(self._revision, status.revision)
        self._term = max(self._term, status.term)
        return status

    # ---- who asks

    async def identify(self, call: Request) -> Asker:
        """Identify the sender by its token, or else by its certificate's CN. Raises AuthError.

        As with direct connections to the store, the certificate must contain an allowed
        organization.
        """
        try:
            return self.identify_now(call)
        except InvalidAuthToken:
            self._auth = AuthKey(*await self.from_leader_or_local(lambda each: each.query(_TOKEN)))
            return self._owner(_token(call)) if self._auth.enabled else _ANONYMOUS

    def identify_now(self, call: Request) -> Asker:
        """Like `identify`, but raise InvalidAuthToken instead of fetching a newer signing key."""
        transport = call.connection.transport
        if transport is None or not is_allowed(transport, self._allowed):
            raise PermissionDenied("the client certificate does not allow access to the store")
        if token := _token(call):
            return self._owner(token)
        name = common_name(transport)
        return _ANONYMOUS if name is None else Asker(name, BY_CERTIFICATE)

    def _owner(self, signed: bytes) -> Asker:
        text = signed.decode(errors="replace")
        token = tokens.verify(text, self._auth.secret, self.seams.clock.wall())
        return Asker(token.user, token.revision)

    async def authenticate(self, name: str, password: str) -> str:
        """Check a password and return a token. Raises AuthFailed or AuthNotEnabled."""
        if not (await self.store.auth_status()).enabled:
            raise AuthNotEnabled("authentication is not enabled")
        try:
            hashed, revision, secret = await self.store.query([Kind.AUTH_STATE, "password", name])
        except UserNotFound as error:
            raise AuthFailed("invalid user name or password") from error
        if not await asyncio.to_thread(passwords.matches, password, hashed):
            raise AuthFailed("invalid user name or password")
        expires_s = int(self.seams.clock.wall()) + tokens.TTL_S
        return tokens.sign(Token(name, revision, expires_s), secret)
