"""Runs one command in a container, for exec, probes and hooks. The session itself stays outside.

The request is JSON: `command`, the names of the `streams` to connect, `tty`, and `merge` to send
standard error to standard output. The first response is STARTED with the kubelet's ends of the
streams, or an error text. The second is the exit code. When the kubelet closes its socket, the
command is killed with everything in its session.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import select
import signal
import socket
import time

from cluster.kubelet.runtimes.helpers import builtin, bundle, external, streams

STARTED = b"\0"
_PIPE_BYTES = 256 * 1024
_HANG_UP_S = 0.3
_ROUNDS = 20


def run(folder: str, kubelet: socket.socket, request_file: int) -> None:
    """Raises OSError if the command cannot be started."""
    with os.fdopen(request_file, "rb") as file:
        request = json.load(file)
    container = bundle.load(folder)
    process = container.config["process"] | {"args": request["command"], "terminal": request["tty"]}
    pipes = streams.Pipes(() if request["tty"] else request["streams"])
    for descriptor in pipes.ours.values():
        with contextlib.suppress(OSError):  # The user's limit for all pipes may be reached.
            fcntl.fcntl(descriptor, fcntl.F_SETPIPE_SZ, _PIPE_BYTES)
    if request["merge"]:
        pipes.theirs[2] = pipes.theirs[1]
    proc = os.open("/proc", os.O_RDONLY | os.O_DIRECTORY)  # The executor may change our root.
    executor = external if container.record.get("executor") else builtin
    pid, master, _ = executor.execute(container, process, pipes.theirs)
    pipes.close_theirs()
    ends = list(pipes.ours.values()) if master is None else [master]
    with contextlib.suppress(OSError):  # If the kubelet is gone, the command is killed below.
        socket.send_fds(kubelet, [STARTED], ends)
    for descriptor in ends:
        os.close(descriptor)
    exited = os.pidfd_open(pid)
    if exited not in select.select([exited, kubelet.fileno()], [], [])[0]:
        _kill(pid, exited, proc, has_terminal=master is not None)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    kubelet.send(str(code if code >= 0 else 128 - code).encode())


def _kill(pid: int, exited: int, proc: int, *, has_terminal: bool) -> None:
    """Kill the command's session. A shell or an editor first gets SIGHUP, to clean up."""
    if has_terminal:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGHUP)
        select.select([exited], [], [], _HANG_UP_S)
    os.kill(pid, signal.SIGKILL)
    for _ in range(_ROUNDS):
        members = _members(proc, pid)
        for member in members:
            with contextlib.suppress(ProcessLookupError):
                os.kill(member, signal.SIGKILL)
        if not members:
            return
        time.sleep(0.005)


def _members(proc: int, session: int) -> list[int]:
    """List the host PIDs of the running processes in a session."""
    found = []
    for name in filter(str.isdigit, os.listdir(proc)):
        with contextlib.suppress(OSError):
            descriptor = os.open(f"{name}/stat", os.O_RDONLY, dir_fd=proc)
            try:
                state, _, _, sid = os.read(descriptor, 4096).rpartition(b")")[2].split()[:4]
            finally:
                os.close(descriptor)
            if int(sid) == session and state not in (b"Z", b"X"):
                found.append(int(name))
    return found
