"""The process from which runs are forked, so that a run does not pay for importing a cluster.

It receives requests on standard input, which is a socket. When the socket closes, it stops the
current run, removes the run's files and exits. Ray's workers have threads, so they cannot fork.
"""

from __future__ import annotations

import contextlib
import gc
import io
import os
import signal
import socket
import tarfile
import tempfile
import traceback
from collections.abc import Callable, Iterator
from dataclasses import replace
from multiprocessing.connection import Connection, Pipe, wait
from pathlib import Path

from cluster.engine.system import linux
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.operator_tests.request import Impossible, Request
from cluster.lab.operator_tests.running import isolation, trial
from cluster.rootless.namespaces import HINT

Response = Outcome | Impossible
_CLEANUP_S = 120.0


def serve(client: Connection) -> None:
    gc.freeze()
    gc.set_threshold(50_000)  # A run is short, and most of what it allocates stays in use.
    with contextlib.suppress(EOFError, ConnectionError):
        while True:
            request, archive = client.recv()
            with tempfile.TemporaryDirectory(
                prefix="raykube-run-", ignore_cleanup_errors=True
            ) as home:
                try:
                    response = _perform(client, _unpack(request, archive, home), Path(home))
                except (OSError, tarfile.TarError) as error:
                    response = Impossible(f"failed to prepare a run in {home}: {error}")
            client.send(response)


def _unpack(request: Request, archive: bytes, home: str) -> Request:
    if not archive:
        return request
    os.mkdir(directory := f"{home}/files")
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.4 or later
        files.extractall(directory)
    return replace(request, test=replace(request.test, directory=directory))


def _perform(client: Connection, request: Request, home: Path) -> Response:
    warnings = []
    if request.test.command and not request.test.has_host_network:
        response = _supervise(client, request, lambda pipe: _run_isolated(pipe, request, home))
        if not isinstance(response, OSError):
            return response
        if isolation.ACCOUNT.exists():
            return Impossible(
                f"failed to create namespaces ({response}), so the operator could use the service "
                "account of the pod that runs this test; to accept that, set operator.network: host"
            )
        warnings.append(
            f"failed to create namespaces on {socket.gethostname()}: {response} ({HINT}). The "
            "operator can reach outside networks and has no service account files"
        )
    with _exclusive(client, request.test.name):
        response = _supervise(client, request, lambda pipe: pipe.send(_run(request, home, False)))
    assert not isinstance(response, OSError)
    return replace(response, warnings=warnings) if isinstance(response, Outcome) else response


@contextlib.contextmanager
def _exclusive(client: Connection, name: str) -> Iterator[None]:
    """Wait for the test's other runs in the host's network, which need the same ports."""
    with socket.socket(socket.AF_UNIX) as lock:
        while True:
            with contextlib.suppress(OSError):
                lock.bind(f"\0raykube-operator-{os.getuid()}-{name}".encode()[:100])
                break
            if client.poll(0.2):
                raise EOFError
        yield


def _supervise(
    client: Connection, request: Request, child: Callable[[Connection], None]
) -> Response | OSError:
    """Return what a child process sends. The child is interrupted if the client disconnects."""
    results, pipe = Pipe(duplex=False)
    pid = _fork(lambda: child(pipe))
    pipe.close()
    response: Response | OSError = Impossible("a run's process was killed: check for low memory")
    with results:
        if results in wait([results, client], request.timeout_s):
            with contextlib.suppress(EOFError):
                response = results.recv()
        else:
            response = Impossible(f"a run did not finish in {request.timeout_s:.0f} s")
            os.kill(pid, signal.SIGINT)
            results.poll(_CLEANUP_S)
            os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    return response


def _fork(function: Callable[[], None]) -> int:
    if pid := os.fork():
        return pid
    try:
        linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())  # The mask is inherited from a Ray worker.
        function()
    finally:
        os._exit(0)


def _run_isolated(pipe: Connection, request: Request, home: Path) -> None:
    """Send the run's response, or the OSError with which the host refused the namespaces."""

    def init() -> None:
        try:
            isolation.set_up()
        except OSError as error:
            pipe.send(error)
        else:
            pipe.send(_run(request, home, True))

    try:
        isolation.unshare()
    except OSError as error:
        pipe.send(error)
    else:
        os.waitpid(_fork(init), 0)


def _run(request: Request, home: Path, is_isolated: bool) -> Response:
    try:
        return trial.run(request, home, is_isolated)
    except Impossible as error:
        return error
    except Exception:
        return Impossible(f"a run failed unexpectedly:\n{traceback.format_exc(-5)}")


def main() -> None:
    client = Connection(os.dup(0))
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    # Ray kills the children of a worker that exits, which would prevent the cleanup.
    if os.fork() == 0:
        serve(client)
    os._exit(0)


if __name__ == "__main__":
    main()
