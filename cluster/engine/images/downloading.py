"""Downloads one image by its digest: from the host's store, then peers, then its registry."""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from cluster.engine.images import documents
from cluster.engine.images.documents import BadImage, Descriptor
from cluster.engine.images.http import RequestFailed
from cluster.engine.images.layers import Bounds
from cluster.engine.images.registry import RegistryError, RepositoryClient
from cluster.engine.images.sharing import Offer
from cluster.engine.images.store import ImageStore
from cluster.engine.images.transfers import Transfer

log = logging.getLogger(__name__)

T = TypeVar("T")
_AT_ONCE = 3


@dataclass
class Download:
    """Methods raise RegistryError, RequestFailed, BadImage or OSError."""

    store: ImageStore
    transfer: Transfer
    own_blobs: Collection[str]
    """The blobs that the store has of the image's repository."""
    offers: Sequence[Offer]
    registries: Sequence[RepositoryClient]
    """The mirrors and the registry, in order. A mirror may have only some of the blobs."""
    manifests: dict[str, bytes] = field(default_factory=dict)
    """The indexes and the manifest that have been read, by digest."""

    async def find_manifest(self, architecture: str) -> tuple[Descriptor, list[Descriptor]]:
        """Return the manifest for a CPU architecture, and the blobs that the manifest names."""
        digest, search = self.transfer.name.digest, documents.ManifestSearch(architecture)
        while documents.is_index(document := documents.decode(await self._read(digest))):
            digest = search.next_after(document).digest
        manifest = documents.manifest(document)
        if manifest.config.size_bytes > documents.DOCUMENT_SIZE_BYTES_MAX:
            raise BadImage("the image's config is too large")
        blobs = {blob.digest: blob for blob in (manifest.config, *manifest.layers)}
        media_type = str(document.get("mediaType") or "")
        return Descriptor(digest, len(self.manifests[digest]), media_type), list(blobs.values())

    async def fetch(self, blobs: Sequence[Descriptor], bounds: Bounds) -> None:
        """Store the blobs, and then the manifests."""
        bounds.check_size(sum(blob.size_bytes for blob in blobs))
        missing = [blob for blob in blobs if not self.store.has(blob.digest)]
        self.transfer.total_bytes = sum(blob.size_bytes for blob in missing)
        self.transfer.done_bytes = sum(self.store.part_bytes(blob.digest) for blob in missing)
        needed = self.transfer.total_bytes - self.transfer.done_bytes
        if needed > (free := shutil.disk_usage(self.store.folder).free):
            raise OSError(f"the download needs {needed >> 20} MiB, but {free >> 20} MiB are free")
        places = asyncio.Semaphore(_AT_ONCE)

        async def fetch_blob(blob: Descriptor) -> None:
            async with places:
                await self._from_any_source(
                    blob.digest,
                    lambda source: source.fetch(blob, self.store, self.transfer.advance),
                )

        try:
            async with asyncio.TaskGroup() as group:
                for blob in missing:
                    group.create_task(fetch_blob(blob))
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None
        for data in self.manifests.values():
            await asyncio.to_thread(self.store.add, data)

    async def _read(self, digest: str) -> bytes:
        if digest in self.own_blobs and await asyncio.to_thread(self.store.verify, digest):
            data = self.store.read(digest)
        else:
            data = await self._from_any_source(digest, lambda source: source.manifest(digest))
        self.manifests[digest] = data
        return data

    async def _from_any_source(
        self, digest: str, get: Callable[[RepositoryClient], Awaitable[T]]
    ) -> T:
        cause = "none of the nodes that responded has its files"
        for offer in [each for each in self.offers if digest in each.blobs]:
            try:
                return await get(offer.client)
            except (RegistryError, RequestFailed, BadImage) as error:
                cause = f"node {offer.node}: {error}"
                log.warning("failed to fetch image %s from %s", self.transfer.name, cause)
                if not isinstance(error, BadImage):  # Each further blob would wait for the peer.
                    self.offers = [each for each in self.offers if each is not offer]
        failures = []
        for registry in self.registries:
            try:
                return await get(registry)
            except (RegistryError, RequestFailed, BadImage) as error:
                failures.append(str(error))
        raise RegistryError("; ".join(failures) or cause)
