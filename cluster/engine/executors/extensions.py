"""The steps of a node-owned command for which an OCI `process` has no field.

They run last, in a process that already has all of the container's restrictions.

The kernel gives an orphan only to a subreaper in the orphan's own PID namespace. A command's
session is outside that namespace, so the command gets a reaper inside as its parent. All processes
of the command then stay descendants of the session, which can measure and kill them.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import sys
import termios
from typing import NamedTuple, NoReturn

from cluster.engine.executors import transfers
from cluster.engine.executors.bundle import Json
from cluster.engine.system import linux, terminal
from cluster.engine.tracing.marked_view import UntracedLinks

KEY = "raykube"
"""The key of `Extensions` in a `process` section. Such a section is never written to a file."""
TITLE = "raykube-exec"
"""The name of a reaper or transfer in the container's process list."""


class Extensions(NamedTuple):
    directory: str = ""
    """Unlike OCI's `cwd`, it is entered with only the permissions of the container's user."""
    transfer: Json | None = None
    status_pipe: int | None = None
    """If set, the command gets a reaper, which writes the command's wait status here."""
    links: UntracedLinks | None = None
    """Is set if the container's tracers must know of the links that a transfer creates."""


def descriptors(process: Json) -> list[int]:
    """Return the descriptors that must stay open for `apply`."""
    extensions: Extensions = process.get(KEY, Extensions())
    kept = [] if extensions.status_pipe is None else [extensions.status_pipe]
    if extensions.links is not None:
        kept += extensions.links.descriptors
    return kept


def apply(process: Json, env: dict[str, str], report: socket.socket) -> None:
    """Prepare this process to execute its program, or run a transfer and exit. Raises OSError."""
    extensions: Extensions = process[KEY]
    sys.meta_path.clear()  # No module must be loaded from the container's files.
    if size := process.get("consoleSize"):
        terminal.resize(0, size["width"], size["height"])
    if extensions.status_pipe is not None:
        _fork_under_reaper(extensions.status_pipe, report, has_terminal=process["terminal"])
    if directory := extensions.directory:
        try:
            os.chdir(directory)
        except OSError as error:
            raise OSError(f'chdir to cwd ("{directory}") failed: {error.strerror}') from None
        env["PWD"] = os.getcwd()
    if extensions.transfer is not None:
        if process["user"]["uid"] != 0:  # An exec would drop them too.
            linux.set_capabilities(0)
        report.close()
        symlink = extensions.links.create if extensions.links else os.symlink
        transfers.run(extensions.transfer, symlink)


def _fork_under_reaper(status_pipe: int, report: socket.socket, *, has_terminal: bool) -> None:
    """Turn this process into the reaper, and return in its child."""
    linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 1)
    linux.block_signals(True)  # The reaper must survive `kill -1` and `pkill`.
    if has_terminal:
        fcntl.ioctl(0, termios.TIOCNOTTY)
    if command := linux.fork():
        _reap(command, status_pipe, report)
    os.setsid()
    if has_terminal:
        terminal.take(0)
    linux.block_signals(False)


def _reap(command: int, status_pipe: int, report: socket.socket) -> NoReturn:
    try:
        report.close()
        os.closerange(0, 3)
        with contextlib.suppress(OSError):
            linux.set_capabilities(0)
        while True:  # The wait fails after the last descendant has exited.
            pid, status = os.wait()
            if pid == command:
                with contextlib.suppress(OSError):
                    os.write(status_pipe, b"%d" % status)
    finally:
        os._exit(0)
