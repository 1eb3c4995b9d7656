"""The host's content-addressed image store: blobs and image names.

The directory is an OCI image layout (`oci-layout`, `index.json`, `blobs/sha256/HEX`), so other
tools can read it. The host's nodes and the `raykube` command share it. Writers lock the file
`lock`. Readers need no lock, because files are replaced atomically. Blobs and names are durable.
A blob that turns out to be damaged is deleted, so that the next pull or load replaces it. All calls
block.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import time
import uuid
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import IO

from actors import state_files
from cluster.kubelet.images import documents
from cluster.kubelet.images.documents import BadImage, Descriptor, ImageConfig, Manifest
from cluster.kubelet.images.names import Reference
from cluster.machinery.meta import Object

_NAME = "io.containerd.image.name"
_DIGEST = "dev.raykube.image.digest"
_LOADED = "dev.raykube.image.loaded"
_PART_AGE_S_MAX = 24 * 3600.0
_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True)
class StoredImage:
    """An image whose blobs are all in the store.

    `digests` holds the NAME@DIGEST references by which it was pulled.
    """

    manifest: Descriptor
    image_id: str
    tags: tuple[str, ...]
    digests: tuple[str, ...]
    size_bytes: int
    config: ImageConfig
    layers: tuple[Descriptor, ...]
    loaded: bool = False
    """Loaded by a user. It is never garbage-collected, because no registry may have it."""

    def is_named(self, name: Reference) -> bool:
        if name.digest:
            return f"{name.name}@{name.digest}" in self.digests
        return name.tagged in self.tags


class ImageStore:
    def __init__(self, folder: str) -> None:
        self.folder = os.path.abspath(folder)
        self._blobs = os.path.join(self.folder, "blobs", "sha256")
        self._index = os.path.join(self.folder, "index.json")
        self._read: tuple[tuple[int, int], list[StoredImage]] | None = None

    def create(self) -> None:
        """Create the store with owner-only access, since layers may contain setuid programs."""
        state_files.make_directory(self._blobs)
        os.chmod(self.folder, 0o700)
        state_files.write_disposable(
            os.path.join(self.folder, "oci-layout"), b'{"imageLayoutVersion": "1.0.0"}'
        )

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Hold the lock that is needed to change names or remove blobs."""
        self.create()
        with open(os.path.join(self.folder, "lock"), "w", encoding="utf-8") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    # Blobs.

    def path(self, digest: str) -> str:
        return os.path.join(self._blobs, digest.removeprefix("sha256:"))

    def has(self, digest: str) -> bool:
        return os.path.exists(self.path(digest))

    def read(self, digest: str) -> bytes:
        """Read a small blob. Raises BadImage if it is missing or too large."""
        try:
            with open(self.path(digest), "rb") as file:
                data = file.read(documents.DOCUMENT_SIZE_BYTES_MAX + 1)
        except FileNotFoundError:
            raise BadImage(f"blob {self.path(digest)} is missing") from None
        if documents.digest_of(data) != digest:
            cause = "too large for a document" if self.verify(digest) else "damaged"
            raise BadImage(f"blob {self.path(digest)} is {cause}")
        return data

    def verify(self, digest: str) -> bool:
        """Return whether a blob is present and intact, and delete it if it is damaged."""
        with contextlib.suppress(FileNotFoundError):
            if _describe_file(self.path(digest)).digest == digest:
                return True
            os.unlink(self.path(digest))
        self._read = None
        return False

    def add(self, data: bytes) -> str:
        """Store a small blob and return its digest."""
        digest = documents.digest_of(data)
        if not self.verify(digest):
            state_files.write_durable(self.path(digest), data)
        return digest

    def add_stream(self, chunks: Iterable[bytes], wanted: Descriptor | None = None) -> Descriptor:
        """Store a blob from chunks. Raises BadImage if it does not match `wanted`."""
        self.create()
        path = os.path.join(self.folder, f"new-{uuid.uuid4().hex}")
        size, hasher = 0, hashlib.sha256()
        try:
            with open(path, "xb") as file:
                for chunk in chunks:
                    size += len(chunk)
                    if wanted is not None and size > wanted.size_bytes:
                        raise BadImage(f"blob {wanted.digest} is longer than announced")
                    hasher.update(chunk)
                    file.write(chunk)
            found = Descriptor("sha256:" + hasher.hexdigest(), size)
            if wanted is not None and (found.digest, size) != (wanted.digest, wanted.size_bytes):
                raise BadImage(f"blob {wanted.digest}: got {size} bytes with digest {found.digest}")
            state_files.publish(path, self.path(found.digest))
            return found
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)

    def part_path(self, digest: str) -> str:
        """Return the path of a blob's partial download."""
        return self.path(digest) + ".part"

    def finish_part(self, wanted: Descriptor) -> None:
        """Verify and commit a download. Raises BadImage and discards it on a mismatch."""
        part = self.part_path(wanted.digest)
        actual = _describe_file(part)
        if (actual.digest, actual.size_bytes) != (wanted.digest, wanted.size_bytes):
            os.unlink(part)
            text = f"got {actual.size_bytes} bytes with digest {actual.digest}"
            raise BadImage(f"blob {wanted.digest}: {text}")
        state_files.publish(part, self.path(wanted.digest))

    def manifest(self, digest: str) -> Manifest:
        return documents.manifest(documents.decode(self.read(digest)))

    # Names.

    def images(self) -> list[StoredImage]:
        """Return all stored images, skipping those with corrupt files."""
        state = (0, 0)
        with contextlib.suppress(FileNotFoundError):
            status = os.stat(self._index)
            state = (status.st_ino, status.st_mtime_ns)
        if (cached := self._read) is None or cached[0] != state:
            entries = state_files.salvage_record(self._index, _parse_index) or []
            cached = self._read = (state, _load(self, entries))
        return list(cached[1])

    def lost(self) -> dict[str, str]:
        """Describe, by name, the loaded images whose blobs are lost. Raises DamagedFile."""
        intact = {name for image in self.images() for name in (*image.tags, *image.digests)}
        problems = {}
        for entry in self._entries():
            name = _name_of(entry)
            if name not in intact and _LOADED in (entry.get("annotations") or {}):
                try:
                    _stored(self, documents.index({"manifests": [entry]})[0], [entry])
                except BadImage as error:
                    remedy = "load it again, or remove it with `raykube images remove`"
                    problems[name] = f"the loaded image {name} is damaged ({error}): {remedy}"
                else:  # The user has put the blob back.
                    self._read = None
        return problems

    def forget_name(self, name: str) -> None:
        with self.locked():
            self._write_entries([each for each in self._entries() if _name_of(each) != name])

    def find(self, name: Reference) -> StoredImage | None:
        return next((image for image in self.images() if image.is_named(name)), None)

    def by_id(self, image_id: str) -> StoredImage | None:
        return next((image for image in self.images() if image.image_id == image_id), None)

    def name(
        self, manifest: Descriptor, names: Iterable[Reference], *, loaded: bool = False
    ) -> StoredImage:
        """Add names for an image to the store's index. Raises BadImage.

        All of the image's blobs must already be stored. A tag that points to another image is moved
        to this one. If a name includes a digest, it is the digest by which the image was pulled.
        """
        stored = _stored(self, manifest, [])
        with self.locked():
            entries = self._entries()
            for name in names:
                entries = [e for e in entries if not _is_replaced(e, name, manifest.digest)]
                entries.append(_entry(manifest, name, loaded=loaded))
            self._write_entries(entries)
        return self.by_id(stored.image_id) or stored

    def forget(self, image_id: str) -> None:
        """Remove an image's names and the blobs that no other image needs."""
        with self.locked():
            images = self.images()
            gone = [image for image in images if image.image_id == image_id]
            digests = {image.manifest.digest for image in gone}
            entries = self._entries()
            digests |= {e["digest"] for e in entries if self._config_of(e) == image_id}
            self._write_entries([e for e in entries if e.get("digest") not in digests])
            left = _needed(image for image in images if image.image_id != image_id)
            for digest in (_needed(gone) | digests) - left:
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(self.path(digest))

    def _config_of(self, entry: Object) -> str:
        try:
            return self.manifest(str(entry.get("digest"))).config.digest
        except BadImage:
            return ""

    def collect(self) -> int:
        """Remove unused blobs and abandoned downloads, and return the bytes freed.

        Recent blobs are kept, because a pull writes its blobs before its names.
        """
        with self.locked():
            used = _needed(_load(self, self._entries()))
            return sum(_remove_old(entry, used) for entry in list(os.scandir(self._blobs)))

    def _entries(self) -> list[Object]:
        remedy = """write `{"manifests": []}` to it, and load your images again"""
        return state_files.read_record(self._index, _parse_index, remedy) or []

    def _write_entries(self, entries: list[Object]) -> None:
        value = {"schemaVersion": 2, "mediaType": documents.OCI_INDEX, "manifests": entries}
        state_files.write_record(self._index, value)
        self._read = None


