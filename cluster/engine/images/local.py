"""The image service of the process runtime, backed by the host's image store.

Containers can also run on the host's own files, so that clusters work wherever Ray does.
`HOST_FILES` lists the modes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import threading
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from weakref import WeakValueDictionary

from actors.seams import Seams
from actors.state_files import DamagedFile
from cluster.engine.images import catalog, settings
from cluster.engine.images.documents import BadImage, ImageConfig
from cluster.engine.images.layers import Bounds
from cluster.engine.images.pulling import Puller
from cluster.engine.images.roots import Roots
from cluster.engine.images.sharing import PeerFinder, SharedCatalog
from cluster.engine.images.store import ImageStore, StoredImage
from cluster.engine.images.transfers import Phase, Transfer, Transfers
from cluster.engine.interface.images import (
    HOST_IMAGE,
    Credentials,
    Image,
    PullFailed,
    Unreachable,
)
from cluster.machinery.image_names import HOST_NAME, InvalidName, Reference, find_similar, parse

log = logging.getLogger(__name__)

HOST_FILES = ("never", "offline", "always")
"""When containers run on the host's files. `offline`: until the cluster reaches any registry.
`always`: for every missing image whose registry is not configured; no other registry is contacted.
"""
_SHARE_POLLS, _SHARE_POLL_S = 600, 0.05
_UNPACKERS_MAX = 3
"""Each unpacking process occupies a thread of the pool that the whole node shares."""


@dataclass(frozen=True)
class UnpackedImage:
    """An unpacked image. It cannot be removed until the caller closes the descriptor `lock`."""

    layers: Sequence[str]
    """The directories of the layers, top first."""
    is_mountable: bool
    lock_path: str
    lock: int
    reference: str
    config: ImageConfig
    is_cached_step: bool = False


class LocalImages:
    """The `images.ImageService` of the process runtime, backed by the host's image store."""

    def __init__(
        self,
        store: ImageStore,
        registries: settings.Registries,
        seams: Seams | None = None,
        host_files: str = "always",
        bounds: Bounds = Bounds(),  # noqa: B008  # It is immutable.
    ) -> None:
        if host_files not in HOST_FILES:
            raise ValueError(
                f"host_files must be one of {', '.join(HOST_FILES)}, not {host_files!r}"
            )
        self.store, self.roots = store, Roots(store, bounds)
        self.host_files = host_files
        self.bounds = bounds
        self.may_have_reached_registry: Callable[[], Awaitable[bool]] | None = None
        """Asks the cluster, which also knows of other hosts and of the time before a restore."""
        self._registries = registries
        self.transfers = Transfers()
        self._puller = Puller(seams, store, registries, bounds, self.transfers) if seams else None
        self._shared_catalog: SharedCatalog | None = None
        self._unpackers = asyncio.Semaphore(_UNPACKERS_MAX)
        self._unpacking: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def share(self, peers: PeerFinder, shared_catalog: SharedCatalog) -> None:
        """Use the images of other hosts too."""
        assert self._puller is not None
        self._puller.peers = peers
        self._shared_catalog = shared_catalog

    async def wait_until_shared(self) -> None:
        """Wait until other hosts can see this host's loaded images. Raises TimeoutError."""
        for _ in range(_SHARE_POLLS):
            entries = self.store.catalog().values()
            if self._shared_catalog is None or all(entry.is_shared for entry in entries):
                return
            await asyncio.sleep(_SHARE_POLL_S)
        raise TimeoutError(
            "the image exists, but other hosts do not know it yet: see `raykube logs`"
        )

    async def find(self, reference: str, *, may_be_stale: bool = False) -> Image | None:
        """Look an image up. `may_be_stale` allows missing a recent load on another host."""
        name = _parse(reference)
        if self._shared_catalog is not None and name.name != HOST_NAME:
            is_missing = not may_be_stale and self.store.find(name) is None
            await self._shared_catalog.refresh(is_missing=is_missing)
        stored = self._find(reference, name)
        if stored is not None:
            return _image(stored)
        if loaded := catalog.find(self.store.catalog(), name, reference):
            return Image(loaded[1].image_id, loaded=True, is_remote=True)
        is_host = name.name == HOST_NAME or not self._asks(name)
        return HOST_IMAGE if is_host else None

    def _asks(self, name: Reference) -> bool:
        """Whether this node pulls the image from its registry, instead of running on the host's
        files.
        """
        return self.host_files != "always" or self._registries.knows(name.registry)

    def _find(self, reference: str, name: Reference) -> StoredImage | None:
        """Return a stored image. Raises PullFailed, so that nothing replaces a lost image."""
        if stored := self.store.by_id(reference) or self.store.find(name):
            return stored
        if self._shared_catalog is not None and catalog.find(self.store.catalog(), name):
            return None  # Another node may have an intact copy.
        try:
            problem = self.store.lost().get(str(name)) if name.name != HOST_NAME else None
        except DamagedFile as error:
            problem = str(error)
        if problem:
            raise PullFailed(problem)
        return self.store.find(name)  # `lost` may have found that the image is complete again.

    async def pull(self, reference: str, credentials: Credentials | None) -> Image:
        name = _parse(reference)
        if self._puller is None or not self._asks(name):
            cause = f"the registry {name.registry} is not set up on this node"
            raise PullFailed(f"{cause}{self._suggestion(name)}")
        previous = self.store.find(name)
        try:
            stored = await self._puller.pull(name, credentials)
        except Unreachable as error:
            fallback = await self._find_fallback(reference, name, credentials)
            raise Unreachable(f"{error}{self._suggestion(name)}", fallback) from None
        except PullFailed as error:
            raise PullFailed(f"{error}{self._suggestion(name)}") from None
        if previous is not None and previous.image_id != stored.image_id:
            await asyncio.to_thread(self.roots.collect)
        return await self._unpack(name, stored)

    def _suggestion(self, name: Reference) -> str:
        """Return the end of a pull's error, which names a similar image that was loaded or built.

        Pulled images are left out, because they may belong to another namespace's credentials.
        """
        if self.store.find(name):
            return ""
        loaded = (key for key, entry in self.store.catalog().items() if entry.manifest)
        similar = find_similar(name, loaded)
        return f" (did you mean the cluster's image {similar}?)" if similar else ""

    async def fetch(self, reference: str) -> Image:
        """Fetch an image that was loaded on another host. Raises PullFailed."""
        name = _parse(reference)
        loaded = catalog.find(self.store.catalog(), name, reference)
        if loaded is None or self._puller is None:
            raise PullFailed(f"the loaded image {reference} was removed")
        key, entry = loaded
        return await self._unpack(name, await self._puller.fetch_loaded(key, entry.manifest))

    def progress(self, reference: str) -> str:
        return str(self.transfers.find(_parse(reference)) or "")

    async def _unpack(self, name: Reference, stored: StoredImage) -> Image:
        try:
            os.close(await self.use(name, stored))
        except (BadImage, OSError) as error:
            # A malformed image can never be unpacked, so it must not count as present.
            if isinstance(error, BadImage) and not stored.loaded:
                await asyncio.to_thread(self.store.forget, stored.image_id)
                await asyncio.to_thread(self.roots.collect)
            raise PullFailed(f"failed to unpack image {str(name)!r}: {error}") from None
        return _image(stored)

    @property
    def may_use_host_files(self) -> bool:
        """Whether the host's files can still replace an image whose registry is unreachable."""
        return self.host_files == "offline" and not self.store.has_reached_registry()

    async def _find_fallback(
        self, reference: str, name: Reference, credentials: Credentials | None
    ) -> Image | None:
        """Return the image to use if the registry is unreachable, or None if there is no
        fallback.

        A locally stored image is preferred to running on the host's files.
        """
        if self.host_files != "offline":
            return None
        if stored := self._find(reference, name):
            return _image(stored)
        # A user who has set up a registry, or whose pulls have worked, expects the real image.
        is_configured = self._registries.knows(name.registry) or credentials is not None
        if is_configured or not self.may_use_host_files or catalog.find(self.store.catalog(), name):
            return None
        if self.may_have_reached_registry and await self.may_have_reached_registry():
            return None
        return HOST_IMAGE

    async def prepare(self, reference: str) -> UnpackedImage | None:
        """Unpack and lock an image, or return None if it is not present. Raises PullFailed."""
        stored = self._find(reference, _parse(reference)) if reference else None
        if stored is None:
            return None
        try:
            lock = await self.use(_parse(reference), stored)
        except (BadImage, OSError) as error:
            raise PullFailed(f"failed to unpack image {reference!r}: {error}") from None
        return UnpackedImage(
            layers=self.roots.layers(stored),
            is_mountable=self.roots.is_mountable(stored),
            lock_path=str(self.roots.lock_path(stored.image_id)),
            lock=lock,
            reference=_image(stored).reference,
            config=stored.config,
            is_cached_step=stored.is_cached_step,
        )

    async def use(self, name: Reference, stored: StoredImage) -> int:
        """Unpack an image, and return the descriptor of its lock. Raises BadImage or OSError."""
        transfer = Transfer(name, Phase.UNPACKING, stored.size_bytes)
        async with self._unpacking.setdefault(stored.image_id, asyncio.Lock()):
            if not self.roots.is_unpacked(stored):
                with self.transfers.track(transfer):
                    async with self._unpackers:
                        return await self._lock(stored, transfer)
        return await self._lock(stored, transfer)

    async def _lock(self, stored: StoredImage, transfer: Transfer) -> int:
        """Lock an image without leaking the lock if the caller is cancelled."""
        locks: list[int] = []
        gave_up = threading.Event()

        def use() -> None:
            locks.append(self.roots.use(stored, transfer.advance))
            if gave_up.is_set():
                _release(locks)

        try:
            await asyncio.to_thread(use)
        except asyncio.CancelledError:
            gave_up.set()
            _release(locks)
            raise
        return locks.pop()

    async def list(self) -> list[Image]:
        return [_image(stored) for stored in self.store.images()]

    async def remove(self, image_id: str) -> None:
        """Remove an image. If the image is in use, raise InUse and remove nothing."""
        await asyncio.to_thread(self.roots.remove, image_id)

    async def collect(self, *, former_trees: bool = False) -> None:
        """Free unreachable layers. A damaged store must not stop the node's other cleanups."""
        try:
            if os.path.isdir(self.store.folder):
                await asyncio.to_thread(self.roots.collect, former_trees=former_trees)
        except OSError as error:
            log.warning("failed to delete unused image layers: %s", error)

    async def in_use(self) -> set[str]:
        """Return the IDs of the images that any node sharing the store is using."""
        images = self.store.images()
        return {each.image_id for each in images if self.roots.is_used(each.image_id)}


def _parse(reference: str) -> Reference:
    try:
        return parse(reference.removeprefix("docker-pullable://"))
    except InvalidName as error:
        raise PullFailed(str(error)) from None


def _image(stored: StoredImage) -> Image:
    user = stored.config.user.partition(":")[0]
    number = int(user) if user.isdecimal() else None
    return Image(
        id=stored.image_id,
        tags=stored.tags,
        digests=stored.digests,
        size_bytes=stored.size_bytes,
        uid=0 if not user else number,
        username=user if number is None else "",
        pinned=stored.loaded,
        loaded=stored.loaded,
        is_cached_step=stored.is_cached_step,
    )


def _release(locks: list[int]) -> None:
    """Close a lock. Safe to call from two threads at once."""
    with contextlib.suppress(IndexError):
        os.close(locks.pop())
