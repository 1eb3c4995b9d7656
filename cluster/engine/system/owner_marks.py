"""Knows the names of the files in a container's root whose status the tracer may have to correct.

With a single ID, the kernel shows each file as root's, with its mode on disk. That is right for all
but a few files of an image, such as /etc/shadow. Their base names are marked in a hash table, and
so are those of symbolic links, which may lead anywhere. A mark is never removed, and names can
share one, so only its absence is certain.

Each layer has a list of its marks. A container's table starts as their union, and its tracers map
the same file, so a mark that one of them adds is visible to all.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import stat
from binascii import crc32
from collections.abc import Iterator, Sequence

from actors import state_files
from cluster.engine.system import file_owners

SLOTS = 1 << 16
_TABLE = "owner.marks"
_INDIRECT_NAMES = (b"", b".", b"..")
"""The last components that are not the name of the file to which the path leads."""


def slot_of(name: bytes) -> int:
    return crc32(name) % SLOTS


def index_layer(tree: str) -> None:
    """Save the marks of an unpacked layer next to it, unless they are there already."""
    if _read_layer(tree) is not None:
        return
    try:
        slots = {slot_of(name) for name in _names_to_mark(os.fsencode(tree))}
    except OSError:  # A directory is too deep for a path, so any name may need a mark.
        slots = set(range(SLOTS))
    with contextlib.suppress(OSError):  # Without the list, containers are only slower.
        state_files.write_disposable_json(f"{tree}.marks", sorted(slots))


def forget_layer(tree: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(f"{tree}.marks")


def _read_layer(tree: str) -> list[int] | None:
    return state_files.read_disposable_json(
        f"{tree}.marks", lambda slots: [int(slot) % SLOTS for slot in slots]
    )


def _names_to_mark(tree: bytes) -> Iterator[bytes]:
    directories = [tree]
    while directories:
        for entry in list(os.scandir(directories.pop())):
            if entry.is_symlink():
                yield entry.name
                continue
            if entry.is_dir():
                directories.append(entry.path)
            mode = stat.S_IMODE(entry.stat().st_mode)  # Unlike `read`, this fails for a long path.
            if file_owners.read(entry.path) not in (None, (0, 0, mode)):
                yield entry.name


def create_table(bundle_directory: str, layers: Sequence[str]) -> None:
    """Write a container's table. It gets none if the marks of a layer are unknown."""
    table = bytearray(SLOTS)
    for name in _INDIRECT_NAMES:
        table[slot_of(name)] = 1
    for tree in layers:
        slots = _read_layer(tree)
        if slots is None:
            return
        for slot in slots:
            table[slot] = 1
    path = os.path.join(bundle_directory, _TABLE)
    with open(path, "w+b", buffering=0) as file:
        try:
            file.write(table)
            mmap.mmap(file.fileno(), SLOTS, access=mmap.ACCESS_READ).close()
        except (OSError, ValueError):  # The disk is full, or its files cannot be mapped.
            os.unlink(path)


def give_up(bundle_directory: str) -> None:
    """Mark all names of a container whose root another container may change. Raises OSError."""
    if marks := OwnerMarks.load(bundle_directory):
        try:
            marks.mark_all()
        finally:
            marks.slots.close()
            os.close(marks.descriptor)


class OwnerMarks:
    """A tracer's access to its container's table."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        # On a full disk, a write through the mapping could raise SIGBUS.
        self.slots = mmap.mmap(descriptor, SLOTS, access=mmap.ACCESS_READ)

    @classmethod
    def load(cls, bundle_directory: str) -> OwnerMarks | None:
        try:
            return cls(os.open(os.path.join(bundle_directory, _TABLE), os.O_RDWR))
        except FileNotFoundError:
            return None

    def mark(self, path: bytes) -> None:
        """Mark the last component of a path. Raises OSError."""
        slot = slot_of(path.rstrip(b"/").rpartition(b"/")[2])
        if not self.slots[slot]:
            os.pwrite(self.descriptor, b"\1", slot)

    def mark_all(self) -> None:
        """Give up the knowledge of which names need no correction. Raises OSError."""
        written = self.slots.find(b"\0", 0)
        while 0 <= written < SLOTS:
            written += os.pwrite(self.descriptor, b"\1" * (SLOTS - written), written)