def _parse_index(index: Object) -> list[Object]:
    return [entry for entry in index["manifests"] if isinstance(entry, dict)]


def _name_of(entry: Object) -> str:
    annotations = entry.get("annotations") or {}
    return str(annotations.get(_NAME) or annotations.get(_DIGEST))


def _describe_file(path: str) -> Descriptor:
    with open(path, "rb") as file:
        return Descriptor("sha256:" + hashlib.file_digest(file, "sha256").hexdigest(), file.tell())


def _needed(images: Iterable[StoredImage]) -> set[str]:
    """Return the digests of these images' blobs."""
    found = set()
    for image in images:
        found |= {image.manifest.digest, image.image_id, *(each.digest for each in image.layers)}
    return found


_YOUNG_S = 3600.0


def _remove_old(entry: os.DirEntry[str], used: set[str]) -> int:
    found = entry.stat()
    limit_s = _PART_AGE_S_MAX if entry.name.endswith(".part") else _YOUNG_S
    age_s = time.time() - found.st_mtime
    if "sha256:" + entry.name in used or age_s < limit_s:
        return 0
    os.unlink(entry.path)
    return found.st_size


def _load(store: ImageStore, entries: list[Object]) -> list[StoredImage]:
    by_digest: dict[str, list[Object]] = {}
    for entry in entries:
        by_digest.setdefault(str(entry.get("digest")), []).append(entry)
    images: dict[str, StoredImage] = {}
    for found in by_digest.values():
        with contextlib.suppress(BadImage, OSError):
            image = _stored(store, documents.index({"manifests": found[:1]})[0], found)
            images[image.image_id] = _together(images.get(image.image_id), image)
    return list(images.values())


