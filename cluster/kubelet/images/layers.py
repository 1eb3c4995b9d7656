"""Unpacks the layers of an untrusted image into one directory.

Every path in a layer is resolved by file descriptor, one component at a time, as if the directory
were `/`. The kernel is never asked to follow a symbolic link or `..`. Attributes are set through an
entry's descriptor when the entry is created, because a later entry may replace any part of its
path. Device nodes are skipped, since containers have their own /dev. Sizes and counts are bounded.
Whiteouts and ordering follow "Image Layer Filesystem Changeset" in the OCI image specification.
"""

from __future__ import annotations

import contextlib
import errno
import gzip
import hashlib
import io
import lzma
import os
import shutil
import stat
import tarfile
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import IO, cast

from actors.zstandard import zstd
from cluster.kubelet.images.documents import BadImage
from cluster.kubelet.runtimes.helpers import id_maps

_WHITEOUT = ".wh."
_OPAQUE = ".wh..wh..opq"
_METADATA_SIZE_BYTES_MAX = 1 << 20
_COPY_BYTES = 1 << 20
_DISK_LEFT_BYTES = 512 << 20
_LINKS_MAX = 255
_DEPTH_MAX = 256
_PATH_BYTES_MAX = 4095
_NO_FOLLOW = os.O_NOFOLLOW | os.O_CLOEXEC
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | _NO_FOLLOW
_XATTR = "SCHILY.xattr."
_XATTRS_KEPT = ("security.capability", "user.")

_EXTENSIONS = (
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
    tarfile.SOLARIS_XHDTYPE,
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
)
_ZSTD, _ZSTD_SKIPPABLE = b"\x28\xb5\x2f\xfd", b"\x2a\x4d\x18"
_ZSTD_OPTIONS: Mapping[int, int] = {zstd.DecompressionParameter.window_log_max: 27}
"""Limits the window to 128 MiB, which is what zstd's highest levels need."""
_MALFORMED = (
    tarfile.TarError,
    EOFError,
    gzip.BadGzipFile,
    zlib.error,
    lzma.LZMAError,
    zstd.ZstdError,
    ValueError,
    OverflowError,
    RecursionError,
)
_IMPOSSIBLE = (FileNotFoundError, NotADirectoryError, FileExistsError, IsADirectoryError)


@dataclass(frozen=True)
class Bounds:
    """Limits for all unpacked layers of an image together."""

    size_bytes: int = 32 << 30
    entries: int = 2_000_000


@dataclass
class UnpackTotals:
    """Running totals while unpacking an image. `skipped` counts device nodes and invalid names."""

    size_bytes: int = 0
    entries: int = 0
    skipped: int = 0


class _Member(tarfile.TarInfo):
    """A tar header that limits the size of extended headers, which tarfile reads into memory."""

    def _proc_member(self, tar: tarfile.TarFile) -> tarfile.TarInfo:
        if self.type in _EXTENSIONS and self.size > _METADATA_SIZE_BYTES_MAX:
            raise tarfile.HeaderError("an extended header is too large")
        return super()._proc_member(tar)  # type: ignore[misc, no-any-return]


class _HashingReader(io.RawIOBase):
    """A stream wrapper that computes the digest and the length."""

    def __init__(self, source: IO[bytes], size_bytes_max: int) -> None:
        self._source, self._left = source, size_bytes_max
        self._hasher = hashlib.sha256()

    def read(self, size: int = -1) -> bytes:
        data = self._source.read(_COPY_BYTES if size < 0 else size)
        self._left -= len(data)
        if self._left < 0:
            raise BadImage("the unpacked layers exceed the size limit")
        self._hasher.update(data)
        return data

    def digest(self) -> str:
        """Return the digest of the whole stream, including data after the archive."""
        while self.read(_COPY_BYTES):
            pass
        return "sha256:" + self._hasher.hexdigest()


def decompressed(file: IO[bytes]) -> IO[bytes]:
    """Decompress a file according to its magic bytes, regardless of its media type."""
    head = file.read(6)
    file.seek(0)
    if head[:2] == b"\x1f\x8b":
        return cast(IO[bytes], gzip.GzipFile(fileobj=file, mode="rb"))
    if head[:4] == _ZSTD or head[1:4] == _ZSTD_SKIPPABLE:
        return cast(IO[bytes], zstd.ZstdFile(file, "rb", options=_ZSTD_OPTIONS))
    if head == b"\xfd7zXZ\x00":
        return lzma.LZMAFile(file)
    return file


