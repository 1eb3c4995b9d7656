"""Manages the unpacked root directories of images, which containers share. All calls block.

`STORE/roots/HEX/fs` is the root directory of the image with the ID HEX. Kubelets and container
monitors that use the image hold a shared lock on `STORE/roots/HEX/lock`. The kernel releases the
lock when a process exits, so it cannot leak. Removing an image requires an exclusive lock.

The owners of the files depend on the user namespace of the process that unpacks them. Processes
other than the host's root therefore use `fs-SUFFIX`, with one directory for each ID mapping.

A root directory is synced before it is published. The disposable file `fs.seal` has a hash of its
files' metadata. Each process compares that once, and unpacks the image again if a file has changed.
"""

from __future__ import annotations

import contextlib
import fcntl
import glob
import hashlib
import os
import time
import uuid
from collections.abc import Iterator

from actors import state_files
from actors.state_files import DamagedFile
from cluster.kubelet.images.documents import BadImage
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


def _seal_of(root: str) -> bytes:
    """Hash the name, size and change time of every file. Reading the contents would be too slow."""
    hasher, directories = hashlib.sha256(), [root]
    while directories:
        # An image can have directories that are unreadable, or too deep for a path.
        with contextlib.suppress(OSError):
            for entry in sorted(os.scandir(directories.pop()), key=lambda each: each.name):
                status = entry.stat(follow_symlinks=False)
                hasher.update(os.fsencode(f"{entry.name}/{status.st_size}/{status.st_ctime_ns}/"))
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
    return hasher.hexdigest().encode()


class Roots:
    def __init__(self, store: ImageStore, bounds: Bounds | None = None) -> None:
        self._store, self._bounds = store, bounds or Bounds()
        self._folder = os.path.join(store.folder, "roots")
        self._root_name = _root_name(id_maps.available())
        self._verified: set[str] = set()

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
            is_ready = image.image_id in self._verified and self.is_unpacked(image.image_id)
            if is_ready and self._is_current(image.image_id, lock):
                os.utime(self.path(image.image_id))
                return lock
            os.close(lock)
            with self._only_one(image.image_id):
                if not self._is_intact(image.image_id):
                    self._unpack(image)
                self._delete_replaced(image.image_id)
                self._verified.add(image.image_id)

    def _is_intact(self, image_id: str) -> bool:
        root = self.root(image_id)
        seal = state_files.read_disposable(f"{root}.seal", bytes)
        return self.is_unpacked(image_id) and (image_id in self._verified or seal == _seal_of(root))

    def _delete_replaced(self, image_id: str) -> None:
        replaced = glob.glob(f"{glob.escape(self.root(image_id))}.replaced-*")
        if replaced and not self.is_used(image_id):
            for path in replaced:
                _delete(path)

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
        root, name = self.root(image.image_id), image.image_id.removeprefix("sha256:")
        new = os.path.join(self._folder, f"new-{name}-{self._root_name}")
        records.remove_tree(new)  # A crash may have interrupted an earlier attempt.
        os.makedirs(new, mode=0o700)
        os.chmod(new, 0o755)
        try:
            self._apply_layers(image, new)
            os.makedirs(self.path(image.image_id), mode=0o700, exist_ok=True)
            with contextlib.suppress(FileNotFoundError):  # Containers may still use these files.
                os.rename(root, f"{root}.replaced-{uuid.uuid4().hex}")
            state_files.publish(new, root)
            state_files.write_disposable(f"{root}.seal", _seal_of(root))
        finally:
            records.remove_tree(new)

    def _apply_layers(self, image: StoredImage, root: str) -> None:
        totals = UnpackTotals()
        for layer, diff_id in zip(image.layers, image.config.diff_ids, strict=True):
            path = self._store.path(layer.digest)
            try:
                with open(path, "rb") as file:
                    unpack(file, root, self._bounds, totals, diff_id)
            except (BadImage, OSError):
                # All damaged layers go at once, so that one more pull is enough.
                lost = [each for each in image.layers if not self._store.verify(each.digest)]
                if layer not in lost:
                    raise
                raise DamagedFile(f"{path} is damaged: pull or load the image again") from None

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
            self._verified.discard(image_id)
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
