"""Threads for the calls of a container whose volumes can block, such as NFS or a disk with a fault.

The tracer looks at a call's file before the kernel does. On its own thread, a file system that does
not respond would therefore stall all processes of the container. Passing a call to another thread
adds two thread switches, so other containers have no workers.
"""

from __future__ import annotations

import _thread
import os
import signal
import sys
from collections.abc import Callable, Iterable
from queue import SimpleQueue

from cluster.engine.system import host_mounts, linux

_WORKERS_MAX = 256
"""Further calls wait for a worker, and so do their threads. A killed caller keeps its worker."""
_REMOTE = (
    *("9p", "afs", "beegfs", "ceph", "cifs", "fuse", "glusterfs"),
    *("gpfs", "lustre", "nfs", "smb3", "virtiofs"),
)
"""The beginnings of the names of file systems that wait for another process or host."""


def can_block(volumes: Iterable[str], root: str) -> bool:
    """Return whether the paths of volumes lead to a remote file system, other than the root's."""
    kinds = {point.rstrip("/") + "/": kind for point, kind in host_mounts.mounts()}

    def mount_point(path: str) -> str:
        return max((point for point in kinds if path.startswith(point)), key=len, default="")

    used = set()
    for volume in volumes:
        path = os.path.realpath(volume).rstrip("/") + "/"
        used.add(mount_point(path))
        used.update(point for point in kinds if point.startswith(path))
    # No process could do much while the root's file system blocks.
    used -= {"", mount_point(os.path.realpath(root) + "/")}
    return any(kinds[point].startswith(_REMOTE) for point in used)


def run_or_abort(work: Callable[[], None]) -> None:
    """Run a part of the tracer. A failure kills the tracer, and thereby the container."""
    try:
        work()
    except BaseException:
        sys.excepthook(*sys.exc_info())
        # The call that was being handled would otherwise wait forever.
        os.kill(os.getpid(), signal.SIGKILL)


def start_thread(work: Callable[[], None]) -> None:
    def run() -> None:
        linux.block_signals(True)
        run_or_abort(work)

    _thread.start_new_thread(run, ())


class Workers:
    """Starts a thread whenever all others are busy."""

    def __init__(self) -> None:
        self._jobs: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._lock = _thread.allocate_lock()
        self._started = self._unfinished = 0

    def submit(self, job: Callable[[], None]) -> None:
        with self._lock:
            self._unfinished += 1
            if self._started < min(self._unfinished, _WORKERS_MAX):
                self._start_worker()
        self._jobs.put(job)

    def _start_worker(self) -> None:
        try:
            start_thread(self._work)
            self._started += 1
        except RuntimeError:  # The user may have no more threads.
            if not self._started:
                raise

    def _work(self) -> None:
        while True:
            self._jobs.get()()
            with self._lock:
                self._unfinished -= 1
