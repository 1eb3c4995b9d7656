"""A cluster's user, network, mount and PID namespaces, created and entered with util-linux."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from cluster.kubelet.runtimes.helpers import linux
from cluster.kubelet.runtimes.records import Process

RECORD = "namespaces.json"
"""File in the cluster directory that identifies the namespaces."""
INSIDE = "RAYKUBE_NAMESPACES"
"""Environment variable set inside the namespaces. Its value is the content for `RECORD`."""
_KINDS = ("--user", "--net", "--mount", "--pid")
MAKE = ["unshare", *_KINDS, "--ipc", "--mount-proc", "--map-root-user", "--fork", "--kill-child"]
HINT = "on Ubuntu: sysctl kernel.apparmor_restrict_unprivileged_userns=0"
_TIMEOUT_S = 60.0


class NoNamespaces(Exception):
    """This host does not allow unprivileged namespaces. The message gives the cause and a fix."""


@dataclass(frozen=True)
class Namespaces:
    """A set of namespaces, identified by the host PID of their init process."""

    pid: int
    start_ticks: int

    def is_alive(self) -> bool:
        return Process(self.pid, self.start_ticks).is_alive()

    @property
    def network_command(self) -> list[str]:
        """The command prefix that enters only the user and network namespaces.

        Such a process is outside the PID namespace, so it does not keep the init process alive.
        """
        return ["nsenter", f"--target={self.pid}", "--user", "--net", "--preserve-credentials"]

    def command(self, words: Sequence[str]) -> list[str]:
        """Wrap a command so that it runs in the namespaces, in the current working directory."""
        enter = [*self.network_command, "--mount", "--pid", "--ipc"]
        return [*enter, "sh", "-c", 'cd "$1"; shift; exec "$@"', "sh", os.getcwd(), *words]

    def environment(self) -> dict[str, str]:
        return {**os.environ, INSIDE: json.dumps(asdict(self))}


def make() -> Namespaces:
    """Create the namespaces, mapping additional UIDs if `newuidmap` exists. Raises NoNamespaces."""
    ranges = [["--map-auto"]] if shutil.which("newuidmap") else []
    said = ""
    for more in [*ranges, []]:
        made, said = _make([*MAKE, *more])
        if made is not None:
            return made
    raise NoNamespaces(f"failed to create user namespaces as a non-root user: {said} ({HINT})")


def _make(command: Sequence[str]) -> tuple[Namespaces | None, str]:
    first = [sys.executable, "-I", "-S", str(Path(__file__).with_name("init.py"))]
    process = subprocess.Popen(
        [*command, *first],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        cwd="/",
        start_new_session=True,
    )
    assert process.stdout is not None
    if process.stdout.readline().strip() != "ready":
        return None, process.communicate(timeout=_TIMEOUT_S)[1].strip()
    pid = int(
        Path(f"/proc/{process.pid}/task/{process.pid}/children")
        .read_text(encoding="utf-8")
        .split()[0]
    )
    return Namespaces(pid, linux.start_ticks(pid)), ""


def recorded(folder: Path) -> Namespaces | None:
    """Return the live namespaces of the cluster in this directory, or None."""
    try:
        found = Namespaces(**json.loads((folder / RECORD).read_text()))
    except FileNotFoundError:
        return None
    return found if found.is_alive() else None


def record(folder: str, environment: Mapping[str, str]) -> None:
    """Record the current namespaces in the cluster directory, if this process runs inside any."""
    if text := environment.get(INSIDE):
        Path(folder, RECORD).write_text(text, encoding="utf-8")
