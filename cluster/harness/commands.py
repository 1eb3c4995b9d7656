"""Runs the `raykube` command for one cluster.

The command runs in a subprocess, so it does not affect the caller's Ray connection or signal
handlers.
"""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from actors import control, discovery
from actors.injection import Evidence, Injection

HELD_DOWN = "1h"
"""A stopped component restarts after this time, in case the test process has died."""
NO_CLUSTER, STOPPED = 3, 6
"""Exit codes of the command."""


class CommandFailed(RuntimeError):
    """A `raykube` command has failed. `code` is its exit code: see `raykube --help`."""

    def __init__(self, message: str, code: int = 1, output: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.output = output


@dataclass(frozen=True)
class Commands:
    """Runs `raykube` commands on one cluster.

    `ray_address` is used to find the cluster from hosts that do not have its directory.
    """

    home: str
    name: str
    ray_address: str = ""

    @property
    def directory(self) -> Path:
        return Path(self.home, self.name)

    def run(self, *words: str) -> str:
        """Run a `raykube` command and return its standard output. Raises CommandFailed."""
        is_here = (self.directory / "cluster.json").exists()
        if self.ray_address and (words[0] == "up" or not is_here):
            words = (*words, f"--ray-address={self.ray_address}")
        done = subprocess.run(
            [sys.executable, "-P", "-m", "raykube", *words],
            env={**os.environ, "RAYKUBE_HOME": self.home, "RAYKUBE_NAME": self.name},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode:
            text = f"raykube {' '.join(words)}: {done.stderr.strip()}"
            raise CommandFailed(text, done.returncode, done.stdout)
        if words[0] == "up":
            sys.stderr.write(done.stderr)  # With --quiet, these are warnings.
        return done.stdout

    def down(self) -> None:
        """Remove the cluster, unless it has been removed already."""
        try:
            self.run("down", "--quiet")
        except CommandFailed as error:
            if error.code != NO_CLUSTER:
                raise

    def take(self, component: str) -> None:
        self.run("kill", component, "--hold", HELD_DOWN)

    def give_back(self, component: str) -> None:
        self.run("kill", component, "--release")

    def inject(self, injection: Injection) -> list[Evidence]:
        folder = str(self.directory)
        request = {
            "verb": "inject", "fault": injection.fault, "id": injection.id,
            "settings": dict(injection.settings), "for_s": injection.for_s,
        }  # fmt: skip
        components = discovery.read(folder).items()
        servers = [name for name, entry in components if entry["kind"] == "api-server"]
        if not servers:
            raise RuntimeError(f"API faults work only on the host of {self.name}'s supervisor")
        found: list[Evidence] = []
        for name in servers:
            found += (control.call(folder, {**request, "name": name}) or {}).values()
        return found
