"""Stops and traces processes with ptrace. The kernel detaches them when the tracer exits."""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import time
from collections.abc import Iterator
from typing import NamedTuple

EXEC, EXIT = 4, 6
GONE = -1
_STOP = 128
_CONTINUE, _SEIZE, _INTERRUPT, _LISTEN = 7, 0x4206, 0x4207, 0x4208
_FOLLOW = 0x5E
"""Trace children of fork, vfork and clone, and report exec and exit."""
_ALL_CHILDREN = 0x40000000
_STOP_TIMEOUT_S = 2.0
_EVENTS_MAX = 256

_libc = ctypes.CDLL(None, use_errno=True)


class Event(NamedTuple):
    thread: int
    kind: int


def _ptrace(request: int, thread: int, data: int = 0) -> bool:
    return bool(_libc.ptrace(request, thread, None, ctypes.c_void_p(data)) == 0)


def stop(pid: int) -> list[int]:
    """Trace and stop all threads of a process, and return their instruction pointers.

    The threads resume the next time that `events` is iterated. Raises OSError.
    """
    pointers: dict[int, int] = {}
    deadline_s = time.monotonic() + _STOP_TIMEOUT_S
    while threads := {int(name) for name in os.listdir(f"/proc/{pid}/task")} - pointers.keys():
        refused = {thread for thread in threads if not _interrupt(thread)}
        for thread in threads:
            pointers[thread] = _instruction_pointer(thread, deadline_s, thread in refused)
    return list(pointers.values())


def _interrupt(thread: int) -> bool:
    _ptrace(_SEIZE, thread, _FOLLOW)  # This fails harmlessly for a thread that is already traced.
    return _ptrace(_INTERRUPT, thread)


def _instruction_pointer(thread: int, deadline_s: float, is_refused: bool) -> int:
    """Wait for an interrupted thread to stop, and return its instruction pointer.

    A thread that is sleeping in the kernel or is frozen counts as stopped. Return 0 if the thread
    has exited.
    """
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        while True:
            with open(f"/proc/{thread}/syscall", "rb") as file:
                last = file.read().split()[-1]
            if last == b"0x0":  # The thread has exited.
                break
            if last != b"running" and not is_refused:
                return int(last, 16)
            if (is_refused and last != b"running") or time.monotonic() > deadline_s:
                raise OSError(f"failed to stop thread {thread} with ptrace")
            time.sleep(0.001)
    return 0


def events() -> Iterator[Event]:
    """Yield the pending ptrace events of the traced threads, without blocking.

    Each stopped thread is resumed after the caller has handled its event.
    """
    for _ in range(_EVENTS_MAX):
        try:
            thread, status = os.waitpid(-1, os.WNOHANG | _ALL_CHILDREN)
        except ChildProcessError:
            return
        if thread == 0:
            return
        if not os.WIFSTOPPED(status):
            yield Event(thread, GONE)
            continue
        kind, number = status >> 16, os.WSTOPSIG(status)
        yield Event(thread, kind)
        if kind == _STOP and number != signal.SIGTRAP:  # Job control: the process stays stopped.
            _ptrace(_LISTEN, thread)
        else:
            _ptrace(_CONTINUE, thread, 0 if kind else number)
    signal.raise_signal(signal.SIGCHLD)  # More events may be pending.
