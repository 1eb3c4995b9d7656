"""etcd's Watch service, which multiplexes many watches over one stream.

All watches of a stream share one bounded queue, so a client that does not read delays only its own
watches. A progress request gets its response once every watch of the stream has sent all events up
to the revision at the time of the request.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Coroutine, Mapping
from contextlib import aclosing, suppress
from typing import Any

from actors.tasks import Tasks, end, wait_for
from raftstore.errors import AuthError, Compacted, InvalidRequest, StoreError
from raftstore.gateway import convert
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.calls import MAX_REQUEST_BYTES, Calls
from raftstore.gateway.core import Asker, Core
from raftstore.gateway.status import status_of
from raftstore.grpc_server.status import CallFailed
from raftstore.types import ALL_FROM, EventType, Range, WatchBatch

MAX_QUEUED_BYTES = 256 << 10
MAX_WATCHES = 100_000
PROGRESS_RETRY_S = 0.5
NO_WATCH = -1
FILTERS: dict[int, EventType] = {0: "put", 1: "delete"}


class Watches:
    name = "etcdserverpb.Watch"

    def __init__(self, core: Core, calls: Calls) -> None:
        self._core, self._calls = core, calls

    def methods(self) -> Mapping[str, Any]:
        return {"Watch": self._calls.stream(pb.WatchRequest, self.watch)}

    async def watch(self, requests: AsyncIterator[Any], asker: Asker) -> AsyncIterator[Any]:
        stream = _Stream(self._core, asker)
        stream.spawn(stream.read(requests))
        try:
            while True:
                yield await stream.responses.get()
        finally:
            await stream.tasks.stop()


class _Responses:
    """A response queue with a limit on its size in bytes.

    If the stream has failed, `get` raises the error once the queue is empty.
    """

    def __init__(self) -> None:
        self._queue: deque[tuple[Any, int]] = deque()
        self._size_bytes = 0
        self._failure: BaseException | None = None
        self._has_news, self._has_room = asyncio.Event(), asyncio.Event()

    async def put(self, response: Any) -> None:
        while self._size_bytes >= MAX_QUEUED_BYTES:
            self._has_room.clear()
            await self._has_room.wait()
        size_bytes = response.ByteSize() + 500  # The constant covers the Python objects.
        self._queue.append((response, size_bytes))
        self._size_bytes += size_bytes
        self._has_news.set()

    def fail(self, error: BaseException) -> None:
        self._failure = self._failure or error
        self._has_news.set()

    async def get(self) -> Any:
        while not self._queue:
            if self._failure is not None:
                raise self._failure
            self._has_news.clear()
            await self._has_news.wait()
        response, size_bytes = self._queue.popleft()
        self._size_bytes -= size_bytes
        self._has_room.set()
        return response


class _Stream:
    """The watches of one client's stream."""

    def __init__(self, core: Core, asker: Asker) -> None:
        self._core, self._asker = core, asker
        self.responses = _Responses()
        self._watches: dict[int, _Watch] = {}
        self.tasks = Tasks()
        self._next_id = 0
        self._told = asyncio.Event()
        self._revision = 0
        self.turn = asyncio.Lock()
        """Held while events or progress are sent, so that revisions never decrease."""
        self._progress_requests = 0

    async def read(self, requests: AsyncIterator[Any]) -> None:
        """Handle the client's requests.

        Watches continue after the client has half-closed the stream.
        """
        async for request in requests:
            kind = request.WhichOneof("request_union")
            if kind == "create_request":
                await self._create(request.create_request)
            elif kind == "cancel_request":
                await self._cancel(request.cancel_request.watch_id)
            elif kind == "progress_request":
                self._progress_requests += 1
                if self._progress_requests == 1:
                    self.spawn(self._serve_progress_requests())
                await asyncio.sleep(0)  # A flood of requests must not block other clients.

    # ---- requests

    async def _create(self, request: Any) -> None:
        """Create a watch. It is registered before the client receives the confirmation."""
        key, end = request.key or b"\0", request.range_end
        try:
            if request.start_revision < 0:
                raise InvalidRequest(status_of(Compacted(0))[1])
            if end and end != ALL_FROM and key >= end:
                raise InvalidRequest("mvcc: watcher range is empty")
            watch_id = self._new_id(request.watch_id)
            found = await self._core.execute(self._asker, Range(key, end, count_only=True), True)
        except AuthError as error:
            await self._refuse(request.watch_id, error)
        except InvalidRequest as error:
            await self._refuse(NO_WATCH, error)
        else:
            self._watches[watch_id] = watch = _Watch(self, watch_id, request, key, end)
            watch.created_revision = found.revision
            watch.task = self.spawn(watch.run(self._core))
            await watch.created.wait()

    def _new_id(self, wanted: int) -> int:
        """Return the requested watch ID, or the next free ID if `wanted` is 0.

        Raises InvalidRequest.
        """
        if wanted in self._watches and wanted:
            raise InvalidRequest("mvcc: duplicate watch ID provided on the WatchStream")
        if len(self._watches) >= MAX_WATCHES:
            raise InvalidRequest("too many watches on one stream")
        while not wanted and self._next_id in self._watches:
            self._next_id += 1
        watch_id = wanted or self._next_id
        self._next_id += not wanted
        return watch_id

    async def _refuse(self, watch_id: int, error: StoreError) -> None:
        code, text = status_of(error)
        name = "".join(word.capitalize() for word in code.name.split("_"))
        reason = f"rpc error: code = {name} desc = {text}"
        if watch_id == NO_WATCH:
            reason = str(error)
        await self.send(watch_id, created=True, canceled=True, cancel_reason=reason)

    async def _cancel(self, watch_id: int) -> None:
        watch = self._watches.pop(watch_id, None)
        if watch is not None:
            await end(watch.task)
            await self.send(watch_id, canceled=True)

    async def _serve_progress_requests(self) -> None:
        """Respond to all pending progress requests, using a single read of the store's revision."""
        while count := self._progress_requests:
            now = (await self._core.store.range(b"\0", count_only=True)).revision
            while not await self._report_progress(now, count):
                await self._core.store.request_progress()
                await self._core.local.request_progress()
                with suppress(TimeoutError):
                    await wait_for(self._until_reached(now), PROGRESS_RETRY_S)
            self._progress_requests -= count

    def _reached(self, default: int) -> int:
        return min((watch.revision for watch in self._watches.values()), default=default)

    async def _until_reached(self, revision: int) -> None:
        while self._reached(revision) < revision:
            self._told.clear()
            await self._told.wait()

    async def _report_progress(self, now: int, count: int) -> bool:
        """Send `count` progress responses if every watch has sent all events up to revision
        `now`.
        """
        async with self.turn:
            reached = self._reached(now)
            if reached >= now:
                for _ in range(count):
                    await self.send(NO_WATCH, revision=max(now, min(reached, self._revision)))
                    await asyncio.sleep(0)
            return reached >= now

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self.tasks.run("etcd watch", work, expected=(StoreError, CallFailed))
        task.add_done_callback(self._check)
        return task

    def _check(self, task: asyncio.Task[None]) -> None:
        """Fail the stream if `task` raised an exception, so that the client receives the error."""
        if not task.cancelled() and (error := task.exception()) is not None:
            self.responses.fail(error)

    # ---- responses

    async def send(self, watch_id: int, *, revision: int = 0, **fields: Any) -> None:
        header = self._core.header(revision)
        await self.responses.put(pb.WatchResponse(header=header, watch_id=watch_id, **fields))

    async def send_compacted(self, watch_id: int, compact_revision: int) -> None:
        header = self._core.header_without_revision()
        response = pb.WatchResponse(
            header=header, watch_id=watch_id, canceled=True, compact_revision=compact_revision
        )
        await self.responses.put(response)

    def told(self, revision: int) -> None:
        self._revision = max(self._revision, revision)
        self._told.set()

    def ended(self, watch_id: int) -> None:
        self._watches.pop(watch_id, None)
        self._told.set()


