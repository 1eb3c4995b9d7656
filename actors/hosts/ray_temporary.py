"""A private Ray head that lasts only as long as one command, even if the command is killed."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from actors.hosts import ray_head

HOST = "127.0.0.2"
"""Ray would replace 127.0.0.1 with the host's external address."""


@contextlib.contextmanager
def head() -> Iterator[str]:
    """Start a head and yield its address. Ray reads its token on import, so import it later."""
    directory = tempfile.mkdtemp(prefix="raykube-ray-")
    janitor = [sys.executable, "-P", "-m", __name__, directory]
    with subprocess.Popen(janitor, stdin=subprocess.PIPE, start_new_session=True):
        Path(directory, "logs").mkdir()
        with socket.socket() as probe:
            probe.bind(("", 0))
            port = probe.getsockname()[1]
        os.environ.update(ray_head.client_environment(directory))
        yield ray_head.start(directory, f"{HOST}:{port}").address


def _remove_at_end_of_input(directory: str) -> None:
    sys.stdin.read()
    if started := ray_head.load(directory):
        ray_head.end(started)
    shutil.rmtree(directory)


if __name__ == "__main__":
    _remove_at_end_of_input(sys.argv[1])


@contextlib.contextmanager
def connected(address: str, name: str) -> Iterator[None]:
    """Connect to a Ray cluster, or else to a temporary head. Raises HostUnavailable."""
    with contextlib.nullcontext(address) if address else head() as chosen:
        from actors.hosts import ray_connection

        ray_connection.connect(chosen, name, None if address else HOST)
        try:
            yield
        finally:
            ray_connection.disconnect()
