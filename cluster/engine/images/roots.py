"""Provides the unpacked layers of images, and deletes the unreachable ones. All calls block.

Kubelets and container monitors that use the image with the ID HEX hold a shared lock on
`STORE/roots/HEX/lock`. The kernel releases the lock when a process exits, so it cannot leak.
`STORE/roots/HEX/layers` lists the layers, which a container keeps even if its image loses its name.

Earlier releases unpacked a whole image to `STORE/roots/HEX/fs*`, and used the same lock.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import subprocess
import uuid
from collections.abc import Callable, Sequence
from pathlib import Path

from actors import files, state_files
from actors.hosts.child import python_command
from actors.state_files import DamagedFile
from cluster.engine.images import unpacker
from cluster.engine.images.documents import BadImage
from cluster.engine.images.layers import Bounds
from cluster.engine.images.store import ImageStore, StoredImage
from cluster.engine.images.unpacker import LayerJob


class InUse(Exception):
    """The image cannot be removed because a container is using it."""


def layer_keys(image: StoredImage) -> list[str]:
    """Return the directory names of an image's layers, lowest first.

    A key covers the lower layers, whose links and directories decide how a layer is unpacked. It
    also covers the blob, so that an image cannot obtain a layer by only claiming its diff ID.
    """
    keys = [""]
    for layer, diff_id in zip(image.layers, image.config.diff_ids, strict=True):
        keys.append(hashlib.sha256(ascii((keys[-1], layer.digest, diff_id)).encode()).hexdigest())
    return keys[1:]


class Roots:
    def __init__(
        self, store: ImageStore, bounds: Bounds | None = None, launcher: Sequence[str] = ()
    ) -> None:
        """`launcher` is a command prefix that gives another process the nodes' ID mapping."""
        self._store, self._bounds, self._launcher = store, bounds or Bounds(), launcher
        self._roots, self._layers = Path(store.folder, "roots"), Path(store.folder, "layers")
        self._tree_name = unpacker.tree_name()
        self._verified: set[str] = set()

    def lock_path(self, image_id: str) -> Path:
        return self._roots / image_id.removeprefix("sha256:") / "lock"

    def layers(self, image: StoredImage) -> list[str]:
        """Return the directories of an image's layers, top first. There is at least one."""
        trees = [f"{self._layers}/{key}/{self._tree_name}" for key in reversed(layer_keys(image))]
        return trees or [str(self.lock_path(image.image_id).with_name("empty"))]

    def is_unpacked(self, image: StoredImage) -> bool:
        """Whether all layers are present, and this process has had them checked."""
        is_verified = self._verified.issuperset(layer_keys(image))
        return is_verified and all(map(os.path.isdir, self.layers(image)))

    def is_mountable(self, image: StoredImage) -> bool:
        """Whether overlayfs understands the whiteouts of an unpacked image."""
        seal = unpacker.read_seal(self.layers(image)[0])
        return seal is None or not seal[1].portable_whiteouts

    def is_used(self, image_id: str) -> bool:
        return files.is_locked(self.lock_path(image_id))

    def use(self, image: StoredImage, on_read: Callable[[int], None] = lambda _bytes: None) -> int:
        """Unpack an image if needed, and take a shared lock on it. Raises BadImage or OSError.

        Return the lock's file descriptor, which the caller must close.
        """
        lock = self._hold(image)
        try:
            if not self.is_unpacked(image):
                with self._store.lease(layer.digest for layer in image.layers):
                    self._unpack(image, on_read)
        except BaseException:
            os.close(lock)
            raise
        return lock

    def _hold(self, image: StoredImage) -> int:
        path, keys = self.lock_path(image.image_id), set(layer_keys(image))
        with self._store.locked():
            os.makedirs(path.parent, mode=0o700, exist_ok=True)
            if not keys:
                path.with_name("empty").mkdir(exist_ok=True)
                path.with_name("empty").chmod(0o755)
            # Images with one ID have different keys if their layers are compressed differently.
            if not keys <= (listed := _listed_keys(path.parent)):
                state_files.write_disposable_json(path.with_name("layers"), sorted(keys | listed))
            return files.share_lock(path)

    def _unpack(self, image: StoredImage, on_read: Callable[[int], None]) -> None:
        self._bounds.check_size(image.size_bytes)
        keys = layer_keys(image)
        blobs = [self._store.path(layer.digest) for layer in image.layers]
        jobs = [
            LayerJob(str(self._layers / key), blob, diff_id, key in self._verified)
            for key, blob, diff_id in zip(keys, blobs, image.config.diff_ids, strict=True)
        ]
        try:
            self._run_unpacker(jobs, on_read)
        except (BadImage, OSError):
            # All damaged layers go at once, so that one more pull is enough.
            if lost := [each for each in image.layers if not self._store.verify(each.digest)]:
                path = self._store.path(lost[0].digest)
                raise DamagedFile(f"{path} is damaged: pull or load the image again") from None
            raise
        self._verified.update(keys)

    def _run_unpacker(self, jobs: Sequence[LayerJob], on_read: Callable[[int], None]) -> None:
        command = [*self._launcher, *python_command(f"{unpacker.__name__}:main")]
        pipe, cause = subprocess.PIPE, ""
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT) as child:
            assert child.stdin is not None
            assert child.stdout is not None
            with contextlib.suppress(BrokenPipeError), child.stdin as request:
                request.write(json.dumps({"layers": jobs, "bounds": vars(self._bounds)}).encode())
            for line in child.stdout:
                if line.strip().isdigit():
                    on_read(int(line))
                else:
                    cause = line.decode(errors="replace").strip()
        if child.returncode == unpacker.BAD_IMAGE:
            raise BadImage(cause)
        if child.returncode:
            raise OSError(cause or f"the unpacking process exited with code {child.returncode}")

    def remove(self, image_id: str) -> None:
        """Remove an image with its names, and free its space. Raises InUse."""
        if self.is_used(image_id):
            raise InUse(f"image {image_id} is in use")
        self._store.forget(image_id)
        self.collect()

    def collect(self, *, former_trees: bool = False) -> None:
        """Delete the blobs and layers that neither a named image nor a container needs.

        `former_trees` also deletes the unused trees of earlier releases. An image volume does not
        lock such a tree while its kubelet restarts, so a starting kubelet must not set this.
        """
        self._store.collect()
        with self._store.locked():
            images = self._store.images()
            named = {self.lock_path(image.image_id).parent for image in images}
            used: set[str] = set()
            for root in _list(self._roots):
                if root.is_dir() and files.is_locked(root / "lock"):
                    used |= _listed_keys(root)
                elif root not in named or (former_trees and any(root.glob("fs*"))):
                    self._discard(root)
            reachable = used.union(*map(layer_keys, images))
            for layer in _list(self._layers):
                if layer.name not in reachable:
                    self._discard(layer)
                elif layer.name not in used:
                    for tree in [*layer.glob("*.replaced-*"), *layer.glob("*.new")]:
                        self._discard(tree)
        self._empty_trash()

    def _discard(self, path: Path) -> None:
        # Files of another ID mapping are left to the kubelet that created them.
        with contextlib.suppress(PermissionError, FileNotFoundError):
            path.rename(Path(self._store.folder, f"trash-{uuid.uuid4().hex}"))

    def _empty_trash(self) -> None:
        if trash := [path.name for path in Path(self._store.folder).glob("trash-*")]:
            removal = [*self._launcher, "rm", "-rf", "--", *trash]
            subprocess.run(removal, cwd=self._store.folder, capture_output=True, check=False)


def _listed_keys(root: Path) -> set[str]:
    return state_files.read_disposable_json(root / "layers", set[str]) or set()


def _list(directory: Path) -> list[Path]:
    return list(directory.iterdir()) if directory.is_dir() else []
