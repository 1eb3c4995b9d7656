"""Sends runs to a fork server: directly, or in Ray tasks on this host or across a Ray cluster."""

from __future__ import annotations

import contextlib
import functools
import io
import os
import socket
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from typing import cast

from actors.errors import HostUnavailable
from actors.hosts import ray_head, ray_temporary, ray_worker
from cluster.lab.operator_tests.definition_file import OperatorTest
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.operator_tests.request import Impossible, Request, Runner
from cluster.lab.search.trials import Stopped

CPUS_PER_RUN = 0.5
"""A run spends about half of its time waiting for the operator to stay quiet."""
JOBS_MAX = 256
SHIPPED_BYTES_MAX = 512 << 20
_RAY_VARIABLES = ("RAY_", ray_head.MARKER, ray_worker.PRELOAD)
_EXIT_S = 150.0


class DirectRunner:
    """Performs one run at a time, in a fork server of its own."""

    jobs = 1

    def __init__(self, warn: Callable[[str], None] = lambda _: None) -> None:
        self._warn = warn
        self._socket, theirs = socket.socketpair()
        self._server, self._is_aborted = Connection(os.dup(self._socket.fileno())), False
        environment = {k: v for k, v in os.environ.items() if not k.startswith(_RAY_VARIABLES)}
        with theirs:
            subprocess.run(
                [sys.executable, "-P", "-m", f"{__package__}.fork_server"], stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL, env=environment, start_new_session=True, check=False,
            )  # fmt: skip

    def run(self, request: Request, archive: bytes = b"") -> Outcome:
        try:
            self._server.send((request, archive))
            response = cast(Outcome | Impossible, self._server.recv())
        except (EOFError, OSError):
            response = Impossible("the process that starts runs has exited: check for low memory")
        if self._is_aborted:
            raise Stopped
        if isinstance(response, Impossible):
            raise response
        for warning in response.warnings:
            self._warn(warning)
        return response

    def abort(self) -> None:
        self._is_aborted = True
        self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        """Stop the fork server, and wait until it has cleaned up."""
        with self._socket, self._server, contextlib.suppress(OSError):
            self.abort()
            self._socket.settimeout(_EXIT_S)
            while self._socket.recv(1 << 16):
                pass


_runner_of_worker = functools.cache(DirectRunner)


def _run_in_worker(request: Request, archive: bytes) -> Outcome:
    runner = _runner_of_worker()
    try:
        return runner.run(request, archive)
    except BaseException:
        _runner_of_worker.cache_clear()
        runner.close()
        raise


def operator_run(request: Request, archive: bytes) -> Outcome:
    """The Ray task. Ray may pickle it by value, so the worker's state is in another function."""
    return _run_in_worker(request, archive)


class RayRunner:
    """Performs each run in a Ray task. With an archive, the tasks reserve CPUs on any host."""

    def __init__(self, jobs: int, archive: bytes, warn: Callable[[str], None]) -> None:
        from actors.hosts.ray_tasks import TaskPool

        self._pool, self._is_aborted = TaskPool(CPUS_PER_RUN if archive else 0, warn), False
        self._archive, self._warn = self._pool.share(archive), warn
        self.jobs = jobs or min(JOBS_MAX, int(self._pool.total_cpus / CPUS_PER_RUN))
        if not self.jobs:
            raise Impossible("the Ray cluster has no CPUs; if it scales up on demand, set --jobs")

    def run(self, request: Request) -> Outcome:
        try:
            outcome = self._pool.call(
                operator_run, request, self._archive, timeout_s=2 * request.timeout_s
            )
        except HostUnavailable as error:
            raise (Stopped() if self._is_aborted else Impossible(str(error))) from None
        for warning in outcome.warnings:
            self._warn(warning)
        return outcome

    def abort(self) -> None:
        self._is_aborted = True
        self._pool.cancel()


def local_jobs(test: OperatorTest) -> int:
    """Return how many runs of the test this host can perform at once."""
    if test.has_host_network or not test.command:
        return 1
    return min(JOBS_MAX, int(len(os.sched_getaffinity(0)) / CPUS_PER_RUN))


@contextlib.contextmanager
def start(
    test: OperatorTest, jobs: int, ray_address: str, warn: Callable[[str], None]
) -> Iterator[Runner]:
    """Yield a runner. A single local job does not need Ray. Raises Impossible."""
    with contextlib.ExitStack() as stack:
        if jobs == 1 and not ray_address:
            yield stack.enter_context(contextlib.closing(DirectRunner(warn)))
            return
        archive = pack(test) if ray_address else b""
        try:
            stack.enter_context(ray_temporary.connected(ray_address, "operator-tests"))
        except HostUnavailable as error:
            raise Impossible(str(error)) from None
        yield RayRunner(jobs, archive, warn)


def pack(test: OperatorTest) -> bytes:
    """Return a tar archive of the operator's files, without hidden ones. Raises Impossible."""
    buffer, hint = io.BytesIO(), "list the files that a run needs in operator.files"
    applied = [step.source for step in test.steps if step.source and not step.inline]
    names = {os.path.normpath(name) for name in (*test.files, *applied)}

    def select(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        is_hidden = entry.name not in names and Path(entry.name).name.startswith(".")
        if is_hidden or not (entry.isfile() or entry.isdir()):
            return None
        if buffer.tell() + entry.size > SHIPPED_BYTES_MAX:
            raise Impossible(f"{test.directory} has over {SHIPPED_BYTES_MAX >> 20} MiB: {hint}")
        return entry

    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as archive:
        for name in sorted(names):
            if name.partition("/")[0] in ("", ".."):
                raise Impossible(f"cannot ship {name}: set spec.directory to a directory above it")
            try:
                archive.add(Path(test.directory, name), name, filter=select)
            except OSError as error:
                raise Impossible(f"failed to pack the operator's files: {error}; {hint}") from None
    return buffer.getvalue()
