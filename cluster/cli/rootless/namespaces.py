"""User, network, mount and process namespaces of one cluster, made and entered by util-linux."""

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
"""In the cluster's folder."""
INSIDE = "RAYKUBE_NAMESPACES"
"""In the environment of a command that runs inside: what to record."""
_KINDS = ("--user", "--net", "--mount", "--pid")
MAKE = ["unshare", *_KINDS, "--ipc", "--mount-proc", "--map-root-user", "--fork", "--kill-child"]
HINT = "on Ubuntu: sysctl kernel.apparmor_restrict_unprivileged_userns=0"
_TIMEOUT_S = 60.0


class NoNamespaces(Exception):
    """This machine gives ordinary users none; the message says why, and what would help."""


@dataclass(frozen=True)
class Namespaces:
    """Named by their first process, as the machine counts it."""

    pid: int
    start_ticks: int

    def is_alive(self) -> bool:
        return Process(self.pid, self.start_ticks).is_alive()

    @property
    def network_command(self) -> list[str]:
        """What enters the network and nothing else: a process there keeps nothing alive."""
        return ["nsenter", f"--target={self.pid}", "--user", "--net", "--preserve-credentials"]

    def command(self, words: Sequence[str]) -> list[str]:
        """These words as a command that runs inside, in the folder that this process is in."""
        enter = [*self.network_command, "--mount", "--pid", "--ipc"]
        return [*enter, "sh", "-c", 'cd "$1"; shift; exec "$@"', "sh", os.getcwd(), *words]

    def environment(self) -> dict[str, str]:
        return {**os.environ, INSIDE: json.dumps(asdict(self))}


def make() -> Namespaces:
    """Raises NoNamespaces. With `newuidmap` installed there are other users inside, too."""
    ranges = [["--map-auto"]] if shutil.which("newuidmap") else []
    said = ""
    for more in [*ranges, []]:
        made, said = _make([*MAKE, *more])
        if made is not None:
            return made
    raise NoNamespaces(f"this machine gives ordinary users no namespaces: {said} ({HINT})")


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
    """Those that the cluster in this folder runs in."""
    try:
        found = Namespaces(**json.loads((folder / RECORD).read_text()))
    except FileNotFoundError:
        return None
    return found if found.is_alive() else None


def record(folder: str, environment: Mapping[str, str]) -> None:
    """Called inside; does nothing elsewhere."""
    if text := environment.get(INSIDE):
        Path(folder, RECORD).write_text(text, encoding="utf-8")
