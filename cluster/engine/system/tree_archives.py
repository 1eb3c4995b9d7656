"""Writes a directory as a tar archive while its files may be changing.

`tarfile` fails if a file shrinks or vanishes. It also looks up the names of owners, for which the C
library would load a container's NSS modules. It is imported late, to keep it out of every shim.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Callable, Iterator
from typing import IO

CHUNK_BYTES = 256 << 10
_BLOCK_BYTES = 512
Warn = Callable[[str], None]


def copy(source: IO[bytes], target: IO[bytes], limit_bytes: int = 1 << 63) -> int:
    copied_bytes = 0
    while data := source.read(min(CHUNK_BYTES, limit_bytes - copied_bytes)):
        target.write(data)
        copied_bytes += len(data)
    return copied_bytes


def pack(directory: str, archive: IO[bytes], warn: Warn, *, follows_links: bool) -> None:
    """Write the entries below a directory. Raises OSError.

    An entry for the directory itself would change the mode of a destination such as /tmp.
    """
    for name, status in _walk(directory, warn, follows_links=follows_links):
        path = os.path.join(directory, name)
        with _skipping_if_removed(name, warn):
            if stat.S_ISREG(status.st_mode):
                _pack_file(path, name, archive, warn)
            elif stat.S_ISLNK(status.st_mode):
                archive.write(_header(name, status, os.readlink(path)))
            elif stat.S_ISDIR(status.st_mode):
                archive.write(_header(name, status))
            else:
                warn(f"skipped {name!r}, which is a socket, pipe or device")
    archive.write(bytes(2 * _BLOCK_BYTES))


def _walk(top: str, warn: Warn, *, follows_links: bool) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the relative name and the status of each entry below a directory."""
    pending = [("", [os.stat(top)])]
    while pending:
        directory, ancestors = pending.pop()
        entries = []
        with _skipping_if_removed(directory, warn):
            entries = sorted(os.listdir(os.path.join(top, directory)))
        for entry in entries:
            name = os.path.join(directory, entry)
            path = os.path.join(top, name)
            with _skipping_if_removed(name, warn):
                status = os.stat(path, follow_symlinks=follows_links and os.path.exists(path))
                if stat.S_ISDIR(status.st_mode):
                    if any(os.path.samestat(status, each) for each in ancestors):
                        raise OSError(errno.ELOOP, "a link leads to its own parent", path)
                    pending.append((name, [*ancestors, status]))
                yield name, status


@contextlib.contextmanager
def _skipping_if_removed(name: str, warn: Warn) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError:
        warn(f"skipped {name!r}, which was removed during the copy")


def _pack_file(path: str, name: str, archive: IO[bytes], warn: Warn) -> None:
    """Write a file with the size that it has when it is opened."""
    # The file may have been replaced with a pipe, whose opening would block.
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        status = os.fstat(file.fileno())
        archive.write(_header(name, status))
        missing_bytes = status.st_size - copy(file, archive, status.st_size)
        if missing_bytes:
            warn(f"{name!r} shrank during the copy, and was padded with null bytes")
        elif os.fstat(file.fileno()).st_mtime_ns != status.st_mtime_ns:
            warn(f"{name!r} changed during the copy")
    padding_bytes = missing_bytes + -status.st_size % _BLOCK_BYTES
    for offset in range(0, padding_bytes, CHUNK_BYTES):
        archive.write(bytes(min(CHUNK_BYTES, padding_bytes - offset)))


def _header(name: str, status: os.stat_result, link_target: str = "") -> bytes:
    import tarfile

    member = tarfile.TarInfo(name)
    member.mode = stat.S_IMODE(status.st_mode)
    member.mtime = int(status.st_mtime)
    if link_target:
        member.type = tarfile.SYMTYPE
        member.linkname = link_target
    elif stat.S_ISDIR(status.st_mode):
        member.type = tarfile.DIRTYPE
    else:
        member.size = status.st_size
    return member.tobuf(tarfile.GNU_FORMAT)
