"""`full_cluster`: what `raykube up` starts, for the time of a block."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from actors import control, discovery
from actors.injection import Evidence, Injection
from cluster.testing.cluster import Cluster

NAME = "test"
HELD_DOWN = "1h"
"""A component is given back long before, unless the test's process has died."""


@contextlib.contextmanager
def full_cluster(*options: str) -> Iterator[Cluster]:
    """`options` are those of `raykube up`: `full_cluster("--nodes", "2")`.

    Components are named as in `raykube status`. Nothing is left when the block ends."""
    home = tempfile.mkdtemp(prefix="rk-")  # short: it holds a Unix socket
    command = _Command(home)
    kubeconfig = Path(home, "kubeconfig")
    try:
        command.run("up", "--quiet", "--kubeconfig", str(kubeconfig), *options)
        cluster = Cluster(kubeconfig, command)
        yield cluster
        cluster.close()
    finally:
        command.run("down", "--quiet")
        with contextlib.suppress(OSError):
            kubeconfig.unlink(missing_ok=True)
            Path(home).rmdir()


class _Command:
    def __init__(self, home: str) -> None:
        self._environment = {**os.environ, "RAYKUBE_HOME": home, "RAYKUBE_NAME": NAME}

    def run(self, *words: str) -> None:
        """Raises RuntimeError with what the command says."""
        command = [sys.executable, "-P", "-m", "cluster.cli", *words]
        done = subprocess.run(
            command, env=self._environment, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise RuntimeError(f"raykube {' '.join(words)}: {done.stderr.strip()}")

    def take(self, component: str) -> None:
        self.run("kill", component, "--hold", HELD_DOWN)

    def give_back(self, component: str) -> None:
        self.run("kill", component, "--release")

    def inject(self, injection: Injection) -> list[Evidence]:
        folder = str(Path(self._environment["RAYKUBE_HOME"], NAME))
        request = {
            "verb": "inject", "fault": injection.fault, "id": injection.id,
            "settings": dict(injection.settings), "for_s": injection.for_s,
        }  # fmt: skip
        found: list[Evidence] = []
        for name, entry in discovery.read(folder).items():
            if entry["kind"] == "api-server":
                found += (control.call(folder, {**request, "name": name}) or {}).values()
        return found
