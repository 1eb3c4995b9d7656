"""Runs operations on one cluster, in child processes.

Calls whose arguments are command-line options (`up`, `chaos run`) run the `raykube` command. All
others are requests to `cluster.lifecycle`.
"""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from actors import control, discovery, state_files
from actors.control import messages
from actors.injection import Evidence, Injection
from cluster.lifecycle import child, requests
from cluster.lifecycle.clients import programs
from cluster.lifecycle.errors import LifecycleError, NoCluster
from cluster.lifecycle.progress import Event, Progress

PROGRAM = sys.executable, "-P", "-m", "raykube"
HELD_DOWN_S = 3600.0
"""A stopped component restarts after this time, in case the test process has died."""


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

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, "RAYKUBE_HOME": self.home, "RAYKUBE_NAME": self.name}

    @property
    def _is_here(self) -> bool:
        return state_files.has_record(self.directory / "cluster.json")

    def perform(self, request: requests.Request) -> str:
        """Return a request's result. Raises CommandFailed, caused by the LifecycleError."""
        ray_address = "" if self._is_here else self.ray_address
        try:
            return child.run(self.home, self.name, request, ray_address, _print_warning)
        except LifecycleError as error:
            raise _command_failed(error) from error

    def run(self, *words: str) -> str:
        """Run a `raykube` command and return its standard output. Raises CommandFailed."""
        if self.ray_address and (words[0] == "up" or not self._is_here):
            words = (*words, f"--ray-address={self.ray_address}")
        done = subprocess.run(
            [*PROGRAM, *words],
            env=self.environment,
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
            self.perform(requests.Delete())
        except CommandFailed as error:
            if error.code != NoCluster.code:
                raise

    def take(self, component: str) -> None:
        self.perform(requests.Kill(component, HELD_DOWN_S))

    def give_back(self, component: str) -> None:
        self.perform(requests.Release(component))

    def inject(self, injection: Injection) -> list[Evidence]:
        folder = str(self.directory)
        components = discovery.read(folder).items()
        servers = [name for name, entry in components if entry["kind"] == "api-server"]
        if not servers:
            raise RuntimeError(f"API faults work only on the host of {self.name}'s supervisor")
        found: list[Evidence] = []
        for name in servers:
            found += (control.call(folder, messages.Inject.of(name, injection)) or {}).values()
        return found


def run_client(name: str, *words: str, stdin: str = "") -> str:
    """Run kubectl or helm, and return its output. Raises CommandFailed."""
    program = obtain_client(name)
    # Helm's variables could select another cluster than the kubeconfig's.
    environment = {
        key: value
        for key, value in programs.environment(program).items()
        if not key.startswith("HELM_KUBE")
    }
    done = subprocess.run(
        [program, *words], input=stdin, env=environment, capture_output=True, encoding="utf-8"
    )
    if done.returncode:
        text = f"{name} {words[0]} failed: {done.stderr.strip()}"
        raise CommandFailed(text, done.returncode, done.stdout)
    return done.stdout


def obtain_client(name: str) -> Path:
    """Find or download kubectl or helm. Raises CommandFailed."""
    try:
        return programs.obtain(name, Progress(_print_warning))
    except LifecycleError as error:
        raise _command_failed(error) from error


def _command_failed(error: LifecycleError) -> CommandFailed:
    return CommandFailed(f"raykube: {error}\n  {error.hint}".strip(), error.code)


def _print_warning(event: Event) -> None:
    if event.kind == "warning":
        print(f"warning: {event.text}", file=sys.stderr)
