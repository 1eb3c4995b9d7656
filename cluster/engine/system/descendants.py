"""Finds, kills and reaps the descendants of a shim or an exec session, which are subreapers."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Iterable

from cluster.engine.system import linux

_TRACER_ROUNDS = 200
_PROCESSES_MAX = 4096


def find(root: int) -> list[int]:
    """List a process's descendants. The search stops after a few thousand."""
    pids: list[int] = []
    pending = [root]
    while pending and len(pids) < _PROCESSES_MAX:
        children = _children_of_all_threads(pending.pop())
        pids += children
        pending += children
    return pids


def _children_of_all_threads(pid: int) -> list[int]:
    children: list[int] = []
    with contextlib.suppress(OSError):  # The process has exited in the meantime.
        for thread in os.listdir(f"/proc/{pid}/task"):
            children += linux.children(int(thread))
    return children


def kill_all(tracer: int = 0) -> None:
    """Kill and reap all descendants.

    `tracer` translates paths, and exits by itself after its last tracee. If proot were killed
    first, the tracees would use the host's paths, and proot's temporary files would remain.
    """
    patience = _TRACER_ROUNDS
    while children := linux.children(os.getpid()):
        is_spared = tracer in children and patience > 0
        kill(pid for pid in children if not (is_spared and pid == tracer))
        with contextlib.suppress(ChildProcessError):
            if not os.waitpid(-1, os.WNOHANG if is_spared else 0)[0]:
                patience -= 1
                time.sleep(0.005)


def kill(pids: Iterable[int]) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
