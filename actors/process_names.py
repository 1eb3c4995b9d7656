"""The names by which `pidof` and `top` show the processes of components."""

from __future__ import annotations

from pathlib import Path

_PREFIX = b"ray::"


def rename_actor(name: str) -> None:
    """Set the short name of this process, if it is a Ray actor. Its title in `ps` is kept."""
    if Path("/proc/self/cmdline").read_bytes().startswith(_PREFIX):
        Path("/proc/self/comm").write_text(name, encoding="utf-8")


def is_component(pid: int) -> bool:
    """Return whether a process is an actor, or an actor's child. Raises OSError."""
    names = (Path(f"/proc/{pid}/{file}").read_bytes() for file in ("comm", "cmdline"))
    return any(name.startswith(_PREFIX) for name in names)
