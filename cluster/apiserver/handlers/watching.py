"""Watch requests: streams events from a revision. Each event is framed once for all watchers."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Hashable, Sequence

from actors.tasks import alongside
from cluster.apiserver.context import Call
from cluster.apiserver.handlers import parameters, watch_sockets
from cluster.apiserver.negotiation import JSON, PROTOBUF, YAML
from cluster.apiserver.response_encoder import TABLE, ResponseEncoder
from cluster.client.timeouts import timeout
from cluster.http.messages import Stream
from cluster.machinery import status
from cluster.machinery.status import ApiError
from cluster.storage import offload
from cluster.storage.entry import Entry
from cluster.storage.listing import NOT_OLDER, matching
from cluster.storage.selection import Selection
from cluster.storage.watcher import Batch, Watcher, pieces
from cluster.streaming import websocket

TIMEOUT_S = (1800.0, 3600.0)
"""Range of the random timeout without timeoutSeconds. It spreads out reconnects."""
BOOKMARK_S = 60.0
BOOKMARK_BEFORE_END_S = 2.0
DRAINED_WITHIN_S = 1.5
STUCK_S = 5.0
INLINE_BYTES = 32 * 1024
"""Events of this total size are converted to tables or protobuf on the event loop."""


async def watch(call: Call) -> None:
    """Stream events until the client disconnects, the watch times out or it falls behind."""
    plan = await _plan(call)
    watches, metrics = call.context.watches, call.context.metrics
    watches.add(plan)
    metrics.watchers = len(watches)
    try:
        if websocket.wanted(call.request.headers):
            binary = plan.encoder.wanted.encoding == PROTOBUF
            await watch_sockets.serve(call.request, plan.run, binary)
        else:
            await plan.run(call.request.open_stream(200, _headers(plan.encoder)))
    except ConnectionError:
        return
    finally:
        watches.remove(plan)
        metrics.watchers = len(watches)


def _headers(encoder: ResponseEncoder) -> dict[str, str]:
    content_type = f"{PROTOBUF};stream=watch" if encoder.wanted.encoding == PROTOBUF else JSON
    return {"Content-Type": content_type, "Cache-Control": "no-cache, private"}


async def _plan(call: Call) -> Session:
    """Validate a watch's options and wait for its starting revision.

    This must happen before the response starts, while an error status can still be sent.
    """
    request = call.request
    encoder = call.encoder()
    if encoder.wanted.encoding == YAML:
        raise status.not_acceptable([f"{name};stream=watch" for name in (JSON, PROTOBUF)])
    version = request.parameter("resourceVersion")
    parameters.check_version(version)
    parameters.warn_about_numbers(call)
    initial = _initial_events(call)
    selection = await offload.compute(parameters.selection, call)
    costly = selection if selection.is_costly or call.registry.form.uses_webhook else None
    if costly is not None:
        selection = Selection(selection.prefix)
    if initial or (initial is None and version in ("", "0")):
        await _reach(call, version)
        entries = list(call.registry.cache.select(selection))
        revision = call.served.progress.revision
    else:
        entries, revision = [], int(version or call.served.progress.revision)
    session = Session(call, encoder, entries, revision, bool(initial), costly)
    try:
        session.watcher = call.registry.cache.watch(
            selection, revision, session.deliver, session.end, session.ready
        )
    except ApiError as error:
        session.end(error)
    return session


def _initial_events(call: Call) -> bool | None:
    """Return sendInitialEvents, or None if unset. Responds with 422 where it is not allowed."""
    request = call.request
    name, match = parameters.INITIAL_EVENTS, request.parameter("resourceVersionMatch")
    if not request.parameter(name):
        if match:
            text = (
                "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"
            )
            parameters.refuse("resourceVersionMatch", text)
        return None
    if match != NOT_OLDER:
        text = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"
        parameters.refuse("resourceVersionMatch", text)
    return request.flag(name)


async def _reach(call: Call, version: str) -> None:
    feed = call.served.progress
    if version == "":
        await feed.fresh()
    elif version != "0" or feed.revision == 0:
        await feed.reach(int(version))


class Session:
    """One open watch, which sends the initial objects and then the events from the cache."""

    def __init__(
        self,
        call: Call,
        encoder: ResponseEncoder,
        entries: Sequence[Entry],
        revision: int,
        marked: bool,
        costly: Selection | None = None,
    ) -> None:
        """Create a session. `costly` is a selection that cannot be matched synchronously."""
        self._costly = costly
        self.encoder, self.call = encoder, call
        self._entries = entries
        self._holds = 0
        self._large: asyncio.Queue[Batch] = asyncio.Queue(1)
        """A batch that waits for a worker thread. Delivery is on hold until it has been sent."""
        self._revision, self._marked = revision, marked
        self._bookmarks = call.request.flag("allowWatchBookmarks")
        self._error: ApiError | None = None
        self._encoding = False
        self._form: Hashable = None
        """The frame format of all events after the first. None until the first was sent."""
        self._ended = asyncio.Event()
        self._stream: Stream | None = None
        self.watcher: Watcher | None = None

    # -- called by the cache -----------------------------------------------------------------

    def ready(self) -> bool:
        return (
            self._stream is not None
            and self._stream.writable
            and not (self._holds or self._encoding)
        )

    def deliver(self, batch: Batch) -> None:
        assert self._stream is not None
        if self._costly or (self.encoder.transcodes and batch.size_bytes > INLINE_BYTES):
            self._encoding = True
            self._large.put_nowait(batch)
        else:
            self._stream.write_chunks(self._frames(batch))

    def _frames(self, batch: Batch) -> bytes:
        encoder = self.encoder
        if has_ages := encoder.wanted.shape == TABLE:
            encoder.now_s = self.call.context.seams.clock.wall()
        if self._form is not None:
            return batch.joined(self._form, encoder.frame, lasting=not has_ages)
        # Only the first event of a table has its columns.
        first = Batch(batch.selected[:1], 0).joined(
            encoder.form, encoder.frame, lasting=not has_ages
        )
        encoder.sent()
        self._form = encoder.form
        return first + self._frames(Batch(batch.selected[1:], batch.revision))

    async def _send_large(self) -> None:
        assert self._stream is not None
        while True:
            batch = await self._large.get()
            if self._costly is not None:
                try:
                    batch = await self.call.registry.converter.select(self._costly, batch)
                except ApiError as error:
                    self.end(error)
                    return
            if batch.selected:
                large = self.encoder.transcodes and batch.size_bytes > INLINE_BYTES
                self._stream.write_chunks(await offload.compute_if(large, self._frames, batch))
            self._encoding = False
            self._resume()

    def end(self, error: ApiError | None) -> None:
        self._error = error
        self._ended.set()

    # -- called by faults --------------------------------------------------------------------

    def cut(self) -> None:
        """Close the watch now. The API allows a server to close a watch at any time."""
        self._ended.set()

    def hold(self) -> None:
        """Withhold events until a matching call of `release`."""
        self._holds += 1

    def release(self) -> None:
        self._holds -= 1
        self._resume()

    @property
    def behind(self) -> bool:
        """Whether there are events that the client has not been sent yet."""
        return self.watcher is not None and not self.watcher.caught_up

    # -- the life of the stream --------------------------------------------------------------

    async def run(self, stream: Stream) -> None:
        try:
            await self._send_initial(stream)
            self._stream = stream
            stream.on_writable(self._resume)
            self._resume()
            await self._last()
        except ApiError as error:  # An initial object could not be converted.
            self.end(error)
        finally:
            if self.watcher is not None:
                self.watcher.close()
                self.watcher = None  # a reference cycle would keep the connection
        if self._error is not None:
            await self._say_why(stream, self._error)

    def _resume(self) -> None:
        if self.watcher is not None and not self._ended.is_set():
            self.watcher.resume()

    async def _send_initial(self, stream: Stream) -> None:
        if self._costly is not None:
            converted = await self.call.registry.converter.candidates(self._costly, self._entries)
            self._entries = await matching(self._costly, converted.values())
        for entries in pieces(self._entries, lambda entry: len(entry.data)):
            large = self.encoder.transcodes and sum(len(e.data) for e in entries) > INLINE_BYTES
            stream.write_chunks(await offload.compute_if(large, self._initial_frames, entries))
            await stream.drain()
            if not large and len(entries) < len(self._entries):
                await asyncio.sleep(0)  # `drain` does not yield while the client keeps up.
        self._entries = ()
        if self._marked and self._bookmarks:
            stream.write_chunks(self.encoder.bookmark(self._revision, initial_end=True))

    def _initial_frames(self, entries: Sequence[Entry]) -> bytes:
        frames = []
        for entry in entries:
            frames.append(self.encoder.frame("ADDED", entry.data))
            self.encoder.sent()
        return b"".join(frames)

    async def _last(self) -> None:
        """Wait until the watch ends, and send bookmarks in the meantime."""
        assert self._stream is not None
        clock = self.call.context.seams.clock
        end_s = clock.now() + self._timeout_s()
        async with alongside(self._ended.wait(), self._drained(), self._send_large()) as ends:
            waited = [*ends, self._stream.closed]
            while (left_s := end_s - clock.now()) > 0:
                with contextlib.suppress(TimeoutError):
                    async with timeout(clock, self._next_mark_s(left_s)):
                        await asyncio.wait(waited, return_when=asyncio.FIRST_COMPLETED)
                    return
                if clock.now() < end_s:
                    self._mark()

    async def _drained(self) -> None:
        """During shutdown, wait for a random time so that clients do not all reconnect at once."""
        context = self.call.context
        await context.draining.wait()
        await context.seams.clock.sleep(context.seams.randomness.uniform(0, DRAINED_WITHIN_S))

    def _timeout_s(self) -> float:
        asked_s = parameters.timeout_s(self.call)
        return asked_s or self.call.context.seams.randomness.uniform(*TIMEOUT_S)

    def _next_mark_s(self, left_s: float) -> float:
        """Return the time to the next bookmark: every minute, and shortly before the timeout."""
        if left_s <= BOOKMARK_BEFORE_END_S:
            return left_s
        return min(BOOKMARK_S, left_s - BOOKMARK_BEFORE_END_S)

    def _mark(self) -> None:
        """Send a bookmark, but only if the client has received every event up to its revision."""
        assert self._stream is not None
        watcher = self.watcher
        if self._bookmarks and watcher is not None:
            watcher.resume()
        if self._bookmarks and watcher is not None and watcher.caught_up and not self._encoding:
            revision = max(self.call.served.progress.revision, self._revision)
            self._stream.write_chunks(self.encoder.bookmark(revision))

    async def _say_why(self, stream: Stream, error: status.ApiError) -> None:
        """Send the final error event. Disconnect a client that does not read it in time."""
        stream.write_chunks(self.encoder.error(error))
        try:
            async with timeout(self.call.context.seams.clock, STUCK_S):
                await stream.drain()
        except (TimeoutError, ConnectionError):
            stream.abort()
