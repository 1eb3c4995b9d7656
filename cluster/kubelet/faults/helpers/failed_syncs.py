"""Remembers the writes that a failed fsync has dropped, so that a power cut can lose them.

Linux marks such pages as clean. They stay readable, and the next fsync succeeds without writing
them. Only a program that retries, in the same thread or through the same open file, loses them
here: a program that exits and recovers has done all that it can.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from cluster.kubelet.faults.helpers.unsynced import Extent, identity

_FILES_MAX, _EXTENTS_MAX = 64, 256
"""The writes beyond these limits survive."""


@dataclass
class _File:
    descriptor: int
    path: str
    handle: int | None = None
    thread: int | None = None
    failed: list[Extent] = field(default_factory=list)
    """The disk's content where the last fsync has failed."""
    dropped: list[Extent] = field(default_factory=list)
    """The disk's content where a retry has reported success, oldest first."""


class FailedSyncs:
    """A `handle` is the descriptor of an open file. Methods may be called from any thread."""

    def __init__(self, own_descriptors: int) -> None:
        self._own_descriptors = own_descriptors
        self._files: dict[tuple[int, int], _File] = {}
        self._lock = threading.Lock()

    def failed(self, handle: int, thread: int, path: str, on_disk: list[Extent]) -> None:
        key = identity(os.fstat(handle))
        with self._lock:
            if on_disk and key not in self._files and len(self._files) < _FILES_MAX:
                own = os.open(str(handle), os.O_RDWR, dir_fd=self._own_descriptors)
                self._files[key] = _File(own, path)
            if file := self._files.get(key):
                file.handle, file.thread, file.failed = handle, thread, on_disk[:_EXTENTS_MAX]

    def succeeded(self, handle: int, thread: int) -> None:
        with self._lock:
            if file := self._find(handle):
                if handle == file.handle or thread == file.thread:
                    file.dropped = (file.dropped + file.failed)[:_EXTENTS_MAX]
                file.failed = []

    def closed(self, handle: int) -> None:
        with self._lock:
            if (file := self._find(handle)) and file.handle == handle:
                file.handle = None

    def replaced(self, target: int | str, start: int, end: int = 1 << 63) -> None:
        """Forget a range that was written again, or truncated."""
        with self._lock:
            if file := self._find(target):
                file.failed = [*_outside(file.failed, start, end)]
                file.dropped = [*_outside(file.dropped, start, end)]

    def deleted(self, status: os.stat_result) -> None:
        with self._lock:
            if file := self._files.pop(identity(status), None):
                os.close(file.descriptor)

    def discard(self) -> Counter[str]:
        """Restore the disk's content, and return the number of changed bytes by path."""
        discarded: Counter[str] = Counter()
        with self._lock:
            while self._files:
                _, file = self._files.popitem()
                for offset, content in reversed(file.dropped):
                    cached = os.pread(file.descriptor, len(content), offset)
                    if not content.startswith(cached):
                        discarded[file.path] += os.pwrite(
                            file.descriptor, content[: len(cached)], offset
                        )
                os.close(file.descriptor)
        return discarded

    def _find(self, target: int | str) -> _File | None:
        return self._files.get(identity(os.stat(target))) if self._files else None


def _outside(extents: list[Extent], start: int, end: int) -> Iterator[Extent]:
    for offset, content in extents:
        if offset < start:
            yield offset, content[: start - offset]
        if offset + len(content) > end:
            yield max(offset, end), content[max(0, end - offset) :]
