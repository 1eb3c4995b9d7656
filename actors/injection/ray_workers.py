"""Kills, pauses and inspects the Ray workers of a user's application on this host."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from actors import process_files
from actors.errors import ActorError
from actors.injection import process_faults
from actors.process_names import RAY_PREFIX, is_ray_title

_IDLE = f"{RAY_PREFIX}IDLE".encode()
_MARK = "raykube-pause:"
_STOP_S = 20.0
_LOG = re.compile(r"worker-\w+-([0-9a-f]{8})[-_]\d+\.")
"""A worker's log files are named after its job."""


def _command(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""


def _pids() -> Iterator[int]:
    return map(int, filter(str.isdigit, os.listdir("/proc")))


def _signal(pid: int, number: int) -> None:
    if not is_ray_title(_command(pid)):
        raise ActorError(f"process {pid} is not a Ray worker; the actor may have just exited")
    try:
        os.kill(pid, number)
    except OSError as error:
        raise ActorError(f"failed to signal the actor's process {pid}: {error}") from None


def check(pids: Sequence[int]) -> None:
    for pid in pids:
        _signal(pid, 0)


def kill(pids: Sequence[int]) -> None:
    check(pids)
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):  # An actor exits with its owner.
            os.kill(pid, signal.SIGKILL)


def pause(pids: Sequence[int], for_s: float, fault_id: str) -> list[int]:
    """Stop the processes for `for_s`, and return those that were seen in the stopped state."""
    check(pids)
    for pid in pids:
        process_faults.suspend(pid, 0, for_s, _MARK + fault_id)
    stopped, deadline_s = set[int](), time.monotonic() + _STOP_S
    while len(stopped) < len(pids) and time.monotonic() < deadline_s:
        for pid in pids:
            with contextlib.suppress(OSError):
                if process_files.read_status(f"/proc/{pid}/status")[b"State"].startswith(b"T"):
                    stopped.add(pid)
        time.sleep(0.01)
    return sorted(stopped)


def resume(prefix: str) -> None:
    """Lift the pauses whose fault's ID starts with `prefix`."""
    for pid in _pids():
        command = _command(pid)
        if command.startswith(b"timeout\0") and f"\0{_MARK}{prefix}".encode() in command:
            process_faults.ProcessGroup(pid).kill()


def busy_jobs(session: str) -> set[str]:
    """Return the jobs of a Ray session that are running a task or an actor on this host."""
    jobs = set[str]()
    for pid in _pids():
        command = _command(pid)
        if is_ray_title(command) and not command.startswith(_IDLE):
            with contextlib.suppress(OSError):
                files = map(os.path.realpath, Path(f"/proc/{pid}/fd").iterdir())
                jobs.update(job for file in files if session in file for job in _LOG.findall(file))
    return jobs - {"ffffffff"}
