"""Identifies the monotonic clock of a process."""

from __future__ import annotations

from pathlib import Path


def clock_id() -> str:
    """Return a text that is equal for processes whose monotonic clocks are equal."""
    files = Path("/proc/sys/kernel/random/boot_id"), Path("/proc/self/timens_offsets")
    return "".join(file.read_text(encoding="ascii") for file in files if file.exists())
