"""Copies the visible files of a stack of layers into one directory. All calls block."""

from __future__ import annotations

import contextlib
import fcntl
import os
import stat
from collections.abc import Sequence

from cluster.engine.images import layer_stack
from cluster.engine.images.layer_stack import StackEntry, opened

_FICLONE = 0x40049409
_COPY_BYTES = 1 << 30


def flatten(
    layers: Sequence[str], target: str, path: str = "/", *, link_from_bytes: int | None = None
) -> set[int]:
    """Fill the empty directory `target` with the directory at `path`, if any. Raises OSError.

    Files of at least `link_from_bytes` become hard links where possible, so they must never be
    changed. Return the inodes of those files.
    """
    with layer_stack.open_root(layers) as root, opened(f"{target}/.", os.O_DIRECTORY) as top:
        source = layer_stack.look_up(root, path)
        copy = _Copy(top, link_from_bytes)
        if source is not None and source.is_directory:
            copy.fill(source, "")
        return copy.linked


def copy_attributes(source: StackEntry, target: int) -> None:
    """Copy the owner, extended attributes, mode and times to an open file."""
    status = source.status
    with contextlib.suppress(PermissionError):
        os.chown(target, status.st_uid, status.st_gid)
    with source.open() as original, contextlib.suppress(OSError):
        for name in os.listxattr(original):
            if name.startswith(("user.", "security.capability")):
                os.setxattr(target, name, os.getxattr(original, name))
    os.chmod(target, stat.S_IMODE(status.st_mode))
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))


class _Copy:
    def __init__(self, top: int, link_from_bytes: int | None) -> None:
        self._top, self._link_from_bytes = top, link_from_bytes
        self.linked: set[int] = set()
        self._copies: dict[int, str] = {}
        """The first copy of each inode that has several names."""

    def fill(self, directory: StackEntry, prefix: str) -> None:
        for name, entry in directory.children().items():
            path = prefix + name
            if entry.is_directory:
                os.mkdir(path, 0o700, dir_fd=self._top)
                self.fill(entry, f"{path}/")
            elif stat.S_ISREG(entry.status.st_mode):
                self._copy_file(entry, path)
            else:
                self._copy_special_file(entry, path)
        with opened(f"{prefix}.", os.O_DIRECTORY, self._top) as target:
            copy_attributes(directory, target)

    def _copy_file(self, entry: StackEntry, path: str) -> None:
        if self._link_from_bytes is not None and entry.status.st_size >= self._link_from_bytes:
            with contextlib.suppress(OSError):  # Another file system, or too many links.
                os.link(entry.path, path, src_dir_fd=entry.roots[0], dst_dir_fd=self._top)
                self.linked.add(os.lstat(path, dir_fd=self._top).st_ino)
                return
        if entry.status.st_nlink > 1:
            first = self._copies.setdefault(entry.status.st_ino, path)
            if first != path:
                os.link(first, path, src_dir_fd=self._top, dst_dir_fd=self._top)
                return
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
        with entry.open() as source, opened(path, flags, self._top) as target:
            try:
                fcntl.ioctl(target, _FICLONE, source)  # Btrfs, XFS and ZFS share the blocks.
            except OSError:
                while os.sendfile(target, source, None, _COPY_BYTES):
                    pass
            copy_attributes(entry, target)

    def _copy_special_file(self, entry: StackEntry, path: str) -> None:
        status, top = entry.status, self._top
        if target := entry.link_target():
            os.symlink(target, path, dir_fd=top)
        else:
            os.mkfifo(path, dir_fd=top)
        with contextlib.suppress(PermissionError):
            os.chown(path, status.st_uid, status.st_gid, dir_fd=top, follow_symlinks=False)
        if not target:  # The mode comes last, because chown clears the set-ID bits.
            os.chmod(path, stat.S_IMODE(status.st_mode), dir_fd=top)
        times = status.st_atime_ns, status.st_mtime_ns
        os.utime(path, ns=times, dir_fd=top, follow_symlinks=False)
