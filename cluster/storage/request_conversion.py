"""Converts cached objects for one request, if their conversion needs a webhook.

A webhook can fail or change at any time, so its results are never cached. The watch cache holds
such objects in the version in which they are stored.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Sequence

from actors.tasks import alongside
from cluster.machinery.status import ApiError
from cluster.storage import encoding, offload
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Change, Entry
from cluster.storage.selection import Selection
from cluster.storage.stored_form import StoredForm
from cluster.storage.watcher import Batch, pieces

BATCH_BYTES, CONCURRENT_BATCHES = 112 * 1024, 3
"""A small batch stays in the CPU's caches, and this server works while the webhook has another."""


class RequestConverter:
    """Converts the entries of one cache to its API version. Each method can raise ApiError."""

    def __init__(self, cache: ResourceCache, form: StoredForm) -> None:
        self._cache, self._form = cache, form
        self._version = cache.resource.api_version.encode()
        self._in_flight: dict[tuple[Batch, Selection], tuple[asyncio.Event, list[Batch]]] = {}

    def is_foreign(self, entry: Entry) -> bool:
        """Return whether an entry is in another version than the cache serves."""
        return self._form.uses_webhook and encoding.api_version(entry.data) != self._version

    async def entry(self, entry: Entry) -> Entry:
        return (await self._convert([entry]))[entry]

    async def candidates(
        self, selection: Selection, entries: Iterable[Entry]
    ) -> dict[Entry, Entry]:
        """Convert the entries that may match a selection, and return them by their originals.

        A webhook can change labels and selectable fields, so the caller matches the results. If the
        conversion fails, only the entries whose stored labels match are converted.
        """
        named = [
            *(entries if selection.fields is None else filter(selection.matches_name, entries))
        ]
        try:
            return await self._convert(named)
        except ApiError:
            labelled = [*filter(Selection("", selection.labels).matches, named)]
            if len(labelled) == len(named):
                raise
        return await self._convert(labelled)

    async def select(self, selection: Selection, batch: Batch) -> Batch:
        """Convert and filter a watch's batch. Watchers that need it at once share the work."""
        if selection.is_costly:  # Even its hash is expensive.
            return await self._select(selection, batch)
        if shared := self._in_flight.get((batch, selection)):
            finished, results = shared
            await finished.wait()
            return results[0] if results else await self._select(selection, batch)
        finished, results = self._in_flight[batch, selection] = asyncio.Event(), list[Batch]()
        try:
            results.append(await self._select(selection, batch))
        finally:
            del self._in_flight[batch, selection]
            finished.set()
        await asyncio.sleep(0)  # Watchers that continue together also get the same next batch.
        return results[0]

    async def _select(self, selection: Selection, batch: Batch) -> Batch:
        changes = await self._changes(selection, [change for _, change in batch.selected])
        chosen = await offload.compute_if(selection.is_costly, selection.chosen, changes)
        return Batch(chosen, batch.revision)

    async def _changes(self, selection: Selection, changes: Sequence[Change]) -> list[Change]:
        """Convert the objects that a watch needs in order to classify and send changes."""
        needed = [change.entry or change.previous for change in changes]
        if selection.selective:
            needed += [change.previous for change in changes]
        converted = await self.candidates(selection, dict.fromkeys(filter(None, needed)))

        def convert(entry: Entry | None) -> Entry | None:
            return entry and converted.get(entry, entry)

        return [Change(c.key, c.revision, convert(c.entry), convert(c.previous)) for c in changes]

    async def _convert(self, entries: Sequence[Entry]) -> dict[Entry, Entry]:
        converted = {entry: entry for entry in entries}
        batches = deque(
            pieces(filter(self.is_foreign, entries), lambda e: len(e.data), BATCH_BYTES)
        )

        async def work() -> None:
            while batches:
                batch = batches.popleft()
                loaded = await self._form.load_cached(batch)
                for entry, (data, obj) in zip(batch, loaded, strict=True):
                    converted[entry] = self._cache.converted(entry, data, obj)
                del loaded

        if len(batches) <= 1:
            await work()
            return converted
        async with alongside(*(work() for _ in range(CONCURRENT_BATCHES))) as workers:
            await asyncio.gather(*workers)
        return converted
