"""Serves a member's clients with pipelined msgpack frames and many watches per connection.

A request is `[id, method, arguments...]`, and its response is `[id, true, value]` or `[id, false,
error]`. A watch gets batches under its ID until it is cancelled or fails.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Protocol

from raftstore import errors, wire
from raftstore.backpressure import Backpressure
from raftstore.errors import InvalidRequest, StoreError
from raftstore.framing import FrameProtocol
from raftstore.identity import Organizations, is_allowed
from raftstore.mvcc.state_machine import Request
from raftstore.slices import SlicedReads
from raftstore.types import EventType
from raftstore.watch import Watcher, WatchHub

MAX_REQUEST_BYTES = 16 << 20
MAX_PENDING = 10_000
MAX_WATCHES = 1_000_000
"""A gateway has all the watches of its clients on one connection."""
MAX_PUMPED_BYTES = 1 << 20
"""The limit for the watch batches of one connection in one event loop iteration."""
_BATCH_BYTES, _REVISION_BYTES = 1024, 128
"""The least that a batch, and a revision read from the history, count towards that limit."""
_logger = logging.getLogger(__name__)

Answer = Callable[[bytes], None]
Query = Callable[[], Any]


class Backend(Protocol):
    """The member operations that the service calls. Responses are packed (see `wire.answer`)."""

    @property
    def hub(self) -> WatchHub: ...

    def check_running(self) -> None:
        """Raise Unavailable if the member has stopped, so that its state must not be served."""
        ...

    def write(self, request: Request, answer: Answer) -> None: ...

    def read(self, operation: Any, serializable: bool, ready: Callable[[Query], None]) -> None: ...

    def keep_alive(self, lease_id: int, answer: Answer) -> None: ...

    def time_to_live(self, lease_id: int, answer: Answer) -> None: ...

    def ping(self) -> Sequence[str]:
        """Return the members' client addresses.

        Raises NotLeader unless this member is the leader.
        """
        ...

    def move_leader(self, target_id: int, answer: Answer) -> None: ...

    def member_list(self, linearizable: bool, answer: Answer) -> None: ...

    def change_members(self, action: str, arguments: Sequence[Any], answer: Answer) -> None: ...

    def status(self) -> Any: ...

    def hash_kv(self, revision: int, answer: Answer) -> None: ...

    def export(self, with_log: bool) -> Iterator[Any]:
        """Return the current state in chunks: see `MemberClient.export`."""
        ...

    def describe_log(self) -> Sequence[Any]: ...


class Connection(FrameProtocol):
    """The connection of one client."""

    max_frame_bytes = MAX_REQUEST_BYTES

    def __init__(
        self, backend: Backend, connections: dict[Connection, None], allowed: Organizations
    ) -> None:
        super().__init__()
        self._backend, self._connections, self._allowed = backend, connections, allowed
        self._pending = 0
        self._paused = False
        self._watchers: dict[int, Watcher] = {}
        self._ready = OrderedDict[int, None]()
        self._pumping = False
        self._backpressure = Backpressure(lambda: self.writable)
        self._reads = SlicedReads(self._answer)
        self._exporting: Iterator[tuple[int, Any]] = iter(())
        self._methods: dict[str, Callable[..., None]] = {
            "write": self._write,
            "read": self._read,
            "slice": self._slice,
            "watch": self._watch,
            "cancel": self._cancel,
            "progress": self._progress,
            "keep_alive": self._keep_alive,
            "ttl": self._time_to_live,
            "ping": self._ping,
            "move_leader": self._move_leader,
            "member_list": self._member_list,
            "change_members": self._change_members,
            "status": self._status,
            "hash_kv": self._hash_kv,
            "export": self._export,
            "describe_log": self._describe_log,
        }

    def opened(self) -> None:
        self._connections[self] = None
        if self.transport is not None and not is_allowed(self.transport, self._allowed):
            _logger.warning("refused a client: its certificate does not allow access to the store")
            self.abort()

    def closed(self, error: Exception | None) -> None:
        self._connections.pop(self, None)
        for watcher in self._watchers.values():
            watcher.close()
        self._watchers = {}
        self._backpressure.forget()
        self._reads.close()
        self._exporting = iter(())

    def received(self, message: Any) -> None:
        try:
            request_id, method, *arguments = message
            handler = self._methods[method]
        except (TypeError, ValueError, KeyError) as error:
            raise InvalidRequest("malformed request") from error
        self._pending += 1
        try:
            handler(request_id, *arguments)
        except StoreError as error:
            self._answer(request_id, wire.failure(error))
        except (TypeError, ValueError, AttributeError, LookupError) as error:
            self._answer(request_id, wire.failure(InvalidRequest(f"malformed request: {error}")))
        self._throttle()

    # ---- methods

    def _write(
        self, request_id: int, client: int, sequence: int, acknowledged: int, operation: bytes
    ) -> None:
        _check_numbers(client, sequence, acknowledged)
        request = Request(client, sequence, acknowledged, operation)
        self._backend.write(request, self._answering(request_id))

    def _read(self, request_id: int, operation: Any, serializable: bool) -> None:
        def ready(query: Query) -> None:
            if self.transport is not None:
                self._backpressure.run(lambda: self._reads.run(request_id, query))

        _check_numbers(request_id)
        self._backend.read(operation, serializable, ready)

    def _slice(self, request_id: int, *position: int) -> None:
        read_id, number, offset = position
        _check_numbers(*position)
        self._backpressure.run(
            lambda: self._answer(request_id, self._reads.slice(read_id, number, offset))
        )

    def _keep_alive(self, request_id: int, lease_id: int) -> None:
        _check_numbers(lease_id)
        self._backend.keep_alive(lease_id, self._answering(request_id))

    def _time_to_live(self, request_id: int, lease_id: int) -> None:
        _check_numbers(lease_id)
        self._backend.time_to_live(lease_id, self._answering(request_id))

    def _ping(self, request_id: int, *features: str) -> None:
        self._reads.is_supported |= "slices" in features
        self._answer(request_id, wire.success(self._backend.ping()))

    def _member_list(self, request_id: int, linearizable: bool) -> None:
        self._backend.member_list(linearizable, self._answering(request_id))

    def _change_members(self, request_id: int, action: str, *arguments: Any) -> None:
        self._backend.change_members(action, arguments, self._answering(request_id))

    def _move_leader(self, request_id: int, target_id: int) -> None:
        _check_numbers(target_id)
        self._backend.move_leader(target_id, self._answering(request_id))

    def _status(self, request_id: int) -> None:
        self._answer(request_id, wire.success(self._backend.status()))

    def _hash_kv(self, request_id: int, revision: int) -> None:
        _check_numbers(revision)
        self._backend.hash_kv(revision, self._answering(request_id))

    def _describe_log(self, request_id: int) -> None:
        self._answer(request_id, wire.success(self._backend.describe_log()))

    def _export(self, request_id: int, position: int, with_log: bool = False) -> None:
        """Send the next chunk of an export, or None after the last chunk.

        Position 0 starts a new export. Any other position must be that of the next chunk.
        """
        self._backpressure.run(lambda: self._answer(request_id, self._piece(position, with_log)))

    def _piece(self, position: Any, with_log: bool) -> bytes:
        try:
            if position == 0:
                self._exporting = enumerate(self._backend.export(with_log))
        except StoreError as error:
            return wire.failure(error)
        expected, piece = next(self._exporting, (position, None))
        if expected != position:
            wrong = InvalidRequest(
                f"expected a request for export chunk {expected}, not {position}"
            )
            return wire.failure(wrong)
        return wire.success(piece)

    def _watch(
        self,
        request_id: int,
        key: bytes,
        range_end: bytes,
        start_revision: int,
        prev_kv: bool,
        filters: Sequence[EventType] = (),
    ) -> None:
        if len(self._watchers) >= MAX_WATCHES or request_id in self._watchers:
            raise InvalidRequest("too many watches, or the watch ID is in use")
        if not key or not isinstance(key, bytes) or not isinstance(range_end, bytes):
            raise InvalidRequest("a watch needs a key")
        _check_numbers(start_revision, prev_kv)
        if not isinstance(filters, list | tuple) or any(
            f not in ("put", "delete") for f in filters
        ):
            raise InvalidRequest("malformed request: a watch filter must be put or delete")
        self._backend.check_running()
        watcher = self._backend.hub.open(
            key, range_end, start_revision, prev_kv, lambda: self._has_news(request_id), filters
        )
        self._watchers[request_id] = watcher
        self._pending -= 1
        self._has_news(request_id)

    def _progress(self, request_id: int) -> None:
        self.report_progress()
        self._answer(request_id, wire.success(None))

    def _cancel(self, request_id: int, cancelled_id: int) -> None:
        self._forget(cancelled_id)
        self._reads.cancel(cancelled_id)
        self._answer(request_id, wire.success(None))

    # ---- watches

    def report_progress(self) -> None:
        """Send the current revision to every idle watch."""
        for watch_id, watcher in self._watchers.items():
            batch = watcher.progress() if self.writable else None
            if batch is not None:
                self._send_answer(watch_id, wire.success(batch))

    def end_watches(self, error: StoreError) -> None:
        """Fail all watches, so that their clients reconnect to another member."""
        for watch_id in list(self._watchers):
            self._end(watch_id, error)

    def resume_writing(self) -> None:
        super().resume_writing()
        self._backpressure.go_on()
        for watch_id in self._watchers:
            self._has_news(watch_id)
        self._throttle()

    def _has_news(self, watch_id: int) -> None:
        self._ready[watch_id] = None
        if not self._pumping:
            self._pumping = True
            asyncio.get_running_loop().call_soon(self._pump)

    def _pump(self) -> None:
        """Send pending watch events to the client in round-robin order, up to
        `MAX_PUMPED_BYTES`.

        A busy member applies many revisions in one event loop iteration, so a watch would fall
        further and further behind if it could send only one revision per iteration.
        """
        pumped_bytes = 0
        try:
            while self._ready and self.writable and pumped_bytes < MAX_PUMPED_BYTES:
                watch_id, _ = self._ready.popitem(last=False)
                pumped_bytes += self._send_batch(watch_id)
        finally:
            self._pumping = False
        if self._ready and self.writable:
            self._has_news(next(iter(self._ready)))

    def _send_batch(self, watch_id: int) -> int:
        """Send a watch's next batch of events, if there is one.

        Returns the cost in bytes, which includes a fixed amount for each revision that was
        examined.
        """
        watcher = self._watchers.get(watch_id)
        if watcher is None:
            return 0
        first = watcher.next_revision
        try:
            batch = watcher.take()
        except errors.Compacted as error:
            self._end(watch_id, error)
            return 0
        cost_bytes = (watcher.next_revision - first) * _REVISION_BYTES
        if batch is None:
            return cost_bytes
        packed = self._backend.hub.packed(batch)
        self._send_answer(watch_id, packed)
        self._has_news(watch_id)
        return cost_bytes + max(_BATCH_BYTES, len(packed))

    def _end(self, watch_id: int, error: StoreError) -> None:
        self._forget(watch_id)
        self._send_answer(watch_id, wire.failure(error))

    def _forget(self, watch_id: int) -> None:
        watcher = self._watchers.pop(watch_id, None)
        if watcher is not None:
            watcher.close()

    # ---- answers

    def _answering(self, request_id: int) -> Answer:
        return lambda packed: self._answer(request_id, packed)

    def _answer(self, request_id: int, packed: bytes) -> None:
        self._pending -= 1
        self._send_answer(request_id, packed)
        if self._paused:
            self._throttle()

    def _send_answer(self, request_id: int, packed: bytes) -> None:
        """Send a packed response, prepending the request ID without re-encoding the response."""
        self._backpressure.made(len(packed))
        self.send_packed(b"\x93" + wire.pack(request_id) + packed[1:])

    def pause_writing(self) -> None:
        super().pause_writing()
        self._throttle()

    def _throttle(self) -> None:
        """Pause reading while the client has too many pending requests or reads too slowly."""
        pause = self._pending > MAX_PENDING or not self.writable
        if self.transport is None or pause == self._paused or self.transport.is_closing():
            return
        self._paused = pause
        (self.transport.pause_reading if pause else self.transport.resume_reading)()


def _check_numbers(*values: Any) -> None:
    """Raise InvalidRequest unless all values are integers."""
    for value in values:
        if not isinstance(value, int):
            raise InvalidRequest("malformed request: a number is expected")
