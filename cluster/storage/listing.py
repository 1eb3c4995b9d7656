"""Serves lists from the cache if possible, and otherwise from the store at a revision."""

from __future__ import annotations

import asyncio
import base64
import binascii
import contextlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice

import orjson

from cluster.machinery import keys, status
from cluster.machinery.keys import prefix_end
from cluster.storage import offload
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry
from cluster.storage.feed import Progress
from cluster.storage.request_conversion import RequestConverter
from cluster.storage.selection import Selection
from cluster.storage.stored_form import StoredForm
from raftstore.errors import Compacted, FutureRevision
from raftstore.types import KeyValue, Store

EXACT = "Exact"
NOT_OLDER = "NotOlderThan"
SCAN_KEYS = 500
"""Keys read from the store at a time while a selector is being satisfied."""
MATCHED_AT_ONCE = 5000
"""The entries that a list matches against its selector before other requests get a turn."""

LATEST = -1
"""The revision in a token that resumes the list at the latest revision."""
_TOKEN_VERSION = "meta.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class ListOptions:
    """The options of a list request.

    An empty `resource_version` requests a consistent read, and "0" accepts any cached state.
    """

    selection: Selection
    resource_version: str = ""
    match: str = ""
    limit: int = 0
    continue_: str = ""


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a list.

    `remaining` counts the items after this page. It is None on the last page, and if a selector
    makes the count unknown.
    """

    revision: int
    entries: list[Entry]
    continue_: str = ""
    remaining: int | None = None


class Lister:
    """Serves list requests for one resource."""

    def __init__(
        self,
        store: Store,
        feed: Progress,
        cache: ResourceCache,
        form: StoredForm | None = None,
    ) -> None:
        """Create a lister. `form` converts stored objects, and defaults to the cache's
        converter.
        """
        self._store, self._feed, self._cache = store, feed, cache
        self._form = form or cache.form
        self._converter = RequestConverter(cache, self._form)

    async def list(self, asked: ListOptions) -> Page:
        """Return one page of a list. Raises 400, 410 Expired or 504 ResourceVersionTooLarge."""
        if asked.continue_:
            return await self._continued(asked, decode_continuation(asked.continue_))
        if asked.match == EXACT:
            return await self._exact(asked, int(asked.resource_version), "")
        if asked.resource_version == "":
            return await self._newest(asked, "")
        if asked.resource_version != "0" or self._feed.revision == 0:
            await self._feed.reach(int(asked.resource_version))
        return await self._from_cache(asked, "", self._feed.revision)

    async def _newest(self, asked: ListOptions, after: str) -> Page:
        """Serve a consistent list from the watch cache, or from the store if the cache lags
        behind.
        """
        try:
            revision = await self._feed.fresh_below(asked.selection.prefix)
        except status.ResourceVersionTooLarge:
            found = await self._store.range(b"\0", count_only=True)
            return await self._from_store(asked, found.revision, after)
        return await self._from_cache(asked, after, revision)

    async def _continued(self, asked: ListOptions, token: Continuation) -> Page:
        after = asked.selection.prefix + token.key
        if token.revision == LATEST:
            return await self._newest(asked, after)
        return await self._exact(asked, token.revision, after)

    async def _exact(self, asked: ListOptions, revision: int, after: str) -> Page:
        known = await self._is_known(revision)
        # The window can move during the request to the store, so the floor is checked last.
        if known and await self._kept(revision) and self._cache.floor <= revision:
            return await self._from_cache(asked, after, revision)
        try:
            return await self._from_store(asked, revision, after)
        except Compacted:
            raise self._too_old(asked, after) from None
        except FutureRevision as error:
            raise status.resource_version_too_large(revision, error.revision) from None

    async def _is_known(self, revision: int) -> bool:
        """Wait for the cache to reach the revision. Returns False on a timeout."""
        if self._feed.revision >= revision:  # This also holds during a reload.
            return True
        with contextlib.suppress(status.ResourceVersionTooLarge):
            await self._feed.reach(revision)
            return True
        return False

    async def _kept(self, revision: int) -> bool:
        """Return whether the store still has the revision.

        The cache must not serve a revision that the store has compacted.
        """
        try:
            await self._store.range(b"\0", revision=revision, count_only=True)
        except (Compacted, FutureRevision):
            return False
        return True

    def _too_old(self, asked: ListOptions, after: str) -> status.ApiError:
        if after:
            return continuation_expired(after.removeprefix(asked.selection.prefix))
        return status.gone("The resourceVersion for the provided list is too old.")

    async def _from_cache(self, asked: ListOptions, after: str, revision: int) -> Page:
        selection = asked.selection
        prefix, resource = selection.prefix, self._cache.resource
        spans_namespaces = resource.namespaced and prefix == keys.prefix(resource)
        name = ""
        if selection.fields is not None and not (after or spans_namespaces):
            name = selection.fields.exact("metadata.name") or ""
        # A webhook can change labels and fields, so the stored ones must not narrow the list.
        narrowed = Selection(prefix + name) if name or self._form.uses_webhook else selection
        found = self._cache.candidates_at(revision, narrowed, after)
        if name:  # A name sorts before all names that begin with it.
            found = islice(found, 1)
        if self._form.uses_webhook:
            return await self._converted(asked, revision, [*found])
        entries = await matching(selection, found, asked.limit + 1 if asked.limit else None)
        if not asked.limit or len(entries) <= asked.limit:
            return Page(revision, entries)
        entries.pop()
        last = entries[-1].key
        left = None
        if not asked.selection.selective:
            left = self._cache.count_at(revision, selection.prefix, last)
        return Page(revision, entries, _token(asked, revision, last), left)

    async def _converted(self, asked: ListOptions, revision: int, stored: Sequence[Entry]) -> Page:
        """Build a page without converting the objects of later pages."""
        selection, limit = asked.selection, asked.limit or len(stored)
        entries, start = list[Entry](), 0
        while start < len(stored) and len(entries) < limit:
            end = start + (max(limit, SCAN_KEYS) if selection.selective else limit)
            converted = await self._converter.candidates(selection, stored[start:end])
            entries += await matching(selection, converted.values())
            start = end
        if start >= len(stored) and len(entries) <= limit:
            return Page(revision, entries)
        left = None if selection.selective else len(stored) - limit
        return Page(
            revision, entries[:limit], _token(asked, revision, entries[limit - 1].key), left
        )

    async def _from_store(self, asked: ListOptions, revision: int, after: str) -> Page:
        """Read a page from the store, in batches until the page is full.

        One extra object is read to find out whether there is a next page.
        """
        prefix, selection = asked.selection.prefix, asked.selection
        start, end = (after.encode() + b"\0" if after else prefix.encode()), prefix_end(prefix)
        size = SCAN_KEYS if selection.selective or not asked.limit else asked.limit + 1
        entries: list[Entry] = []
        while True:
            found = await self._store.range(start, end, revision=revision, limit=size)
            entries += await matching(selection, await self._entries(found.kvs))
            full = asked.limit and len(entries) > asked.limit
            if full or not found.more or not found.kvs:
                break
            start = found.kvs[-1].key + b"\0"
        if not full:
            return Page(revision, entries)
        entries = entries[: asked.limit]
        left = None if selection.selective else found.count - asked.limit
        return Page(revision, entries, _token(asked, revision, entries[-1].key), left)

    async def _entries(self, kvs: Sequence[KeyValue]) -> Sequence[Entry]:
        loaded = await self._form.load([kv.value for kv in kvs])
        return [
            self._cache.shown(kv.key.decode(), data, kv.mod_revision)
            for kv, data in zip(kvs, loaded, strict=True)
        ]


async def matching(
    selection: Selection, entries: Iterable[Entry], limit: int | None = None
) -> list[Entry]:
    """Return up to `limit` matching entries. An expensive selector runs in a worker thread."""
    if selection.is_costly:
        found = islice(filter(selection.matches, [*entries]), limit)
        return await offload.in_thread(partial(list, found))
    if not selection.selective:
        return list(islice(entries, limit))
    if limit is not None:
        return list(islice(filter(selection.matches, entries), limit))
    candidates, matched = [*entries], list[Entry]()  # The cache changes while other tasks run.
    for start in range(0, len(candidates), MATCHED_AT_ONCE):
        if start:
            await asyncio.sleep(0)
        matched += filter(selection.matches, candidates[start : start + MATCHED_AT_ONCE])
    return matched


def _token(asked: ListOptions, revision: int, last: str) -> str:
    return Continuation(revision, last.removeprefix(asked.selection.prefix)).encode()


# Continue tokens: the revision of a paged list and the last key sent (opaque to clients).


@dataclass(frozen=True, slots=True)
class Continuation:
    revision: int
    key: str
    """The last key of the previous page, without the list's key prefix."""

    def encode(self) -> str:
        fields = {"v": _TOKEN_VERSION, "rv": self.revision, "start": self.key}
        return base64.urlsafe_b64encode(orjson.dumps(fields)).rstrip(b"=").decode()


def decode_continuation(token: str) -> Continuation:
    """Decode a token. Raises 400 if it is invalid."""
    try:
        fields = orjson.loads(base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)))
        if fields["v"] != _TOKEN_VERSION or not fields["start"] or ".." in fields["start"]:
            raise ValueError(token)
        revision = int(fields["rv"])
        if revision == 0 or not LATEST <= revision < 2**63:
            raise ValueError(token)
        return Continuation(revision, str(fields["start"]))
    except (ValueError, KeyError, TypeError, AttributeError, binascii.Error) as error:
        raise status.bad_request("continue key is not valid: illegal continue token") from error


def continuation_expired(key: str) -> status.ApiError:
    """Return a 410 error with a token that resumes the list at the latest revision."""
    error = status.gone(
        "The provided continue parameter is too old to display a consistent list result. "
        "You can start a new list without the continue parameter, or use the continue token in "
        "this response to retrieve the remainder of the results. Continuing with the provided "
        "token results in an inconsistent list - objects that were created, modified, or deleted "
        "between the time the first chunk was returned and now may show up in the list."
    )
    error.status["metadata"] = {"continue": Continuation(LATEST, key).encode()}
    return error
