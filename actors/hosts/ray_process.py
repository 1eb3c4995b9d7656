"""Identifies and kills worker processes across a Ray cluster, and reduces their idle CPU usage."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

import ray

from actors import process_files, syscalls
from actors.files import protect_from_cleaning
from actors.hosts import ray_memory, ray_version
from actors.hosts.ray_internals import tables, worker
from actors.process_names import RAY_PREFIX

_is_finalizing = sys.is_finalizing


@dataclass(frozen=True)
class Place:
    """Identifies a process by host, PID and start time, because a PID alone is ambiguous."""

    node_id: str
    pid: int
    start_ticks: int

    @property
    def is_here(self) -> bool:
        return self.node_id == _own_node()

    @property
    def pin(self) -> str:
        """Return the selector for the process's host (see `Machine.pin`)."""
        return f"ray.io/node-id={self.node_id}"


def _own_node() -> str:
    return str(ray.get_runtime_context().get_node_id())


def own_place(_actor: object) -> Place:
    """Identify the current process. `__ray_call__` passes the actor as the argument."""
    return Place(_own_node(), os.getpid(), _start_ticks(os.getpid()))


def _start_ticks(pid: int) -> int:
    return process_files.stat(pid).start_ticks


def end_here(place: Place) -> None:
    """Send SIGKILL to a local process, unless its pid has been reused."""
    with contextlib.suppress(OSError):
        if place.is_here and _start_ticks(place.pid) == place.start_ticks:
            os.kill(place.pid, signal.SIGKILL)


def end_with_raylet() -> None:
    """Make this process exit as soon as its raylet exits.

    Ray itself takes several seconds to stop the process, during which another actor with the same
    name could start.
    """
    try:
        raylet = syscalls.pidfd_open(int(os.environ["RAY_RAYLET_PID"]))
    except OSError:  # The system has no pidfd, or the raylet has exited and Ray has noticed.
        return

    def wait() -> None:
        select.select([raylet], [], [])
        os.kill(os.getpid(), signal.SIGKILL)

    threading.Thread(target=wait, name="raylet", daemon=True).start()


def hold_session_files() -> None:
    """Keep systemd-tmpfiles from removing old files of Ray's session, such as our code."""
    with contextlib.suppress(OSError):
        protect_from_cleaning(f"{_option('temp-dir')}/session_latest", wait=False)


def export_memory_settings() -> None:
    """Add to the environment what the head's `--system-config` says about the memory monitor."""
    if ray_version.is_known(ray.__version__):
        config = tables.system_config()
        names = config.keys() & ray_memory.SETTINGS.keys()
        os.environ.update({f"RAY_{name}": str(config[name]) for name in names})


def session_facts() -> dict[str, str | float]:
    """Report the host's time, and the missing files without which no actor can start."""
    needed = {"lost_ray_socket": _option("raylet-name"), "lost_python": sys.executable}
    lost = {fact: path for fact, path in needed.items() if path and not os.path.exists(path)}
    return {"wall_s": time.time(), **lost}


def _option(name: str) -> str:
    return next((each.partition("=")[2] for each in sys.argv if each.startswith(f"--{name}=")), "")


def set_title(component: str) -> None:
    """Show the component and its cluster in `ps`. Ray would show the latest method call."""
    worker.fix_title(f"{RAY_PREFIX}{component} {ray.get_runtime_context().namespace}")


def when_idle(wait: Callable[[], None]) -> None:
    """Make a worker's main thread call `wait` whenever it has no Ray call to dispatch.

    The thread normally checks for signals every 10 ms, which uses 0.4 % of a core and takes the
    GIL. Ray has no setting for the interval. Each check first calls `sys.is_finalizing`, so that
    function is wrapped to call `wait`.
    """
    if not ray_version.is_known(ray.__version__):
        return

    def waited() -> bool:
        if worker.is_main_loop(sys._getframe(1)):
            wait()
        return _is_finalizing()

    sys.is_finalizing = waited