def unpack(
    layer: IO[bytes], root: str, bounds: Bounds, so_far: UnpackTotals, diff_id: str = ""
) -> None:
    """Unpack one layer into `root`.

    Raises BadImage if it is invalid or does not match `diff_id`.
    """
    try:
        # Allow for tar headers and padding in addition to the file contents.
        most = (bounds.size_bytes - so_far.size_bytes) + (bounds.entries + 1) * 2048
        stream = _HashingReader(decompressed(layer), most)
        with (
            _opened(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC) as descriptor,
            tarfile.open(fileobj=stream, mode="r|", tarinfo=_Member, errorlevel=2) as tar,
        ):
            _Layer(tar, descriptor, bounds, so_far).run()
        found = stream.digest()
    except _MALFORMED as error:
        raise BadImage(f"a layer is malformed: {error}") from None
    if diff_id and found != diff_id:
        raise BadImage(
            f"a layer's digest differs from the image config: {found} instead of {diff_id}"
        )


@dataclass(frozen=True)
class _Entry:
    """A directory entry, identified by its open parent directory and its path from the root.

    The path contains no symbolic links.
    """

    parent: int
    path: tuple[str, ...]

    @property
    def name(self) -> str:
        return self.path[-1]

    def is_directory(self) -> bool:
        try:
            return stat.S_ISDIR(os.lstat(self.name, dir_fd=self.parent).st_mode)
        except FileNotFoundError:
            return False

    def open(self, flags: int) -> contextlib.AbstractContextManager[int]:
        return _opened(self.name, flags | _NO_FOLLOW, self.parent)

    def remove(self) -> None:
        if self.is_directory():
            shutil.rmtree(self.name, dir_fd=self.parent)
        else:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self.name, dir_fd=self.parent)


