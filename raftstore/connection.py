"""The client's pipelined connection to a member, and leader discovery."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import closing
from functools import reduce
from operator import getitem
from typing import Any, TypeVar

from actors.seams import Clock, Seams
from actors.seams.clock import TimerHandle
from actors.tasks import Tasks
from raftstore import wire
from raftstore.errors import InvalidRequest, NotLeader, StoreError, Unavailable
from raftstore.framing import FrameProtocol
from raftstore.raft.transport import split_address
from raftstore.slices import Path

MAX_QUEUED_BATCHES = 1024
MAX_QUEUED_BYTES = 3 << 20
BURST_REQUESTS = 24
"""A longer burst is sent in parts, so that the store works while the client prepares the rest."""
SLICE_TIMEOUT_S = 30.0
PING_S = 1.0
PING_TIMEOUT_S = 1.0
CONNECT_TIMEOUT_S = 2.0
STAGGER_S = 0.25
"""After this time without a response, the next member is tried too (RFC 8305, section 5)."""
BACK_OFF_S = (0.02, 0.5)
NEVER_S = float("inf")
T = TypeVar("T")
_logger = logging.getLogger(__name__)


class ConnectionLost(Exception):
    """The connection was lost. If `sent` is true, the request may have reached the member."""

    def __init__(self, sent: bool) -> None:
        super().__init__("connection to a member was lost")
        self.sent = sent


class _Stream:
    """The bounded response queue of one watch. After an overflow, the reader restarts the watch."""

    def __init__(self) -> None:
        self.answers: deque[tuple[Any, int]] = deque()
        self.size_bytes = 0
        self.news = asyncio.Event()
        self.overflowed = False

    def add(self, answer: Any, size_bytes: int) -> None:
        if len(self.answers) >= MAX_QUEUED_BATCHES or self.size_bytes >= MAX_QUEUED_BYTES:
            self.overflowed = True
        else:
            self.answers.append((answer, size_bytes))
            self.size_bytes += size_bytes
        self.news.set()

    def take(self) -> Any:
        answer, size_bytes = self.answers.popleft()
        self.size_bytes -= size_bytes
        return answer


class SlicedResult:
    """A large read result that the client fetches in slices (see the module `slices`).

    The member keeps the result until `close` is called. `head` is the result with the key lists at
    `paths` left empty.
    """

    def __init__(self, connection: ServerConnection, read_id: int, response: Any) -> None:
        self._connection, self._read_id = connection, read_id
        self.head = response[0]
        self.paths: dict[Path, int] = {tuple(path): n for n, path in enumerate(response[1])}

    async def slices(self, path: Path) -> AsyncIterator[list[Any]]:
        """Fetch one of a large result's key lists from the member, and yield it in parts.

        `path` is the list's position in the result. Raises Unavailable.
        """
        offset, has_more = 0, True
        while has_more:
            arguments = self._read_id, self.paths[path], offset
            deadline_s = self._connection.clock.now() + SLICE_TIMEOUT_S
            try:
                kvs, has_more = await self._connection.request("slice", arguments, deadline_s)
            except (ConnectionLost, TimeoutError) as error:
                raise Unavailable("the member stopped responding during a large read") from error
            offset += len(kvs)
            yield kvs

    def close(self) -> None:
        self._connection.post("cancel", [self._read_id])


async def whole(response: Any) -> Any:
    """Return the complete result of a read, fetching its remaining parts if it is large.

    Raises Unavailable.
    """
    if not isinstance(response, SlicedResult):
        return response
    with closing(response):
        for path in response.paths:
            kvs = reduce(getitem, path, response.head)
            async for part in response.slices(path):
                kvs += part
    return response.head


class ServerConnection(FrameProtocol):
    """A pipelined connection to a member. Responses are matched to requests by ID."""

    max_frame_bytes = (1 << 32) - 1

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self.clock = clock
        self._next_id = 0
        self._waiting: dict[int, tuple[asyncio.Future[Any], float]] = {}
        self._streams: dict[int, _Stream] = {}
        self._timer: TimerHandle | None = None
        self._timer_due_s = NEVER_S
        self.lost = asyncio.Event()
        self.nudge = asyncio.Event()
        """Wakes the connection's task when the connection is lost or abandoned, or a ping is
        due.
        """

    async def request(
        self, method: str, arguments: Sequence[Any], deadline_s: float = NEVER_S
    ) -> Any:
        """Send a request and return its response. A large read returns a SlicedResult.

        Raises the error that the member returned, ConnectionLost, or TimeoutError after
        `deadline_s`.
        """
        if self.transport is None or self.transport.is_closing():
            raise ConnectionLost(sent=False)
        request_id = self.post(method, arguments)
        future = asyncio.get_running_loop().create_future()
        self._waiting[request_id] = future, deadline_s
        if request_id % BURST_REQUESTS == 0:
            self.flush()
        if deadline_s < self._timer_due_s:
            self._arm(deadline_s)
        try:
            response = await future
        except (asyncio.CancelledError, TimeoutError):
            if method == "read":
                self.post("cancel", [request_id])
            raise
        finally:
            self._waiting.pop(request_id, None)
        if response[0] == wire.SLICED:
            return SlicedResult(self, request_id, response[1])
        return wire.answer(response)

    def _arm(self, due_s: float) -> None:
        """Schedule the timeout timer for `due_s`.

        All requests share one timer, because most of them finish long before their deadline.
        """
        if self._timer is not None:
            self._timer.cancel()
        self._timer_due_s = due_s
        self._timer = self.clock.call_later(due_s - self.clock.now(), self._expire)

    def _expire(self) -> None:
        now_s = self.clock.now()
        for future, deadline_s in self._waiting.values():
            if deadline_s <= now_s and not future.done():
                future.set_exception(TimeoutError())
        left_s = [deadline_s for _, deadline_s in self._waiting.values() if deadline_s > now_s]
        self._timer, self._timer_due_s = None, NEVER_S
        if (due_s := min(left_s, default=NEVER_S)) < NEVER_S:
            self._arm(due_s)

    def post(self, method: str, arguments: Sequence[Any]) -> int:
        """Send a request without waiting for its response, and return its ID."""
        self._next_id += 1
        self.send((self._next_id, method, *arguments))
        return self._next_id

    async def stream(self, method: str, arguments: Sequence[Any]) -> AsyncGenerator[Any, None]:
        """Yield the responses to a streaming request.

        Raises the member's error, or ConnectionLost.
        """
        request_id = self.post(method, arguments)
        stream = self._streams[request_id] = _Stream()
        try:
            while True:
                while stream.answers:
                    yield wire.answer(stream.take())
                if stream.overflowed or self.lost.is_set():
                    raise ConnectionLost(sent=True)
                stream.news.clear()
                await stream.news.wait()
                await asyncio.sleep(0)  # Callers first pass on the responses of the same read.
        finally:
            self._cancel_stream(request_id)

    def _cancel_stream(self, request_id: int) -> None:
        if self._streams.pop(request_id, None) is not None:
            self.post("cancel", [request_id])

    def received(self, message: Any) -> None:
        try:
            request_id, succeeded, value = message
        except (TypeError, ValueError) as error:
            raise InvalidRequest("malformed answer") from error
        waiting = self._waiting.get(request_id)
        if waiting is not None:
            if not waiting[0].done():
                waiting[0].set_result((succeeded, value))
        elif (stream := self._streams.get(request_id)) is not None:
            stream.add((succeeded, value), self.frame_bytes)
            if stream.overflowed:
                self._cancel_stream(request_id)
        elif succeeded == wire.SLICED:
            self.post("cancel", [request_id])

    def closed(self, error: Exception | None) -> None:
        self.lost.set()
        self.nudge.set()
        if self._timer is not None:
            self._timer.cancel()
        for future, _ in self._waiting.values():
            if not future.done():
                future.set_exception(ConnectionLost(sent=True))
        for stream in self._streams.values():
            stream.news.set()


async def dial(seams: Seams, endpoint: str, context: ssl.SSLContext | None) -> ServerConnection:
    """Connect to a member. Raises OSError or TimeoutError."""
    host, port = split_address(endpoint)
    async with asyncio.timeout(CONNECT_TIMEOUT_S):
        _, connection = await seams.network.connect(
            host, port, lambda: ServerConnection(seams.clock), tls=context, server_name=host
        )
    assert isinstance(connection, ServerConnection)
    connection.post("ping", ["slices"])  # Older members reject this, and send whole results.
    return connection


class Connector:
    """Maintains one connection to the leader. Hints from followers shorten the search."""

    def __init__(
        self,
        seams: Seams,
        endpoints: Sequence[str],
        context: ssl.SSLContext | None,
        admits: Callable[[ServerConnection], Awaitable[bool]] | None = None,
    ) -> None:
        self._seams, self._endpoints, self._tls = seams, list(endpoints), context
        self._admits = admits
        self._learned: list[str] = []  # Members that were added after the client started.
        self.current: ServerConnection | None = None
        self._hint = ""
        self._position = 0
        self._asked: dict[str, asyncio.Task[ServerConnection | None]] = {}
        """The pending attempts, by endpoint."""
        self._changed = asyncio.Event()
        self._tasks = Tasks(seams.clock)

    @property
    def endpoints(self) -> list[str]:
        """Return the configured endpoints and the endpoints of members that were added later."""
        return [*self._endpoints, *self._learned]

    def start(self) -> None:
        self._position = self._seams.randomness.randrange(len(self._endpoints))
        self._tasks.keep("store connection", self._keep_connected)

    async def stop(self) -> None:
        await self._tasks.stop()

    async def connected(self) -> ServerConnection:
        """Wait for a connection."""
        while self.current is None:
            self._changed.clear()
            await self._changed.wait()
        return self.current

    def leave(self, connection: ServerConnection, leader_address: str) -> None:
        """Drop the connection to a member that is not the leader, and try `leader_address` next."""
        self._hint = leader_address
        if connection is self.current:
            self.current = None
            connection.nudge.set()

    def learn(self, addresses: Sequence[str]) -> None:
        """Add the members' current addresses to the endpoints that are searched."""
        self._learned = [address for address in addresses if address not in self._endpoints]

    async def _keep_connected(self) -> None:
        shortest_s, longest_s = BACK_OFF_S
        back_off_s = shortest_s
        while True:
            connection = await self._try_next()
            if connection is None:
                await self._seams.clock.sleep(back_off_s * self._seams.randomness.uniform(0.5, 1))
                back_off_s = min(longest_s, back_off_s * 1.5)
                continue
            back_off_s = shortest_s
            await self._use(connection)

    async def _try_next(self) -> ServerConnection | None:
        """Ask one more member whether it is the leader, and wait briefly for any pending
        response.
        """
        endpoint = self._next_endpoint()
        if endpoint not in self._asked:
            self._asked[endpoint] = self._tasks.run("leader search", self._ask(endpoint), endpoint)
        await asyncio.wait(
            self._asked.values(), timeout=STAGGER_S, return_when=asyncio.FIRST_COMPLETED
        )
        answered = [asked for asked, task in self._asked.items() if task.done()]
        found = [c for asked in answered if (c := self._asked.pop(asked).result()) is not None]
        if not found:
            return None
        for spare in found[1:]:
            spare.abort()
        self._ask_no_more()
        return found[0]

    def _next_endpoint(self) -> str:
        """Return the next endpoint to probe for leadership.

        The leader hint comes first, and endpoints without a pending probe are preferred.
        """
        endpoint, self._hint = self._hint, ""
        candidates = self.endpoints
        for _ in candidates:
            if endpoint and endpoint not in self._asked:
                break
            endpoint = candidates[self._position % len(candidates)]
            self._position += 1
        return endpoint

    def _ask_no_more(self) -> None:
        for task in self._asked.values():
            task.cancel()
        self._asked = {}

    async def _ask(self, endpoint: str) -> ServerConnection | None:
        """Connect to a member, and return the connection if the member is the leader."""
        try:
            connection = await dial(self._seams, endpoint, self._tls)
        except (OSError, TimeoutError) as error:
            _logger.debug("cannot reach %s: %s", endpoint, error)
            return None
        leads = False
        try:
            leads = await self._leads(connection) and await self._is_admitted(connection)
        finally:
            if not leads:
                connection.abort()
        return connection if leads else None

    async def _is_admitted(self, connection: ServerConnection) -> bool:
        try:
            return self._admits is None or await self._admits(connection)
        except (ConnectionLost, StoreError, TimeoutError):
            return False

    async def _use(self, connection: ServerConnection) -> None:
        self.current = connection
        self._changed.set()
        try:
            while not await self._wait_lost(connection):
                if self.current is not connection or not await self._leads(connection):
                    break
        finally:
            if self.current is connection:
                self.current = None
            connection.abort()

    async def _wait_lost(self, connection: ServerConnection) -> bool:
        """Wait for one ping interval, and return whether the connection was lost or abandoned."""
        timer = self._seams.clock.call_later(PING_S, connection.nudge.set)
        try:
            await connection.nudge.wait()
        finally:
            timer.cancel()
        connection.nudge.clear()
        return connection.lost.is_set()

    async def _leads(self, connection: ServerConnection) -> bool:
        """Ping a member, and return whether it is the leader. A timeout aborts the connection."""
        timer = self._seams.clock.call_later(PING_TIMEOUT_S, connection.abort)
        try:
            members = await connection.request("ping", [])
        except NotLeader as error:
            self._hint = error.address
            return False
        except (ConnectionLost, StoreError):
            return False
        finally:
            timer.cancel()
        self.learn(members)
        return True


async def bounded(seams: Seams, work: Awaitable[T], deadline_s: float | None) -> T:
    """Await `work`, and raise TimeoutError if the injected clock reaches `deadline_s` first."""
    if deadline_s is None:
        return await work
    async with asyncio.timeout(None) as scope:
        left_s = max(0.0, deadline_s - seams.clock.now())
        timer = seams.clock.call_later(left_s, scope.reschedule, 0.0)
        try:
            return await work
        finally:
            timer.cancel()
