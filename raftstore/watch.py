"""Watches deliver every revision once and in order, from any retained revision.

A watcher is *synced* once it has been offered all events up to the current revision, and new events
are then queued for it. A watcher that starts in the past, or whose queue is full, is *unsynced*: it
reads the history in slices until it has caught up. A slow watcher therefore uses bounded memory and
misses no events. If the revisions that it needs are compacted, it gets an error.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Sequence

from raftstore import wire
from raftstore.errors import Compacted
from raftstore.mvcc.key_index import in_range
from raftstore.mvcc.store import MvccStore
from raftstore.types import Event, EventType, KeyValue, WatchBatch

MAX_QUEUED_EVENTS = 4096
MAX_QUEUED_BYTES = 16 << 20
"""A queue shares its values with the store, but keeps them in memory after a compaction."""
CATCH_UP_REVISIONS = 512
"""The revisions that one `take` examines, so that a long catch-up does not delay other work."""


class Watcher:
    """One subscription. Call `take` until it returns None, and then wait for `notify`."""

    def __init__(
        self,
        hub: WatchHub,
        key: bytes,
        range_end: bytes,
        next_revision: int,
        prev_kv: bool,
        notify: Callable[[], None],
        filters: Collection[EventType],
    ) -> None:
        self.key, self.range_end = key, range_end
        self._filters = filters
        self._hub, self._prev_kv, self._notify = hub, prev_kv, notify
        self.next_revision = next_revision
        self._queue: deque[tuple[WatchBatch, int]] = deque()
        self._queued_events = self._queued_bytes = 0
        self._synced = False
        self._announced = False

    def take(self) -> WatchBatch | None:
        """Return the next batch, or None if the caller must wait for `notify`. Raises Compacted."""
        if not self._queue and not self._synced:
            batch = self._catch_up()
            if batch is not None:
                return batch
            if not self._synced:
                self._notify()
                return None
        if self._queue:
            batch, size_bytes = self._queue.popleft()
            self._queued_events -= len(batch.events)
            self._queued_bytes -= size_bytes
            return batch
        return self.progress() if not self._announced else None

    def progress(self) -> WatchBatch | None:
        """Return an empty batch with the current revision, or None while events are pending."""
        if self._queue or not self._synced or self.next_revision > self._hub.revision + 1:
            return None
        self._announced = True
        return WatchBatch(self._hub.revision, ())

    def close(self) -> None:
        self._hub.forget(self)

    def offer(self, revision: int, events: Sequence[Event], size_bytes: int) -> None:
        """Queue one revision's matching events for delivery to this watcher.

        If the queue is full, the watcher catches up from the store's history instead.
        """
        if not self._synced or revision < self.next_revision:
            return
        if self._queued_events >= MAX_QUEUED_EVENTS or self._queued_bytes >= MAX_QUEUED_BYTES:
            self._synced = False
            self.next_revision = revision
            return
        self._queue.append((self._batch(revision, events), size_bytes))
        self._queued_bytes += size_bytes
        self._queued_events += len(events)
        self.next_revision = revision + 1
        self._notify()

    def reset(self) -> None:
        """Make the watcher catch up from the history, because a snapshot has replaced the store's
        state.
        """
        if self._synced:
            self._synced = False
        self._notify()

    def _batch(self, revision: int, events: Sequence[Event]) -> WatchBatch:
        self._announced = True
        return self._hub.batch(revision, events, self._prev_kv)

    def _catch_up(self) -> WatchBatch | None:
        store = self._hub.store
        if self.next_revision < store.compacted_revision:
            raise Compacted(store.compacted_revision)
        last = min(store.revision, self.next_revision + CATCH_UP_REVISIONS - 1)
        for revision in range(self.next_revision, last + 1):
            self.next_revision = revision + 1
            events = [e for e in store.events(revision, self._covers) if self.wants(e)]
            if events:
                return self._batch(revision, events)
        self._synced = self.next_revision > store.revision
        return None

    def _covers(self, record: KeyValue) -> bool:
        """Return whether a record's key is in the watched range, without decompressing its
        value.
        """
        return in_range(record.key, self.key, self.range_end)

    def wants(self, event: Event) -> bool:
        return event.type not in self._filters and in_range(event.kv.key, self.key, self.range_end)


class WatchHub:
    """Offers each revision to the matching watchers. Single-key watchers are indexed by key."""

    def __init__(self, store: Callable[[], MvccStore]) -> None:
        self._store = store
        self._ranges: dict[Watcher, None] = {}
        self._single: dict[bytes, dict[Watcher, None]] = {}
        self._made: dict[bool, tuple[Sequence[Event], WatchBatch]] = {}
        self._packed: tuple[WatchBatch | None, bytes] = (None, b"")

    @property
    def store(self) -> MvccStore:
        return self._store()

    @property
    def revision(self) -> int:
        return self.store.revision

    @property
    def watchers(self) -> int:
        return len(self._ranges) + sum(map(len, self._single.values()))

    def open(
        self,
        key: bytes,
        range_end: bytes,
        start_revision: int,
        prev_kv: bool,
        notify: Callable[[], None],
        filters: Collection[EventType] = (),
    ) -> Watcher:
        """Create a watcher from `start_revision` (0 means the next one). Raises Compacted."""
        start = start_revision or self.revision + 1
        if start < self.store.compacted_revision:
            raise Compacted(self.store.compacted_revision)
        watcher = Watcher(self, key, range_end, start, prev_kv, notify, filters)
        (self._ranges if range_end else self._single.setdefault(key, {}))[watcher] = None
        return watcher

    def forget(self, watcher: Watcher) -> None:
        self._ranges.pop(watcher, None)
        same_key = self._single.get(watcher.key, {})
        same_key.pop(watcher, None)
        if not same_key:
            self._single.pop(watcher.key, None)

    def publish(self, revision: int, events: Sequence[Event]) -> None:
        size_bytes = 0
        for watcher in self._ranges:
            wanted = [event for event in events if watcher.wants(event)]
            if wanted:
                size_bytes = size_bytes or sum(map(_size_bytes, events))
                watcher.offer(
                    revision, events if len(wanted) == len(events) else wanted, size_bytes
                )
        if self._single:
            self._publish_single(revision, events)

    def _publish_single(self, revision: int, events: Sequence[Event]) -> None:
        for event in events:
            alone = (event,)
            for watcher in self._single.get(event.kv.key, ()):
                if watcher.wants(event):
                    watcher.offer(revision, alone, _size_bytes(event))

    def batch(self, revision: int, events: Sequence[Event], prev_kv: bool) -> WatchBatch:
        """Return the WatchBatch for a revision's events.

        Watchers of the same events get the same object, so that it is encoded only once.
        """
        made_of, batch = self._made.get(prev_kv, (None, None))
        if batch is None or made_of is not events:
            told = events if prev_kv else [event._replace(prev_kv=None) for event in events]
            batch = WatchBatch(revision, told)
            self._made[prev_kv] = events, batch
        return batch

    def packed(self, batch: WatchBatch) -> bytes:
        """Return a batch as a packed response: see `wire.success`."""
        if batch is not self._packed[0]:
            self._packed = batch, wire.success(batch)
        return self._packed[1]

    def reset(self) -> None:
        """Notify all watchers that the store was replaced."""
        for watcher in [*self._ranges, *(w for same in self._single.values() for w in same)]:
            watcher.reset()


def _size_bytes(event: Event) -> int:
    return len(event.kv.value) + (len(event.prev_kv.value) if event.prev_kv else 0)
