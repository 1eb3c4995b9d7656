"""Injects temporary disk faults into a process: slow syncs, a full disk, errors and corruption."""

from __future__ import annotations

import errno
import os
import random
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, cast

from actors.injection import REPLY_S, Evidence
from actors.seams.disk import SystemFile

SECTOR_BYTES = 512


@dataclass(frozen=True, eq=False)
class DiskFault:
    observed: Evidence
    delay_s: float = 0.0
    """The latency that is added to each sync."""
    full: bool = False
    failing: bool = False
    """Each sync fails with EIO."""
    torn: bool = False
    """The next write of several sectors is only partly executed, and the process then exits."""
    flipped_bits: bool = False
    """One bit of every write is flipped. The process exits when the fault expires, because it reads
    its files only at startup.
    """


class DiskFaults:
    """Injects disk faults by patching the methods of all `SystemFile` objects in this process."""

    def __init__(self) -> None:
        self._faults: list[DiskFault] = []
        self._replied_s = 0.0
        self._sync, self._write, self._allocate = (
            SystemFile.sync, SystemFile.write_at, SystemFile.allocate,
        )  # fmt: skip

    @classmethod
    def of_process(cls) -> DiskFaults:
        found = getattr(SystemFile, "faults", None)
        return cast(DiskFaults, found) if found is not None else cls()._installed()

    def _installed(self) -> DiskFaults:
        def sync(file: SystemFile) -> None:
            self._before_sync()
            self._sync(file)

        def write_at(file: SystemFile, offset: int, data: bytes) -> None:
            self._before_write()
            if any(fault.torn for fault in self._faults) and (torn := _torn(offset, data)):
                time.sleep(max(0.0, self._replied_s - time.monotonic()))
                self._write(file, *torn)
                _end()
            for fault in [*self._faults]:
                if fault.flipped_bits:
                    fault.observed["writes damaged"] += 1
                    data = _flipped(data)
            self._write(file, offset, data)

        def allocate(file: SystemFile, size_bytes: int) -> None:
            self._before_write()
            self._allocate(file, size_bytes)

        kind: Any = SystemFile
        kind.faults, kind.sync, kind.write_at, kind.allocate = self, sync, write_at, allocate
        return self

    def add(self, fault: DiskFault) -> Callable[[], None]:
        self._faults.append(fault)
        self._replied_s = time.monotonic() + REPLY_S
        return lambda: _end() if fault.flipped_bits else self._faults.remove(fault)

    def _before_sync(self) -> None:
        for fault in [*self._faults]:
            fault.observed["syncs delayed"] += fault.delay_s > 0
            time.sleep(fault.delay_s)
            if fault.failing:
                fault.observed["syncs failed"] += 1
                raise OSError(errno.EIO, os.strerror(errno.EIO))

    def _before_write(self) -> None:
        for fault in [*self._faults]:
            if fault.full:
                fault.observed["writes refused"] += 1
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _torn(offset: int, data: bytes) -> tuple[int, bytes] | None:
    """Simulate a torn write by returning only the data before or after a sector boundary.

    Returns None if the write does not cross a sector boundary.
    """
    first = SECTOR_BYTES - offset % SECTOR_BYTES
    borders = range(first, len(data), SECTOR_BYTES)
    if not borders:
        return None
    border = random.choice(borders)
    return random.choice([(offset, data[:border]), (offset + border, data[border:])])


def _flipped(data: bytes) -> bytes:
    changed = bytearray(data)
    if changed:
        changed[random.randrange(len(changed))] ^= 1 << random.randrange(8)
    return bytes(changed)


def _end() -> None:
    os.kill(os.getpid(), signal.SIGKILL)
