"""Runs exec probes and hooks on behalf of an older kubelet that predates OCI bundles.

After a new version is installed, the older kubelet keeps running until `raykube upgrade`, and
starts this module by name. Without it, liveness probes would fail and restart healthy containers.
"""

from __future__ import annotations

import os
import signal

from cluster.engine.executors import bundle
from cluster.engine.executors.executable import CANNOT_START
from cluster.engine.shim import legacy, session
from cluster.engine.system import linux


def main(folder: str, command: list[str]) -> None:
    """Run a command in a container, and exit with its exit code.

    The command's output goes to stdout, and SIGTERM kills the command.
    """
    linux.close_files_except()
    cancelled, cancel = os.pipe()
    signal.signal(signal.SIGTERM, lambda *_: os.write(cancel, b"c"))
    try:
        legacy.migrate(folder)
        container = bundle.load(folder)
        process = session.process_of(container, {"command": command, "tty": False})
        running = session.Command(container, process, [None, 1, 1])
    except OSError as error:
        os.write(1, f"cannot run {command[0]!r}: {error}\n".encode(errors="replace"))
        os._exit(CANNOT_START)
    os._exit(running.wait(cancelled))
