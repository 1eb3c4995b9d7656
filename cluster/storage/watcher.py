"""Watches on a cache. Each is a cursor into the shared window of changes, without a queue.

A slow watcher uses no extra memory; it only falls behind. If the window moves past its cursor, the
watch ends with 410 and the client lists again. Watchers with the same position and selection share
a batch, which is filtered and encoded once.

A write per event and watcher would cost ten times the CPU time. After each round of notifications,
the server therefore pauses for ten times the round's duration, but for at most 10 ms or one round,
whichever is longer. Batches have at most 64 changes and go to TLS in chunks of 32 KiB, because
OpenSSL's buffers stay as large as the largest write.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Protocol, TypeVar

from cluster.machinery import status
from cluster.storage.entry import Change, EventType
from cluster.storage.selection import Selection

Make = Callable[[str, bytes], bytes]
MAX_BATCH = 64
"""Changes processed at a time, so that one watcher does not delay the others."""
PIECE_BYTES = 1024 * 1024
T = TypeVar("T")


def pieces(
    items: Iterable[T], size_bytes: Callable[[T], int], piece_bytes: int = PIECE_BYTES
) -> Iterator[list[T]]:
    """Split items into consecutive lists, starting a new list when one reaches `piece_bytes`."""
    piece, total = list[T](), 0
    for item in items:
        piece.append(item)
        total += size_bytes(item)
        if total >= piece_bytes:
            yield piece
            piece, total = [], 0
    if piece:
        yield piece


class Batch:
    """An immutable, ordered batch of changes that match a selection. Watchers share batches."""

    __slots__ = ("_joined", "revision", "selected")

    def __init__(self, selected: Sequence[tuple[EventType, Change]], revision: int) -> None:
        """Create a batch. `revision` belongs to the last change examined, even if it did not
        match.
        """
        self.selected, self.revision = selected, revision
        self._joined: dict[Hashable, bytes] = {}

    @property
    def size_bytes(self) -> int:
        return sum(change.size_bytes for _, change in self.selected)

    def joined(self, form: Hashable, make: Make, *, lasting: bool = True) -> bytes:
        """Return the batch's watch events, encoded in the format `form` and concatenated.

        The result is built on first use and then cached. Only `lasting` events, which do not
        depend on the time, are also cached for later batches.
        """
        found = self._joined.get(form)
        if found is None:
            frames = [
                change.frame(form, type_, make) if lasting else make(type_, change.subject(type_))
                for type_, change in self.selected
            ]
            found = self._joined[form] = b"".join(frames)
        return found


Deliver = Callable[[Batch], None]


class ChangeWindow(Protocol):
    """The recent changes of a `ResourceCache`, numbered in sequence."""

    first_sequence: int
    end_sequence: int
    changed_revision: int

    def sequence_after(self, revision: int) -> int: ...
    def batch(self, start: int, end: int, selection: Selection) -> tuple[Batch, int]: ...
    def forget(self, watcher: Watcher) -> None: ...


class Watcher:
    """One watch on a cache.

    It calls `deliver` with the matching changes in order, and calls `ended` at most once, when the
    watch fails. Nothing is delivered while `ready()` returns False. Call `resume` when the client
    is ready again.
    """

    def __init__(
        self,
        cache: ChangeWindow,
        selection: Selection,
        revision: int,
        deliver: Deliver,
        ended: Callable[[status.ApiError | None], None],
        ready: Callable[[], bool],
    ) -> None:
        self.selection, self.revision = selection, revision
        self._cache, self._deliver, self._ended, self._ready = cache, deliver, ended, ready
        self.sequence = cache.sequence_after(revision)
        self._future = revision if revision > cache.changed_revision else 0

    @property
    def caught_up(self) -> bool:
        """Whether the watcher has processed every change in the cache."""
        return self.sequence >= self._cache.end_sequence

    def resume(self) -> None:
        """Deliver the pending changes for as long as the client is ready to receive them."""
        if self.sequence < self._cache.first_sequence:
            self.end(status.gone(f"too old resource version: {self.revision}"))
            return
        while not self.caught_up and self._ready():
            end = min(self._cache.end_sequence, self.sequence + MAX_BATCH)
            self._take(*self._cache.batch(self.sequence, end, self.selection))

    def _take(self, batch: Batch, end: int) -> None:
        if self._future:
            batch = _later(batch, self._future)
            self._future = self._future if batch.revision < self._future else 0
        self.sequence = end
        self.revision = max(self.revision, batch.revision)
        if batch.selected:
            self._deliver(batch)

    def end(self, error: status.ApiError | None) -> None:
        """Close the watch and send the error, if any, to the client."""
        self.close()
        self._ended(error)

    def close(self) -> None:
        """Remove the watch from the cache. No more callbacks are made."""
        self._cache.forget(self)


def _later(batch: Batch, revision: int) -> Batch:
    selected = [each for each in batch.selected if each[1].revision > revision]
    return Batch(selected, batch.revision)
