"""The program that the raylet of a private head runs instead of Ray's worker script.

A Ray worker spends nearly a second of CPU time importing Ray and raykube. This program asks the
zygote (`ray_zygote`), which has already imported both, to fork the worker, and then exits. The
worker registers under its own PID as usual. If the zygote fails, this process execs an ordinary
worker.

The first zygote starts at the same time as the head (`start_early`), so that its imports have
finished when the raylet needs workers. For later jobs, the first worker starts a zygote.

This program runs once for every actor, with `python -S`. It avoids importing `site`, `json`,
`socket` and `contextlib`, which would take four times as long as the rest of the program.
"""

from __future__ import annotations

import _socket
import os
import sys
import time
from _json import encode_basestring_ascii as quoted

PRELOAD = "RAYKUBE_PRELOAD"
ROLE = "RAYKUBE_ZYGOTE_SOCKET"
EARLY = "zygote-early"
TIMEOUT_S = 60.0
DONE, REFUSED = b"+", b"-"


def worker_script() -> str:
    """Return the path of Ray's worker script, without importing Ray."""
    import importlib.util
    import site

    if sys.flags.no_site:
        site.main()
    spec = importlib.util.find_spec("ray")
    if spec is None or spec.origin is None:
        raise RuntimeError("ray is not installed")
    return os.path.join(os.path.dirname(spec.origin), "_private", "workers", "default_worker.py")


def launch(arguments: list[str]) -> None:
    """Ask the zygote to fork a worker with these arguments, or fall back to exec."""
    path = _socket_path(arguments)
    if path is None or not _is_forked(path, arguments):
        os.execv(sys.executable, [sys.executable, worker_script(), *arguments])


def _socket_path(arguments: list[str]) -> str | None:
    """Return the path of the zygote's socket, which is specific to the raylet and the job."""
    folder, job = _temp_folder(arguments), os.environ.get("RAY_JOB_ID")
    if not folder or not job:
        return None
    return os.path.join(folder, f"zygote-{os.environ.get('RAY_RAYLET_PID', '')}-{job[:16]}")


def _temp_folder(arguments: list[str]) -> str:
    options = [each for each in arguments if each.startswith("--temp-dir=")]
    return options[-1].partition("=")[2] if options else ""


def _is_forked(path: str, arguments: list[str]) -> bool:
    try:  # noqa: SIM105
        os.rename(os.path.join(os.path.dirname(path), EARLY), path)
    except FileNotFoundError:  # The early zygote may be taken or absent.
        pass
    deadline = time.monotonic() + TIMEOUT_S
    started = False
    while (left_s := deadline - time.monotonic()) > 0:
        connection = _socket.socket(_socket.AF_UNIX)
        try:
            connection.settimeout(left_s)
            connection.connect(path)
            return _ask(connection, arguments)
        except OSError:
            if not started:
                started = True
                _start_zygote(path)
        finally:
            connection.close()
        time.sleep(0.01)
    return False


def _ask(connection: _socket.socket, arguments: list[str]) -> bool:
    """Send a fork request as one line of JSON, and pass the standard streams along with it."""
    listed, directory = ",".join(map(quoted, arguments)), quoted(os.getcwd())
    variables = ",".join(f"{quoted(name)}:{quoted(value)}" for name, value in os.environ.items())
    body = f'{{"arguments":[{listed}],"environment":{{{variables}}},"folder":{directory}}}\n'
    streams = b"".join(number.to_bytes(4, sys.byteorder) for number in (0, 1, 2))
    connection.sendmsg([body.encode()], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
    answer = connection.recv(1)
    if not answer:
        raise ConnectionError("the zygote did not respond")
    return answer == DONE


def start_early(arguments: list[str]) -> None:
    """Start the zygote (the process that forks Ray workers) before the Ray head starts.

    `arguments` is the command line with which the head will be started.
    """
    directory = _temp_folder(arguments)
    os.makedirs(directory, exist_ok=True)  # Ray creates it only after the zygote needs it.
    _start_zygote(os.path.join(directory, EARLY))


def _start_zygote(path: str) -> None:
    """Start a zygote. If several are started for one path, all but one exit."""
    import subprocess

    subprocess.Popen(
        [sys.executable, os.path.join(os.path.dirname(os.path.abspath(__file__)), "ray_zygote.py")],
        env={**os.environ, ROLE: path, "OPENBLAS_NUM_THREADS": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        process_group=0,  # The raylet kills its workers by process group.
    )


if __name__ == "__main__":
    del sys.path[0]  # In this directory, `ray` is raykube's own module.
    launch(sys.argv[1:])
