"""Remembers facts about paths in a container's root, until a link or a directory changes there.

Only the container's own calls change its root, but each exec command has a tracer of its own. A
tracer therefore announces a change by writing a new stamp to a file that all tracers have mapped.
Paths that lead through a volume must not be cached, because other programs change volumes.
"""

from __future__ import annotations

import contextlib
import itertools
import mmap
import os
import struct
from collections.abc import Hashable
from typing import Generic, TypeVar

from cluster.engine.tracing.threads import Call, Thread

K = TypeVar("K")
T = TypeVar("T")
_ENTRIES_MAX = 4096
_STAMP_FILE = "paths.stamp"
_STAMP = struct.Struct("II")
"""The tracer's PID, and its count of announcements."""


def create_stamp(bundle_directory: str) -> None:
    """Create the file for a container's tracers, before the first of them starts."""
    with open(os.path.join(bundle_directory, _STAMP_FILE), "wb") as file:
        file.write(bytes(_STAMP.size))


class _BoundedDict(dict[K, T]):
    def __setitem__(self, key: K, value: T) -> None:
        if len(self) >= _ENTRIES_MAX:
            self.clear()
        super().__setitem__(key, value)


class KnownPaths(Generic[T]):
    """The facts that were found since a stamp was written."""

    def __init__(self, stamp: int) -> None:
        self.stamp = stamp
        self.paths: dict[Hashable, T] = _BoundedDict()
        self.working_directories: dict[Thread, bytes] = _BoundedDict()


class PathCache(Generic[T]):
    def __init__(self, bundle_directory: str) -> None:
        self.descriptors: list[int] = []
        self._known: KnownPaths[T] = KnownPaths(0)
        self._announcements = itertools.count(1)
        self._stamp: memoryview | None = None
        """None if an older release has started the container, whose tracer announces nothing."""
        with contextlib.suppress(FileNotFoundError):
            descriptor = os.open(os.path.join(bundle_directory, _STAMP_FILE), os.O_RDWR)
            self.descriptors = [descriptor]
            mapping = mmap.mmap(descriptor, _STAMP.size, access=mmap.ACCESS_READ)
            self._stamp = memoryview(mapping).cast("Q")

    def current(self) -> KnownPaths[T]:
        """Return the remembered facts. Add only facts that are found after this call.

        A change replaces the object, so a fact that another thread is finding is discarded too.
        """
        if self._stamp is None:
            return KnownPaths(0)
        known = self._known
        stamp = self._stamp[0]
        if stamp != known.stamp:
            known = self._known = KnownPaths(stamp)
        return known

    def on_change_directory(self, call: Call) -> None:
        """Forget all working directories after a call, because threads can share one."""
        call.on_exit = self._forget_working_directories

    def _forget_working_directories(self) -> None:
        self._known.working_directories = _BoundedDict()

    def on_rearrange(self, call: Call) -> None:
        # Other threads resolve paths while the kernel executes the call, so the second invalidation
        # is the decisive one. The first is for a tracer that is killed together with its command.
        self.invalidate()
        call.on_exit = self.invalidate

    def invalidate(self) -> None:
        """Make all tracers of the container forget their paths."""
        if self._stamp is None:
            return
        self._known = KnownPaths(self._known.stamp)
        announcement = next(self._announcements) % (1 << 32)
        # A full disk must not keep the container from removing files. For the same reason, the
        # stamp is not written through the mapping, which would raise SIGBUS.
        with contextlib.suppress(OSError):
            os.pwrite(self.descriptors[0], _STAMP.pack(os.getpid(), announcement), 0)