class _Layer:
    def __init__(
        self, tar: tarfile.TarFile, root: int, bounds: Bounds, so_far: UnpackTotals
    ) -> None:
        self._tar, self._root, self._bounds, self._so_far = tar, root, bounds, so_far
        self._own: set[tuple[str, ...]] = set()
        """Paths that this layer wrote, and their parents. Whiteouts do not remove these paths."""
        self._ids = id_maps.available()

    def run(self) -> None:
        for member in self._tar:
            self._tar.members = []  # type: ignore[attr-defined]  # the library keeps them all
            self._so_far.entries += 1
            if self._so_far.entries > self._bounds.entries:
                raise BadImage(f"more than {self._bounds.entries} files")
            self._apply(member)

    def _apply(self, member: tarfile.TarInfo) -> None:
        parts = _parts(member.name)
        if not parts:
            if member.isdir():
                self._set_attributes(self._root, member)
            return
        try:
            with _located(self._root, parts, create=True) as entry, _times_kept(entry.parent):
                if entry.name.startswith(_WHITEOUT):
                    self._whiteout(entry)
                else:
                    self._write(member, entry)
        except (*_IMPOSSIBLE, ValueError) as error:
            raise BadImage(f"{member.name!r} cannot be unpacked: {error}") from None
        except OSError as error:
            if error.errno in (errno.ENAMETOOLONG, errno.ELOOP):
                raise BadImage(f"{member.name!r} cannot be unpacked: {error}") from None
            raise

    def _whiteout(self, marker: _Entry) -> None:
        if marker.name == _OPAQUE:
            self._hide_children(marker.parent, marker.path[:-1])
            return
        target = marker.name.removeprefix(_WHITEOUT)
        if target in ("", ".", ".."):
            raise BadImage(f"invalid whiteout {marker.name!r}")
        if not target.startswith(_WHITEOUT):  # Names with a double prefix are aufs metadata.
            self._hide(_Entry(marker.parent, (*marker.path[:-1], target)))

    def _hide(self, entry: _Entry) -> None:
        """Apply a whiteout: remove what lower layers put at `entry`, but keep this layer's
        files.
        """
        if entry.path not in self._own:
            entry.remove()
        elif entry.is_directory():
            with entry.open(_DIRECTORY) as directory, _times_kept(directory):
                self._hide_children(directory, entry.path)

    def _hide_children(self, directory: int, path: tuple[str, ...]) -> None:
        for name in os.listdir(directory):
            self._hide(_Entry(directory, (*path, name)))

    def _write(self, member: tarfile.TarInfo, entry: _Entry) -> None:
        if member.isdir():
            create = self._directory
        elif member.isreg():
            create = self._file
        elif member.issym():
            create = self._symbolic_link
        elif member.islnk():
            create = self._hard_link
        elif member.isfifo():
            create = self._fifo
        else:
            self._so_far.skipped += 1
            return
        if not (member.isdir() and entry.is_directory()):
            entry.remove()
        create(member, entry)
        path = entry.path
        while path and path not in self._own:
            self._own.add(path)
            path = path[:-1]

    def _directory(self, member: tarfile.TarInfo, entry: _Entry) -> None:
        with contextlib.suppress(FileExistsError):
            os.mkdir(entry.name, 0o700, dir_fd=entry.parent)
        with entry.open(_DIRECTORY) as directory:
            self._set_attributes(directory, member)

    def _file(self, member: tarfile.TarInfo, entry: _Entry) -> None:
        self._count(member.size)
        disk = os.statvfs(self._root)
        if member.size > disk.f_bavail * disk.f_frsize - _DISK_LEFT_BYTES:
            raise OSError(errno.ENOSPC, "the disk is too full for the image")
        source = self._tar.extractfile(member)
        assert source is not None
        with entry.open(os.O_WRONLY | os.O_CREAT | os.O_EXCL) as file:
            with open(file, "wb", closefd=False) as target:
                shutil.copyfileobj(source, target, _COPY_BYTES)
            self._set_attributes(file, member)

    def _count(self, size_bytes: int) -> None:
        self._so_far.size_bytes += size_bytes
        if size_bytes < 0 or self._so_far.size_bytes > self._bounds.size_bytes:
            raise BadImage(f"more than {self._bounds.size_bytes} bytes when unpacked")

    def _fifo(self, member: tarfile.TarInfo, entry: _Entry) -> None:
        os.mkfifo(entry.name, 0o600, dir_fd=entry.parent)
        with entry.open(os.O_RDONLY | os.O_NONBLOCK) as fifo:
            self._set_attributes(fifo, member)

    def _symbolic_link(self, member: tarfile.TarInfo, entry: _Entry) -> None:
        """Create a symbolic link. Any target is safe, because `_located` never leaves the root."""
        if not member.linkname or len(os.fsencode(member.linkname)) > _PATH_BYTES_MAX:
            raise BadImage(f"{member.name!r}: invalid link")
        name, parent = entry.name, entry.parent
        os.symlink(member.linkname, name, dir_fd=parent)
        if not self._ids.is_single:
            os.chown(name, *self._owner(member), dir_fd=parent, follow_symlinks=False)
        with contextlib.suppress(OverflowError, OSError):
            os.utime(name, _times(member), dir_fd=parent, follow_symlinks=False)

    def _hard_link(self, member: tarfile.TarInfo, entry: _Entry) -> None:
        parts = _parts(member.linkname)
        if not parts:
            raise BadImage(f"{member.name!r} links to the root")
        with _located(self._root, parts, create=False) as source:
            if source.is_directory():
                raise BadImage(f"{member.name!r} is a hard link to a directory")
            os.link(
                source.name,
                entry.name,
                src_dir_fd=source.parent,
                dst_dir_fd=entry.parent,
                follow_symlinks=False,
            )

    def _owner(self, member: tarfile.TarInfo) -> tuple[int, int]:
        """Return the arguments for chown. Root keeps a file whose ID the namespace does not map."""
        uid, gid = _id(member.uid), _id(member.gid)
        return uid if self._ids.has_uid(uid) else -1, gid if self._ids.has_gid(gid) else -1

    def _set_attributes(self, descriptor: int, member: tarfile.TarInfo) -> None:
        """Set the owner, extended attributes, mode and times of an open file."""
        if self._ids.is_single:
            # One user owns all files, and must be able to copy and remove them without privileges.
            os.chmod(descriptor, member.mode & 0o1777 | (0o700 if member.isdir() else 0o600))
        else:
            # The owner comes first, because chown clears set-user-ID bits and file capabilities.
            os.chown(descriptor, *(owner := self._owner(member)))
            _set_extended_attributes(descriptor, member)
            os.chmod(descriptor, member.mode & (0o1777 if -1 in owner else 0o7777))
        with contextlib.suppress(OverflowError, OSError):
            os.utime(descriptor, _times(member))


