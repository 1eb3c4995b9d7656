"""The image service of the process runtime, backed by the host's image store.

Containers can also run on the host's own files, so that clusters work wherever Ray does.
`HOST_FILES` lists the modes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from actors.seams import Seams
from actors.state_files import DamagedFile
from cluster.kubelet.host.node_object import architecture
from cluster.kubelet.images import settings
from cluster.kubelet.images.documents import BadImage, ImageConfig
from cluster.kubelet.images.names import InvalidName, Reference, parse
from cluster.kubelet.images.pulling import Puller
from cluster.kubelet.images.roots import Roots
from cluster.kubelet.images.store import ImageStore, StoredImage
from cluster.kubelet.runtimes.images import (
    HOST_IMAGE,
    HOST_NAME,
    Credentials,
    Image,
    PullFailed,
    Unreachable,
)

HOST_FILES = ("never", "offline", "always")
"""When containers run on the host's files. `offline`: while the image's registry is unreachable.
`always`: for every missing image whose registry is not configured; no other registry is contacted.
"""


@dataclass(frozen=True)
class UnpackedImage:
    """An unpacked image. It cannot be removed until the caller closes the descriptor `lock`."""

    root: str
    lock_path: str
    lock: int
    reference: str
    config: ImageConfig


def from_config(config: Mapping[str, Any], data_dir: str, seams: Seams) -> LocalImages:
    """Build the image service from the kubelet's settings. Raises ValueError.

    The settings used are `image_store` (default DATA/images), `registries`, `proxies` and
    `host_files`.
    """
    store = ImageStore(config["image_store"] or os.path.join(data_dir, "images"))
    registries = settings.parse(config["registries"] or {}, config["proxies"])
    return LocalImages(store, registries, seams, config["host_files"])


class LocalImages:
    """The `images.ImageService` of the process runtime, backed by the host's image store."""

    def __init__(
        self,
        store: ImageStore,
        registries: settings.Registries,
        seams: Seams | None = None,
        host_files: str = "always",
    ) -> None:
        if host_files not in HOST_FILES:
            raise ValueError(
                f"host_files must be one of {', '.join(HOST_FILES)}, not {host_files!r}"
            )
        self.store, self.roots = store, Roots(store)
        self.host_files = host_files
        self._registries = registries
        self._puller = Puller(seams, store, registries, architecture()) if seams else None

    async def find(self, reference: str) -> Image | None:
        name = _parse(reference)
        stored = self._find(reference, name)
        if stored is not None:
            return _image(stored)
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
            raise PullFailed(f"the registry {name.registry} is not set up on this node")
        try:
            stored = await self._puller.pull(name, credentials)
        except Unreachable as error:
            raise Unreachable(str(error), self._instead(reference, name)) from None
        try:
            os.close(await self._use(stored))
        except (BadImage, OSError) as error:
            # A malformed image can never be unpacked, so it must not count as present.
            if isinstance(error, BadImage):
                await asyncio.to_thread(self._drop, stored.image_id)
            raise PullFailed(f"failed to unpack image {reference!r}: {error}") from None
        return _image(stored)

    def _instead(self, reference: str, name: Reference) -> Image | None:
        """Return the image to use if the registry is unreachable, or None if there is no
        fallback.

        A locally stored image is preferred to running on the host's files.
        """
        if self.host_files != "offline":
            return None
        stored = self._find(reference, name)
        return HOST_IMAGE if stored is None else _image(stored)

    async def prepare(self, reference: str) -> UnpackedImage | None:
        """Unpack and lock an image, or return None if it is not present. Raises PullFailed."""
        stored = self._find(reference, _parse(reference)) if reference else None
        if stored is None:
            return None
        try:
            lock = await self._use(stored)
        except (BadImage, OSError) as error:
            raise PullFailed(f"failed to unpack image {reference!r}: {error}") from None
        return UnpackedImage(
            root=self.roots.root(stored.image_id),
            lock_path=os.path.join(self.roots.path(stored.image_id), "lock"),
            lock=lock,
            reference=_image(stored).reference,
            config=stored.config,
        )

    async def _use(self, stored: StoredImage) -> int:
        """Lock an image without leaking the lock if the caller is cancelled."""
        locks: list[int] = []
        gave_up = threading.Event()

        def use() -> None:
            locks.append(self.roots.use(stored))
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
        await asyncio.to_thread(self._remove, image_id)

    def _remove(self, image_id: str) -> None:
        self.roots.remove(image_id)
        self._drop(image_id)

    def _drop(self, image_id: str) -> None:
        """Remove an image and the blobs and directories that are no longer needed."""
        self.store.forget(image_id)
        self.store.collect()
        self.roots.sweep()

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
    )


def _release(locks: list[int]) -> None:
    """Close a lock. Safe to call from two threads at once."""
    with contextlib.suppress(IndexError):
        os.close(locks.pop())
