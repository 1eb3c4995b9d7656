"""Manages the unpacked root directories of images, which containers share. All calls block.

`STORE/roots/HEX/fs` is the root directory of the image with the ID HEX. Kubelets and container
monitors that use the image hold a shared lock on `STORE/roots/HEX/lock`. The kernel releases the
lock when a process exits, so it cannot leak. Removing an image requires an exclusive lock.

The owners of the files depend on the user namespace of the process that unpacks them. Processes
other than the host's root therefore use `fs-SUFFIX`, with one directory for each ID mapping.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import time
import uuid
from collections.abc import Iterator

from cluster.kubelet.images.layers import Bounds, UnpackTotals, unpack
from cluster.kubelet.images.store import ImageStore, StoredImage
from cluster.kubelet.runtimes import records
from cluster.kubelet.runtimes.helpers import id_maps

_ABANDONED_S = 3600.0


class InUse(Exception):
    """The image cannot be removed because a container is using it."""


def _root_name(ids: id_maps.IdMaps) -> str:
    if ids.is_complete:
        return "fs"
    if ids.is_single:
        return "fs-single"
    return "fs-" + hashlib.sha256(repr(tuple(ids)).encode()).hexdigest()[:12]


def _delete(path: str) -> None:
    """Delete a directory. Files of another ID mapping are left to the kubelet that created them."""
    with contextlib.suppress(PermissionError, FileNotFoundError):
        records.remove_tree(path)


class Roots:
    def __init__(self, store: ImageStore, bounds: Bounds | None = None) -> None:
        self._store, self._bounds = store, bounds or Bounds()
        self._folder = os.path.join(store.folder, "roots")
        self._root_name = _root_name(id_maps.available())

    def path(self, image_id: str) -> str:
        return os.path.join(self._folder, image_id.removeprefix("sha256:"))

    def root(self, image_id: str) -> str:
        return os.path.join(self.path(image_id), self._root_name)

    def is_unpacked(self, image_id: str) -> bool:
        return os.path.isdir(self.root(image_id))

    def use(self, image: StoredImage) -> int:
        """Unpack an image if needed, and take a shared lock on it. Raises BadImage.

        Return the lock's file descriptor, which the caller must close.
        """
        while True:
            lock = self._lock(image.image_id)
            fcntl.flock(lock, fcntl.LOCK_SH)
            if self.is_unpacked(image.image_id) and self._is_current(image.image_id, lock):
                os.utime(self.path(image.image_id))
                return lock
            os.close(lock)
            self._unpack(image)

    def _lock(self, image_id: str) -> int:
        os.makedirs(self.path(image_id), mode=0o700, exist_ok=True)
        path = os.path.join(self.path(image_id), "lock")
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)

    def _is_current(self, image_id: str, lock: int) -> bool:
        """Whether the locked file is still the image's lock file and has not been removed."""
        try:
            return os.path.samestat(os.fstat(lock), os.stat(self.path(image_id) + "/lock"))
        except FileNotFoundError:
            return False

    def _unpack(self, image: StoredImage) -> None:
        """Unpack an image atomically, by filling a temporary directory and then renaming it."""
        with self._only_one(image.image_id):
            if self.is_unpacked(image.image_id):
                return
            new = os.path.join(self._folder, f"new-{uuid.uuid4().hex}")
            os.makedirs(new, mode=0o700)
            os.chmod(new, 0o755)
            try:
                so_far = UnpackTotals()
                for layer, diff_id in zip(image.layers, image.config.diff_ids, strict=True):
                    with open(self._store.path(layer.digest), "rb") as file:
                        unpack(file, new, self._bounds, so_far, diff_id)
                os.makedirs(self.path(image.image_id), mode=0o700, exist_ok=True)
                os.rename(new, self.root(image.image_id))
            finally:
                records.remove_tree(new)

    @contextlib.contextmanager
    def _only_one(self, image_id: str) -> Iterator[None]:
        os.makedirs(self._folder, mode=0o700, exist_ok=True)
        name = f".{image_id.removeprefix('sha256:')}.unpacking"
        with open(os.path.join(self._folder, name), "w", encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def is_used(self, image_id: str) -> bool:
        if not os.path.isdir(self.path(image_id)):
            return False
        lock = self._lock(image_id)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        finally:
            os.close(lock)
        return False

    def remove(self, image_id: str) -> None:
        """Rename an image's directory and then delete it. Raises InUse."""
        if not os.path.isdir(self.path(image_id)):
            return
        lock = self._lock(image_id)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            gone = os.path.join(self._folder, f"gone-{uuid.uuid4().hex}")
            os.rename(self.path(image_id), gone)
        except BlockingIOError:
            raise InUse(f"image {image_id} is in use") from None
        finally:
            os.close(lock)
        _delete(gone)

    def sweep(self) -> None:
        """Delete the directories of removed images and of interrupted operations."""
        known = {image.image_id.removeprefix("sha256:") for image in self._store.images()}
        for entry in list(os.scandir(self._folder)) if os.path.isdir(self._folder) else ():
            if entry.name.startswith("gone-"):
                _delete(entry.path)
            elif entry.name.startswith((".", "new-")):
                if time.time() - entry.stat().st_mtime > _ABANDONED_S:
                    _delete(entry.path) if entry.is_dir() else os.unlink(entry.path)
            elif entry.name not in known:
                with contextlib.suppress(InUse):
                    self.remove(f"sha256:{entry.name}")
