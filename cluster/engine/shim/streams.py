"""Pipes for the standard streams of a container's process."""

from __future__ import annotations

import os
from collections.abc import Collection

NAMES = ("stdin", "stdout", "stderr")


class Pipes:
    """The pipes for a process's standard streams.

    `ours` maps stream names to the parent's ends. `theirs` holds the child's stdin, stdout and
    stderr, where None means /dev/null.
    """

    def __init__(self, names: Collection[str]) -> None:
        self.ours: dict[str, int] = {}
        self.theirs: list[int | None] = [None, None, None]
        for number, name in enumerate(NAMES):
            if name in names:
                read, write = os.pipe()
                self.ours[name], self.theirs[number] = (read, write) if number else (write, read)

    def close_theirs(self) -> None:
        for descriptor in set(self.theirs):
            if descriptor is not None:
                os.close(descriptor)

    def identify(self) -> dict[str, dict[str, int]]:
        """Describe the parent's ends, so that another process can open them through /proc."""
        return {
            name: {"descriptor": descriptor, "inode": os.fstat(descriptor).st_ino}
            for name, descriptor in self.ours.items()
        }
