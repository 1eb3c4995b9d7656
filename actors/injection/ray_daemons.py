"""Kills Ray's own processes on this host, and restarts them after a given time.

All components on a host exit with its raylet, so this module also runs as a detached program that
does the work. The program stays in Ray's session, so `raykube down` stops it too.
"""

from __future__ import annotations

import json
import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass

from actors.errors import ActorError
from actors.injection import REPLY_S

HEAD = "gcs_server"
_DAEMON = "RAYKUBE_DAEMON"
_SOCKETS = ("--raylet_socket_name", "--store_socket_name")


@dataclass(frozen=True)
class Daemon:
    """One of Ray's processes, with its command line and environment."""

    pid: int
    words: Sequence[str]
    environment: dict[str, str]

    @classmethod
    def of(cls, pid: int) -> Daemon:
        """Describe a running process. Raises OSError if it does not exist."""
        variables = (each.partition("=") for each in _read(pid, "environ"))
        return cls(pid, _read(pid, "cmdline"), {name: value for name, _, value in variables})

    def option(self, name: str) -> str:
        found = (word.partition("=") for word in self.words)
        return next((value for option, _, value in found if option == name), "")

    @property
    def session(self) -> str:
        """Return Ray's session directory, which identifies the Ray cluster."""
        return self.option("--session_dir") or self.option("--session-dir")

    @property
    def keeps_its_data(self) -> bool:
        """Return whether this head keeps its data in Redis or on disk."""
        in_redis = bool(self.option("--redis_address"))
        return in_redis or self.environment.get("RAY_gcs_storage") == "rocksdb"

    def is_like(self, other: Daemon) -> bool:
        return self.words[:1] == other.words[:1] and self.session == other.session

    def is_running(self) -> bool:
        try:
            return _read(self.pid, "cmdline") == self.words
        except OSError:
            return False

    def start_again(self) -> None:
        """Start the daemon with its original command, unless it has already been restarted."""
        if not any(self.is_like(other) for other in _daemons()):
            for path in map(self.option, _SOCKETS):
                with suppress(FileNotFoundError):
                    os.unlink(path)
            subprocess.Popen(self._new_words(), env=self.environment, cwd="/")

    def _new_words(self) -> Sequence[str]:
        """Return the command with a new node ID, because Ray rejects the ID of a dead node."""
        old = self.option("--node_id")
        new = secrets.token_hex(len(old) // 2)
        return [word.replace(old, new) for word in self.words] if old else self.words


def _read(pid: int, name: str) -> list[str]:
    with open(f"/proc/{pid}/{name}", encoding="utf-8", errors="surrogateescape") as file:
        return file.read().split("\0")[:-1]


def _daemons() -> Iterator[Daemon]:
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            yield Daemon.of(int(name))


def kill_raylet(for_s: float, end_file: str) -> None:
    """Kill this process's raylet. No component runs on the host until the raylet restarts."""
    kill(own_raylet(), for_s, end_file)


def find_head() -> Daemon | None:
    """Return the head of this process's Ray cluster if it runs on this host."""
    session = own_raylet().session
    heads = (each for each in _daemons() if each.words and os.path.basename(each.words[0]) == HEAD)
    return next((head for head in heads if head.session == session), None)


def local_head() -> Daemon:
    """Return the Ray head on this host.

    Raises ActorError if the head runs on another host, or if killing it would lose its data.
    """
    if (head := find_head()) is None:
        address = own_raylet().option("--gcs-address")
        raise ActorError(f"Ray's head is at {address}, not on this host")
    if not head.keeps_its_data:
        raise ActorError(
            "Ray's head has its data in memory only: its loss would end the Ray cluster. Start it "
            "with RAY_gcs_storage=rocksdb and RAY_gcs_storage_path=FOLDER in its environment"
        )
    return head


def own_raylet() -> Daemon:
    return Daemon.of(int(os.environ["RAY_RAYLET_PID"]))


def find_raylet(node_id: str) -> Daemon:
    """Return the raylet of a Ray node on this host. Raises ActorError."""
    for daemon in _daemons():
        if daemon.option("--node_id") == node_id and daemon.option(_SOCKETS[0]):
            return daemon
    raise ActorError(f"the raylet of Ray node {node_id} is not a process of this user")


def kill(daemon: Daemon, for_s: float, end_file: str, after_s: float = REPLY_S) -> None:
    """Kill a daemon, and start it again after `for_s` or as soon as `end_file` exists."""
    # A drained raylet can exit before the program has read its command.
    description = {_DAEMON: json.dumps(astuple(daemon))}
    detach(__name__, str(after_s), str(for_s), end_file, **description)


def detach(module: str, *arguments: str, **variables: str) -> None:
    """Run a module in a detached process, because Ray kills the child processes of its workers."""
    python = [sys.executable, "-P", "-m", module, *arguments]
    shell = ["sh", "-c", '"$@" >/dev/null 2>&1 &', "sh", *python]
    subprocess.run(shell, check=True, process_group=0, env=os.environ | variables)


def wait(for_s: float, end_file: str) -> None:
    """Sleep for `for_s` seconds, or until `end_file` exists."""
    end_s = time.monotonic() + for_s
    while time.monotonic() < end_s and not os.path.exists(end_file):
        time.sleep(0.1)


def main(after_s: float, for_s: float, end_file: str) -> None:
    daemon = Daemon(*json.loads(os.environ[_DAEMON]))
    time.sleep(after_s)
    if daemon.is_running():
        os.kill(daemon.pid, signal.SIGKILL)
    while daemon.is_running():
        time.sleep(0.05)
    wait(for_s, end_file)
    daemon.start_again()


if __name__ == "__main__":
    main(float(sys.argv[1]), float(sys.argv[2]), sys.argv[3])
