"""A cursor into a watch cache, which delivers the changes since its last use."""

from __future__ import annotations

from collections.abc import Callable

from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry


class CacheCursor:
    """Calls `put` for each new or changed entry, and `drop` for each deleted key."""

    def __init__(
        self,
        cache: ResourceCache,
        put: Callable[[Entry], None],
        drop: Callable[[str], None],
        clear: Callable[[], None],
    ) -> None:
        self._cache, self._put, self._drop, self._clear = cache, put, drop, clear
        self._generation, self._sequence = -1, 0

    def catch_up(self) -> bool:
        """Deliver pending changes, and return whether there were any."""
        cache = self._cache
        if cache.generation != self._generation or self._sequence < cache.first_sequence:
            return self._start_afresh()
        if self._sequence == cache.end_sequence:
            return False
        pending = cache.end_sequence - self._sequence
        for change in cache.changes_from(self._sequence, pending):
            if change.entry is None:
                self._drop(change.key)
            else:
                self._put(change.entry)
        self._sequence = cache.end_sequence
        return True

    def _start_afresh(self) -> bool:
        self._clear()
        for entry in self._cache.entries(""):
            self._put(entry)
        self._generation, self._sequence = self._cache.generation, self._cache.end_sequence
        return True

    def on_change(self, listener: Callable[[], None]) -> None:
        self._cache.on_change(listener)


class CacheCursors:
    """Several cursors that are checked before each request, cheaply if nothing has changed."""

    def __init__(self, *cursors: CacheCursor) -> None:
        self._cursors, self._touched = cursors, True
        for cursor in cursors:
            cursor.on_change(self._touch)

    def _touch(self) -> None:
        self._touched = True

    def catch_up(self) -> bool:
        """Deliver pending changes, and return whether there were any."""
        if not self._touched:
            return False
        changed = any([cursor.catch_up() for cursor in self._cursors])
        self._touched = False  # Cleared last, so that a failed read is retried.
        return changed