def _set_extended_attributes(descriptor: int, member: tarfile.TarInfo) -> None:
    for key, value in member.pax_headers.items():
        name = key.removeprefix(_XATTR)
        if key.startswith(_XATTR) and name.startswith(_XATTRS_KEPT):
            with contextlib.suppress(OSError):  # Some file systems have no extended attributes.
                os.setxattr(descriptor, name, value.encode("utf-8", "surrogateescape"))


def _times(member: tarfile.TarInfo) -> tuple[float, float]:
    time_s = min(max(member.mtime, 0), 2**33)
    return time_s, time_s


def _id(number: int) -> int:
    if not 0 <= number < 2**32 - 1:
        raise BadImage(f"invalid owner {number}")
    return number


def _parts(name: str) -> list[str]:
    """Split an archive path into components. `..` never escapes the root."""
    if "\0" in name:
        raise BadImage("a name with a zero byte")
    found: list[str] = []
    for part in name.split("/"):
        if part == "..":
            del found[-1:]
        elif part not in ("", "."):
            found.append(part)
    if len(found) > _DEPTH_MAX:
        raise BadImage(f"a path deeper than {_DEPTH_MAX} directories")
    return found


@contextlib.contextmanager
def _located(root: int, parts: Sequence[str], *, create: bool) -> Iterator[_Entry]:
    """Open the parent directory of a path. If `create` is set, create missing directories."""
    with contextlib.ExitStack() as stack:
        path = (*_resolve(root, parts[:-1]), parts[-1])
        parent = root
        for name in path[:-1]:
            if create:
                _ensure_directory(_Entry(parent, (name,)))
            parent = stack.enter_context(_opened(name, _DIRECTORY, parent))
        yield _Entry(parent, path)


def _ensure_directory(entry: _Entry) -> None:
    if not entry.is_directory():
        with _times_kept(entry.parent):
            entry.remove()  # A lower layer may have a file where this layer implies a directory.
            os.mkdir(entry.name, 0o700, dir_fd=entry.parent)
        with entry.open(_DIRECTORY) as directory:
            os.chmod(directory, 0o755)  # Unlike mkdir, chmod ignores the umask.


def _resolve(root: int, parts: Sequence[str]) -> list[str]:
    """Resolve the symbolic links in a path, as if the directory `root` were `/`.

    The path is given and returned as a list of components. Components that do not exist are
    returned unchanged. Raises ValueError.
    """
    waiting, links = list(reversed(parts)), 0
    path: list[str] = []
    directories: list[int] = []  # One descriptor for each leading component of `path` that exists.
    try:
        while waiting:
            name = waiting.pop()
            parent = directories[-1] if directories else root
            exists = len(directories) == len(path)
            if name == "..":
                del path[-1:]
            elif exists and (target := _link_target(parent, name)):
                links += 1
                path = [] if target.startswith("/") else path
                waiting += [each for each in reversed(target.split("/")) if each not in ("", ".")]
            else:
                path.append(name)
                if exists:
                    with contextlib.suppress(FileNotFoundError, NotADirectoryError):
                        directories.append(os.open(name, _DIRECTORY, dir_fd=parent))
            while len(directories) > len(path):
                os.close(directories.pop())
            if links > _LINKS_MAX:
                raise ValueError(f"the path has more than {_LINKS_MAX} symbolic links")
            if len(path) > _DEPTH_MAX:
                raise ValueError(f"the path is more than {_DEPTH_MAX} directories deep")
    finally:
        for directory in directories:
            os.close(directory)
    if len(os.fsencode("/".join(path))) > _PATH_BYTES_MAX:
        raise ValueError(f"the path is longer than {_PATH_BYTES_MAX} bytes")
    return path


def _link_target(directory: int, name: str) -> str:
    """Return the target of a symbolic link, or "" if `name` is missing or is not a link."""
    try:
        return os.readlink(name, dir_fd=directory)
    except OSError:
        return ""


@contextlib.contextmanager
def _opened(name: str, flags: int, directory: int | None = None) -> Iterator[int]:
    descriptor = os.open(name, flags, 0o600, dir_fd=directory)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _times_kept(directory: int) -> Iterator[None]:
    """Restore the times of a directory after changing its entries."""
    before = os.fstat(directory)
    yield
    os.utime(directory, ns=(before.st_atime_ns, before.st_mtime_ns))
