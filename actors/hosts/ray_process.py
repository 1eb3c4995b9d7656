"""Identifies processes across a Ray cluster, and kills them on their own machine."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import threading
from dataclasses import dataclass

import ray

from actors import syscalls


@dataclass(frozen=True)
class Place:
    """A pid alone may be another process's on another machine, or later."""

    node_id: str
    pid: int
    start_ticks: int

    @property
    def is_here(self) -> bool:
        return self.node_id == _own_node()

    @property
    def pin(self) -> str:
        """Select the process's host: see `Machine.pin`."""
        return f"ray.io/node-id={self.node_id}"


def _own_node() -> str:
    return str(ray.get_runtime_context().get_node_id())


def own_place(_actor: object) -> Place:
    """Of this process, which is that actor's."""
    return Place(_own_node(), os.getpid(), _start_ticks(os.getpid()))


def _start_ticks(pid: int) -> int:
    with open(f"/proc/{pid}/stat", encoding="utf-8") as file:
        return int(file.read().rpartition(")")[2].split()[19])


def end_here(place: Place) -> None:
    """SIGKILL, as real faults come, if it is that process still."""
    with contextlib.suppress(OSError):
        if place.is_here and _start_ticks(place.pid) == place.start_ticks:
            os.kill(place.pid, signal.SIGKILL)


def end_with_raylet() -> None:
    """Have this process end at once when its raylet does. Ray takes some seconds for it, in which
    another one of the same name may begin."""
    try:
        raylet = syscalls.pidfd_open(int(os.environ["RAY_RAYLET_PID"]))
    except OSError:  # not on this system, or it is gone and Ray has noticed
        return

    def wait() -> None:
        select.select([raylet], [], [])
        os.kill(os.getpid(), signal.SIGKILL)

    threading.Thread(target=wait, name="raylet", daemon=True).start()