class _Watch:
    """Forwards the events of one watch to the client.

    All events up to `revision` have been sent.
    """

    task: asyncio.Task[None]
    created_revision: int
    """As in etcd, events from the history have the store's revision in their header."""

    def __init__(self, stream: _Stream, watch_id: int, request: Any, key: bytes, end: bytes):
        self._stream, self._id, self._request = stream, watch_id, request
        self._key, self._end = key, end
        self.created = asyncio.Event()
        self.revision = max(0, request.start_revision - 1)
        self._heard = False

    async def run(self, core: Core) -> None:
        request = self._request
        filters = [FILTERS[number] for number in request.filters if number in FILTERS]
        batches = core.store.watch(
            self._key,
            self._end,
            start_revision=request.start_revision,
            prev_kv=request.prev_kv,
            filters=filters,
            fallback=core.local,
        )
        core.watches += 1
        try:
            if request.start_revision > 0:
                await self._tell_created(0)
            async with aclosing(batches):
                async for batch in batches:
                    async with self._stream.turn:
                        await self._tell(batch)
        except Compacted as error:
            await self._tell_created(0)
            await self._stream.send_compacted(self._id, error.compact_revision)
        except InvalidRequest as error:  # The member has too many watches.
            await self._tell_created(0)
            await self._stream.send(self._id, canceled=True, cancel_reason=str(error))
        finally:
            core.watches -= 1
            self.created.set()
            self._stream.ended(self._id)
            del self.task  # The traceback of a cancelled task refers to this watch.

    async def _tell(self, batch: WatchBatch) -> None:
        # A write may precede the first batch. Clients expect events after the confirmed revision.
        first = batch.events[0].kv.mod_revision - 1 if batch.events else batch.revision
        await self._tell_created(first)
        if batch.events:
            await self._tell_events(batch)
        elif self._request.progress_notify and self._heard:
            await self._stream.send(self._id, revision=batch.revision)
        self._heard = True
        self.revision = max(self.revision, batch.revision)
        self._stream.told(batch.revision)

    async def _tell_created(self, revision: int) -> None:
        if not self.created.is_set():
            await self._stream.send(self._id, revision=revision, created=True)
            self.created.set()

    async def _tell_events(self, batch: WatchBatch) -> None:
        """Send a batch in one response, or in fragments if the client accepts them."""
        events = [convert.event(event) for event in batch.events]
        fragments = [*_fragments(events)] if self._request.fragment else [events]
        for number, fragment in enumerate(fragments):
            await self._stream.send(
                self._id,
                revision=max(batch.revision, self.created_revision),
                events=fragment,
                fragment=number < len(fragments) - 1,
            )


def _fragments(events: list[Any]) -> list[list[Any]]:
    fragments: list[list[Any]] = [[]]
    size_bytes = 0
    for event in events:
        size_bytes += event.ByteSize()
        if fragments[-1] and size_bytes > MAX_REQUEST_BYTES:
            fragments.append([])
            size_bytes = event.ByteSize()
        fragments[-1].append(event)
    return fragments
