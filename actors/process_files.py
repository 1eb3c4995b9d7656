"""Reads a process's state and command line from /proc.

These files hold arbitrary bytes. Even a valid name can be invalid UTF-8 there, because Linux cuts
it at 15 bytes. Every container's shim imports this module, so it imports only `os`.
"""

from __future__ import annotations

import os

_STAT_BYTES_MAX = 4096
_PF_EXITING = 0x4


class Stat:
    """The fields of a process's or a thread's `stat` file. Times are in clock ticks."""

    def __init__(self, content: bytes) -> None:
        # The name may contain spaces and parentheses, so the last parenthesis closes it.
        head, _, tail = content.rpartition(b")")
        self.name = os.fsdecode(head.partition(b"(")[2])
        self._fields = tail.split()

    def _number(self, field: int) -> int:
        """Return a field by its number in proc_pid_stat(5), where the state is field 3."""
        return int(self._fields[field - 3])

    @property
    def state(self) -> str:
        return self._fields[0].decode()

    @property
    def is_zombie(self) -> bool:
        return self.state in ("Z", "X")

    @property
    def is_exiting(self) -> bool:
        return bool(self._number(9) & _PF_EXITING)

    @property
    def parent(self) -> int:
        return self._number(4)

    @property
    def group(self) -> int:
        return self._number(5)

    @property
    def session(self) -> int:
        return self._number(6)

    @property
    def minor_faults(self) -> int:
        """The minor page faults, including those of reaped children."""
        return self._number(10) + self._number(11)

    @property
    def major_faults(self) -> int:
        """The major page faults, including those of reaped children."""
        return self._number(12) + self._number(13)

    @property
    def cpu_ticks(self) -> int:
        return self._number(14) + self._number(15)

    @property
    def reaped_cpu_ticks(self) -> int:
        return self._number(16) + self._number(17)

    @property
    def start_ticks(self) -> int:
        """The start time, counted from the host's boot."""
        return self._number(22)

    @property
    def resident_pages(self) -> int:
        return self._number(24)

    @property
    def argument_addresses(self) -> tuple[int, int]:
        """The start and the end of the command line in the process's memory."""
        return self._number(48), self._number(49)


def stat(pid: int | str) -> Stat:
    """Read the state of a process. Raises OSError."""
    return read_stat(f"/proc/{pid}/stat")


def read_stat(path: str, directory: int | None = None) -> Stat:
    """Read a `stat` file, whose path may be relative to an open directory. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY, dir_fd=directory)
    try:
        content = os.read(descriptor, _STAT_BYTES_MAX)
    finally:
        os.close(descriptor)
    if not content:  # Callers treat a process without a state like one that is gone.
        raise ProcessLookupError(f"{path} is empty")
    return Stat(content)


def read_status(path: str | bytes) -> dict[bytes, bytes]:
    """Read a `status` file, and return each field's value without its margins. Raises OSError."""
    with open(path, "rb") as file:
        # Linux escapes a newline in a process's name, but no other line separator.
        lines = [line.partition(b":") for line in file.read().split(b"\n")]
    return {name: value.strip() for name, _, value in lines}


def command(pid: int | str) -> list[str]:
    """Read a process's arguments. A zombie has one empty argument. Raises OSError."""
    with open(f"/proc/{pid}/cmdline", "rb") as file:
        return os.fsdecode(file.read()).removesuffix("\0").split("\0")
