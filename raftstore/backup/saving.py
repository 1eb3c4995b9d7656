"""Saves a backup to a temporary file, verifies it as a restore would, and then renames it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any, NamedTuple

from actors.seams import Disk
from actors.seams.disk import File
from raftstore.backup.file import Backup, Origin, seal, write

PART = ".part"


class Saved(NamedTuple):
    """A summary of a backup. `records` counts the versions of keys, including deletions."""

    revision: int
    records: int
    size_bytes: int


async def save(
    disk: Disk, path: str, pieces: AsyncIterator[Any], origin: Origin | None = None
) -> Saved:
    """Save a member's export as a backup file. `path` is replaced only on success.

    Raises InvalidBackup if the file cannot be read back, and OSError if it cannot be written.
    Errors raised by `pieces` propagate.
    """
    part = path + PART
    with _new(disk, part) as file:
        seal(file, await write(file, pieces, origin))
        file.sync()
        saved = inspect(file)
        disk.rename(part, path)
    disk.sync_folder(os.path.dirname(path) or ".")
    return saved


async def streamed(pieces: Iterable[Any]) -> AsyncIterator[Any]:
    """Adapt the export of a data directory to `save`."""
    for piece in pieces:
        yield piece


def inspect(file: File) -> Saved:
    """Read and verify a whole backup. Raises InvalidBackup."""
    backup = Backup(file)
    records = sum(map(len, backup.records()))
    return Saved(backup.head[0], records, file.size())


@contextlib.contextmanager
def _new(disk: Disk, path: str) -> Iterator[File]:
    """Create an empty file, and remove it if the `with` block raises an exception."""
    file = disk.open(path, create=True)
    try:
        file.truncate(0)
        yield file
    except BaseException:
        disk.remove(path)
        raise
    finally:
        file.close()
