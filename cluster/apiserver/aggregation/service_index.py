"""Indexes the APIServices by name and by the paths that they serve."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.apiserver.authz.cache_cursor import CacheCursor
from cluster.machinery.apiservices import ApiService, parse
from cluster.machinery.apiservices.order import Priority
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry


class ApiServiceIndex:
    """An index of the APIServices in the watch cache. `generation` changes with every update."""

    def __init__(self, cache: ResourceCache) -> None:
        self._by_key: dict[str, ApiService] = {}
        self._roots: dict[str, ApiService] = {}
        self._priorities: dict[tuple[str, str], Priority] = {}
        self._cursor = CacheCursor(cache, self._put, self._drop, self._by_key.clear)
        self._generation = 0

    @property
    def generation(self) -> int:
        self._catch_up()
        return self._generation

    @property
    def all(self) -> tuple[ApiService, ...]:
        self._catch_up()
        return tuple(self._by_key.values())

    @property
    def remote(self) -> tuple[ApiService, ...]:
        """The APIServices that are backed by an aggregated server."""
        self._catch_up()
        return tuple(self._roots.values())

    @property
    def priorities(self) -> Mapping[tuple[str, str], Priority]:
        """The priorities by group and version."""
        self._catch_up()
        return self._priorities

    def owner(self, path: str) -> ApiService | None:
        """Return the remote APIService for a path below `/apis/GROUP/VERSION`, or None."""
        self._catch_up()
        if not self._roots or not path.startswith("/apis/"):
            return None
        return self._roots.get("/".join(path.split("/", 4)[:4]))

    def _catch_up(self) -> None:
        if self._cursor.catch_up():
            self._generation += 1
            found = self._by_key.values()
            self._roots = {s.root: s for s in found if s.service is not None and s.group}
            self._priorities = {
                (s.group, s.version): Priority(s.group_priority, s.version_priority) for s in found
            }

    def _put(self, entry: Entry) -> None:
        self._by_key[entry.key] = parse(entry.decode())

    def _drop(self, key: str) -> None:
        self._by_key.pop(key, None)
