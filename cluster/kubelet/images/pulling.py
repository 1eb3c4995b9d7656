"""Pulls an image from its registry or a mirror into the store."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import AsyncIterator, Sequence

from actors.seams import Seams
from cluster.kubelet.images import documents, http
from cluster.kubelet.images.documents import BadImage, Descriptor
from cluster.kubelet.images.names import Reference
from cluster.kubelet.images.registry import RegistryError, RepositoryClient
from cluster.kubelet.images.settings import Registries
from cluster.kubelet.images.store import ImageStore, StoredImage
from cluster.kubelet.runtimes.images import Credentials, PullFailed, Unreachable

log = logging.getLogger(__name__)

_AT_ONCE = 3
IMAGE_SIZE_BYTES_MAX = 64 << 30
"""The limit for an image's compressed size, according to its manifest."""
UNREACHABLE_S = 30.0
"""Retry an unreachable registry after this time. Until then, pulls fail immediately."""
_FIRST_PROGRESS_S = 10.0
"""Log a pull's progress after this time, and then at doubling intervals."""


class Puller:
    def __init__(
        self, seams: Seams, store: ImageStore, registries: Registries, architecture: str
    ) -> None:
        self._seams, self._store, self._registries = seams, store, registries
        self._architecture = architecture
        self._fetching: dict[str, asyncio.Lock] = {}
        self._unreachable: dict[str, tuple[float, str]] = {}
        """By registry: the time of the next attempt and the last error."""

    async def pull(self, name: Reference, credentials: Credentials | None) -> StoredImage:
        """Pull an image. Raises PullFailed, or Unreachable if no registry or mirror responds."""
        now_s = self._seams.clock.now()
        until_s, why = self._unreachable.get(name.registry, (0.0, ""))
        if now_s < until_s:
            raise Unreachable(why)
        failures: list[Exception] = []
        is_reachable = False
        async for client in self._clients(name, credentials):
            try:
                return await self._pull_from(client, name)
            except (RegistryError, http.RequestFailed, BadImage, OSError) as error:
                failures.append(error)
                is_reachable |= client.has_responded or not isinstance(error, http.Unreachable)
        causes = "; ".join(map(str, failures))
        if is_reachable:
            raise PullFailed(f"failed to pull and unpack image {str(name)!r}: {causes}")
        why = f"the registry {name.registry} cannot be reached: {causes}"
        known = {key: value for key, value in self._unreachable.items() if value[0] > now_s}
        until_s = self._seams.clock.now() + UNREACHABLE_S
        self._unreachable = known | {name.registry: (until_s, why)}
        raise Unreachable(why)

    async def _clients(
        self, name: Reference, credentials: Credentials | None
    ) -> AsyncIterator[RepositoryClient]:
        """Yield a registry client for each mirror, and then one for the image's own registry.

        Only the last client is given the credentials.
        """
        endpoints = self._registries.endpoints(name.registry)
        for at in endpoints[:-1]:
            yield RepositoryClient(self._seams, at, name, None, retries=0)  # The next one may work.
        yield RepositoryClient(self._seams, endpoints[-1], name, credentials)

    async def _pull_from(self, client: RepositoryClient, name: Reference) -> StoredImage:
        top, data = await client.manifest(name.wanted)
        document = documents.decode(data)
        found, body = top, data
        search = documents.ManifestSearch(self._architecture)
        while documents.is_index(document, found.media_type):
            found, body = await client.manifest(search.next_after(document).digest)
            document = documents.decode(body)
        manifest = documents.manifest(document)
        if manifest.config.size_bytes > documents.DOCUMENT_SIZE_BYTES_MAX:
            raise BadImage("the image's config is too large")
        blobs = list({blob.digest: blob for blob in (manifest.config, *manifest.layers)}.values())
        if sum(blob.size_bytes for blob in blobs) > IMAGE_SIZE_BYTES_MAX:
            raise BadImage(f"the image has more than {IMAGE_SIZE_BYTES_MAX} bytes")
        self._store.create()
        await self._fetch(client, name, blobs)
        await asyncio.to_thread(self._store.add, body)
        named = name.with_digest(name.digest or top.digest)
        return await asyncio.to_thread(self._store.name, found, [named])

    async def _fetch(
        self, client: RepositoryClient, name: Reference, blobs: Sequence[Descriptor]
    ) -> None:
        places = asyncio.Semaphore(_AT_ONCE)

        async def fetch(blob: Descriptor) -> None:
            lock = self._fetching.setdefault(blob.digest, asyncio.Lock())
            async with places, lock:
                if not self._store.has(blob.digest):
                    await client.fetch(blob, self._store)

        try:
            async with asyncio.TaskGroup() as group:
                progress = group.create_task(self._tell_progress(name, blobs))
                await asyncio.wait([group.create_task(fetch(blob)) for blob in blobs])
                progress.cancel()
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None
        finally:
            for blob in blobs:
                lock = self._fetching.get(blob.digest)
                if lock is not None and not lock.locked():
                    del self._fetching[blob.digest]

    async def _tell_progress(self, name: Reference, blobs: Sequence[Descriptor]) -> None:
        whole, passed_s, wait_s = sum(blob.size_bytes for blob in blobs), 0.0, _FIRST_PROGRESS_S
        while True:
            await self._seams.clock.sleep(wait_s)
            passed_s, wait_s = passed_s + wait_s, passed_s + wait_s
            here = sum(self._here_bytes(blob) for blob in blobs)
            text = "pulling %s: %.1f of %.1f MB after %d s"
            log.info(text, name, here / 1e6, whole / 1e6, passed_s)

    def _here_bytes(self, blob: Descriptor) -> int:
        if self._store.has(blob.digest):
            return blob.size_bytes
        with contextlib.suppress(FileNotFoundError):
            return os.path.getsize(self._store.part_path(blob.digest))
        return 0
