"""Reads webhook configurations and policies from a watch cache, and parses each revision once."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from cluster.apiserver.authz.cache_cursor import CacheCursor
from cluster.machinery.meta import Object
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry

T = TypeVar("T")


class PreparedObjects(Generic[T]):
    """The objects of a watch cache, each converted by `prepare` and sorted by name.

    All API servers watch the same store, so they see the same objects once their caches have caught
    up.
    """

    def __init__(self, cache: ResourceCache, prepare: Callable[[Object], T]) -> None:
        self._prepare = prepare
        self._found: dict[str, T] = {}
        self._sorted: tuple[T, ...] = ()
        self._cursor = CacheCursor(cache, self._put, self._drop, self._found.clear)

    def _put(self, entry: Entry) -> None:
        self._found[entry.key] = self._prepare(entry.decode())

    def _drop(self, key: str) -> None:
        self._found.pop(key, None)

    @property
    def all(self) -> Sequence[T]:
        """Return the current objects. This is cheap while nothing has changed."""
        if self._cursor.catch_up():
            self._sorted = tuple(self._found[key] for key in sorted(self._found))
        return self._sorted
