"""The zygote: the process that Ray's workers are forked from."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

from patience import eventually

from actors.hosts import ray_zygote


def is_served(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as connection:
        return connection.connect_ex(str(path)) == 0


def test_the_zygote_starts_despite_a_stale_socket_and_a_moved_module(tmp_path: Path) -> None:
    path = tmp_path / "zygote"
    with socket.socket(socket.AF_UNIX) as old:
        old.bind(str(path))
    own = {ray_zygote.ROLE: str(path), "RAY_RAYLET_PID": str(os.getpid())}
    own[ray_zygote.PRELOAD] = "actors.of_an_older_release"
    with subprocess.Popen([sys.executable, ray_zygote.__file__], env=os.environ | own) as zygote:
        try:
            eventually(lambda: is_served(path))
            eventually(lambda: is_served(path))  # A client that sends nothing blocks no other.
        finally:
            zygote.kill()
