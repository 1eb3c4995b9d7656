"""Pulls an image from its registry, a mirror or other nodes into the store."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncIterator, Iterator, Sequence

from actors.seams import Seams
from cluster.engine.images import file_locks, http
from cluster.engine.images.documents import BadImage, Descriptor
from cluster.engine.images.downloading import Download
from cluster.engine.images.layers import Bounds
from cluster.engine.images.registry import RegistryError, RepositoryClient
from cluster.engine.images.settings import Registries
from cluster.engine.images.sharing import Offer, PeerFinder
from cluster.engine.images.store import ImageStore, StoredImage
from cluster.engine.images.transfers import Phase, Transfer, Transfers
from cluster.engine.interface.images import Credentials, PullFailed, Unreachable
from cluster.engine.system.host import architecture
from cluster.machinery.image_names import Reference, parse

UNREACHABLE_S = 30.0
"""Retry an unreachable registry after this time. Until then, pulls fail immediately."""
_FAILURES = (RegistryError, http.RequestFailed, BadImage, OSError)


class Puller:
    def __init__(
        self,
        seams: Seams,
        store: ImageStore,
        registries: Registries,
        bounds: Bounds,
        transfers: Transfers,
    ) -> None:
        self._seams, self._store, self._registries = seams, store, registries
        self._bounds, self._transfers = bounds, transfers
        self.peers: PeerFinder | None = None
        self._unreachable: dict[str, tuple[float, str]] = {}
        """By registry: the time of the next attempt and the last error."""

    async def pull(self, name: Reference, credentials: Credentials | None) -> StoredImage:
        """Pull an image. Raises PullFailed, or Unreachable if no registry or mirror responds."""
        now_s = self._seams.clock.now()
        until_s, why = self._unreachable.get(name.registry, (0.0, ""))
        failed = f'failed to pull and unpack image "{name}"'
        if now_s < until_s:
            raise Unreachable(f"{failed}: {why}")
        failures: list[Exception] = []
        is_reachable = False
        clients = list(self._clients(name, credentials))
        for index, client in enumerate(clients):
            try:
                return await self._pull_from(clients[index:], name)
            except _FAILURES as error:
                failures.append(error)
                is_reachable |= client.has_responded or not isinstance(error, http.Unreachable)
        causes = "; ".join(dict.fromkeys(map(str, failures)))
        if is_reachable:
            raise PullFailed(f"{failed}: {causes}")
        why = f"the registry {name.registry} cannot be reached: {causes}"
        known = {key: value for key, value in self._unreachable.items() if value[0] > now_s}
        until_s = self._seams.clock.now() + UNREACHABLE_S
        self._unreachable = known | {name.registry: (until_s, why)}
        raise Unreachable(f"{failed}: {why}")

    async def fetch_loaded(self, key: str, manifest_digest: str) -> StoredImage:
        """Fetch an image of the catalog from other nodes. Raises PullFailed."""
        name = parse(key).with_digest(manifest_digest)
        try:
            async with self._exclusively(name):
                if stored := self._store.find(parse(key)):
                    return stored
                async with self._downloaded(name, ()) as manifest:
                    return await asyncio.to_thread(self._store.name_fetched, manifest, key)
        except _FAILURES as error:
            remedy = "if this persists, load it again, or remove it with `raykube images remove`"
            raise PullFailed(
                f"failed to fetch the loaded image {key} ({error}): {remedy}"
            ) from None

    def _clients(
        self, name: Reference, credentials: Credentials | None
    ) -> Iterator[RepositoryClient]:
        """Yield a client for each mirror, and then for the registry with the pod's credentials."""
        *mirrors, own = self._registries.endpoints(name.registry)
        for at in mirrors:  # A mirror gets no retries, because the next endpoint may work.
            yield RepositoryClient(self._seams, at, name, at.credentials, retries=0)
        yield RepositoryClient(self._seams, own, name, credentials or own.credentials)

    async def _pull_from(self, clients: Sequence[RepositoryClient], name: Reference) -> StoredImage:
        # Each pod asks the registry with its own credentials, and only the download is joined.
        try:
            name = name.with_digest(await clients[0].resolve())
        finally:
            if clients[0].has_responded:
                await asyncio.to_thread(self._store.mark_registry_reached)
        if stored := self._present(name):
            return stored
        async with self._exclusively(name):
            if stored := self._present(name):
                return stored
            async with self._downloaded(name, clients) as manifest:
                return await asyncio.to_thread(self._store.name, manifest, [name])

    def _present(self, name: Reference) -> StoredImage | None:
        stored = self._store.find(name)
        return stored if stored and (not name.tag or name.tagged in stored.tags) else None

    @contextlib.asynccontextmanager
    async def _exclusively(self, name: Reference) -> AsyncIterator[None]:
        """Wait until no other pull on this host is downloading the image."""
        self._store.create()
        key = hashlib.sha256(f"{name.name}@{name.digest}".encode()).hexdigest()
        path = os.path.join(self._store.folder, f"pull-{key}.lock")
        with await file_locks.acquire(path, self._seams.clock):
            try:
                yield
            finally:
                os.unlink(path)

    @contextlib.asynccontextmanager
    async def _downloaded(
        self, name: Reference, registries: Sequence[RepositoryClient]
    ) -> AsyncIterator[Descriptor]:
        """Download an image, and yield its manifest while a lease protects the blobs."""
        with self._transfers.track(Transfer(name, Phase.ASKING)) as transfer:
            own_blobs = await asyncio.to_thread(self._store.blobs_of, name.name)
            offers: list[Offer] = []
            if self.peers is not None:
                offers = await (
                    self.peers.offers(transfer) if registries else self.peers.search(transfer)
                )
            transfer.phase = Phase.DOWNLOADING
            download = Download(self._store, transfer, own_blobs, offers, registries)
            manifest, blobs = await download.find_manifest(architecture())
            digests = [*download.manifests, *(blob.digest for blob in blobs)]
            with await asyncio.to_thread(self._store.lease, digests):
                await download.fetch(blobs, self._bounds)
                yield manifest
