"""An API server's caches, health check and compaction for the auxiliary store."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from typing import cast

from actors.seams import Seams
from cluster.apiserver.settings import ApiServerSettings
from cluster.machinery import keys
from cluster.machinery.builtin.lease import FENCES
from cluster.machinery.resources import Resource
from cluster.storage import aux_store
from cluster.storage.cache import ResourceCache
from cluster.storage.encryption import EncryptedStore
from cluster.storage.event_leases import SharedLeases
from cluster.storage.feed import Feed, Progress
from cluster.storage.fencing import FencedStore
from cluster.storage.quotas import Quotas
from cluster.storage.registry import Environment
from raftstore.types import Store


class AuxStorage:
    """An API server's access to the auxiliary store, which holds Events and Leases.

    `client` is connected to the auxiliary store, and `main` is connected to the main store.
    """

    def __init__(
        self, client: Store, main: Store, seams: Seams, settings: ApiServerSettings
    ) -> None:
        self.store, self._seams, self._settings = client, seams, settings
        self._prefixes = aux_store.prefixes(settings.aux_resources)
        self._copies = aux_store.FenceCopies(client, main)
        self.feed = Feed(client, seams, {})
        """`take_caches` replaces it."""
        self.holds_leases = FENCES in self._prefixes
        self.fenced = self._copies.fenced if self.holds_leases else FencedStore
        """Fences the writes to the main store."""
        self.problem = "not checked yet"
        """The result of the last probe."""

    def encrypt_like(self, main: EncryptedStore) -> EncryptedStore:
        encrypted = EncryptedStore(self.store, main.rules)
        self.store = cast(Store, encrypted)
        return encrypted

    def holds(self, resource: Resource) -> bool:
        return keys.prefix(resource) in self._prefixes

    def take_caches(self, caches: Mapping[str, ResourceCache]) -> dict[str, ResourceCache]:
        """Attach the caches of auxiliary resources to this store's feed, and return the others."""
        own = {prefix: cache for prefix, cache in caches.items() if prefix in self._prefixes}
        self.feed = Feed(self.store, self._seams, own)
        return {prefix: cache for prefix, cache in caches.items() if prefix not in own}

    def environment(self, main: Environment, quotas: Callable[[Progress], Quotas]) -> Environment:
        """Return the dependencies for the registries whose objects are in the auxiliary store."""
        split = aux_store.SplitStore(self.store, main.store, self._prefixes, self._copies)
        return dataclasses.replace(
            main,
            store=cast(Store, split),
            feed=self.feed,
            leases=SharedLeases(self.store, self._seams, self._settings.event_ttl_s),
            quotas=quotas(cast(Progress, _AlwaysFresh(self.feed))),
            fenced=FencedStore,
            is_auxiliary=True,
        )

    def check(self) -> str:
        """Return why the store's resources cannot be served, or ""."""
        return self.problem or ("" if self.feed.ready.is_set() else "the caches are loading")


class _AlwaysFresh:
    """Adapts the auxiliary store's feed for quota recounts.

    A recount waits for a revision of the main store, which has no meaning here, so this class waits
    for the auxiliary store's latest revision instead.
    """

    def __init__(self, feed: Feed) -> None:
        self._feed = feed

    async def reach(self, revision: int) -> None:
        await self._feed.fresh()
