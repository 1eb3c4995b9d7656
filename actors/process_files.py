"""Reads a process's state and command line from /proc.

Both files hold arbitrary bytes. Even a valid name can be invalid UTF-8 there, because Linux cuts it
at 15 bytes.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple


class Stat(NamedTuple):
    """Fields of /proc/PID/stat. `start_ticks` counts from the host's boot."""

    state: str
    parent: int
    group: int
    session: int
    cpu_ticks: int
    start_ticks: int
    resident_pages: int


def stat(pid: int | str) -> Stat:
    """Read the state of a process. Raises OSError."""
    # The name may contain spaces and parentheses, so the fields start after the last parenthesis.
    fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    return Stat(
        state=fields[0].decode(),
        parent=int(fields[1]),
        group=int(fields[2]),
        session=int(fields[3]),
        cpu_ticks=int(fields[11]) + int(fields[12]),
        start_ticks=int(fields[19]),
        resident_pages=int(fields[21]),
    )


def command(pid: int | str) -> list[str]:
    """Read a process's arguments. A zombie has one empty argument. Raises OSError."""
    return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).removesuffix("\0").split("\0")
