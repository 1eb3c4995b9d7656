"""The names by which `pidof` and `top` show the processes of components."""

from __future__ import annotations

from pathlib import Path

RAY_PREFIX = "ray::"
"""Starts the title of every Ray worker. Ray's tools and ours recognize a worker by it."""


def is_ray_title(title: bytes) -> bool:
    """Return whether a process's command line or short name is that of a Ray worker."""
    return title.startswith(RAY_PREFIX.encode())


def rename_actor(name: str) -> None:
    """Set the short name of this process, if it is a Ray actor. Its title in `ps` is kept."""
    if is_ray_title(Path("/proc/self/cmdline").read_bytes()):
        Path("/proc/self/comm").write_text(name, encoding="utf-8")


def is_component(pid: int) -> bool:
    """Return whether a process is an actor, or an actor's child. Raises OSError."""
    names = (Path(f"/proc/{pid}/{file}").read_bytes() for file in ("comm", "cmdline"))
    return any(is_ray_title(name) for name in names)