def _together(one: StoredImage | None, other: StoredImage) -> StoredImage:
    """Merge the tags and digests of two store entries for the same image."""
    if one is None:
        return other
    tags = tuple(dict.fromkeys(one.tags + other.tags))
    digests = tuple(dict.fromkeys(one.digests + other.digests))
    return replace(one, tags=tags, digests=digests, loaded=one.loaded or other.loaded)


def _stored(store: ImageStore, descriptor: Descriptor, entries: list[Object]) -> StoredImage:
    manifest = store.manifest(descriptor.digest)
    config = documents.config(documents.decode(store.read(manifest.config.digest)))
    if len(config.diff_ids) != len(manifest.layers):
        raise BadImage("the config and the manifest name different numbers of layers")
    for layer in manifest.layers:
        if not store.has(layer.digest):
            raise BadImage(f"blob {store.path(layer.digest)} is missing")
    notes = [entry.get("annotations") or {} for entry in entries]
    return StoredImage(
        manifest=replace(descriptor, annotations={}),
        image_id=manifest.config.digest,
        tags=tuple(dict.fromkeys(note[_NAME] for note in notes if note.get(_NAME))),
        digests=tuple(dict.fromkeys(note[_DIGEST] for note in notes if note.get(_DIGEST))),
        size_bytes=manifest.config.size_bytes + sum(each.size_bytes for each in manifest.layers),
        config=config,
        layers=manifest.layers,
        loaded=any(_LOADED in note for note in notes),
    )


def _entry(manifest: Descriptor, name: Reference, *, loaded: bool) -> Object:
    notes = {_LOADED: "true"} if loaded else {}
    if name.tag:
        notes[_NAME] = name.tagged
    if name.digest:
        notes[_DIGEST] = f"{name.name}@{name.digest}"
    kind = manifest.media_type or documents.OCI_MANIFEST
    found = {"mediaType": kind, "digest": manifest.digest, "size": manifest.size_bytes}
    return found | {"annotations": notes}


def _is_replaced(entry: Object, name: Reference, digest: str) -> bool:
    """Whether adding the image name `name` makes this entry of `index.json` obsolete.

    This is the case if the entry has the same tag, or the same name and digest.
    """
    notes = entry.get("annotations") or {}
    if name.tag:
        return bool(notes.get(_NAME) == name.tagged)
    same = entry.get("digest") == digest and _NAME not in notes
    return bool(same and notes.get(_DIGEST) == f"{name.name}@{name.digest}")


def read_chunks(file: IO[bytes]) -> Iterator[bytes]:
    while chunk := file.read(_CHUNK_BYTES):
        yield chunk
