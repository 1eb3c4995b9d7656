"""Locks files against the other tasks and nodes of a host, without blocking a thread."""

from __future__ import annotations

import fcntl
import os
from typing import BinaryIO

from actors.seams import Clock

_POLL_S = 0.1


async def acquire(path: str, clock: Clock) -> BinaryIO:
    """Open a file for appending, and lock it. The holder may rename or delete the file."""
    while (file := _try_lock(path)) is None:
        await clock.sleep(_POLL_S)
    return file


def _try_lock(path: str) -> BinaryIO | None:
    file: BinaryIO = open(path, "ab")  # noqa: SIM115  # the caller closes it
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.path.samestat(os.fstat(file.fileno()), os.stat(path)):
            return file
    except (BlockingIOError, FileNotFoundError):
        pass
    file.close()
    return None
