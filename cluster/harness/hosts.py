"""Emulates several hosts on one machine, using network, PID and mount namespaces.

Each host runs its own raylet, and a virtual switch connects the hosts. This requires root, iproute2
and util-linux. Stopping a host kills all its processes. If `Hosts` is used as a context manager,
the hosts are removed on exit. Otherwise they remain until `remove` is called, and other processes
can attach to them through `state`.
"""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from actors.hosts import ray_head, ray_lean
from actors.hosts.ray_head import SETTINGS
from actors.injection import emulated_host

PORT = 6379
START_TIMEOUT_S = 600.0
OBJECT_STORE_BYTES = 80_000_000
_PATIENT = ("RAY_health_check_failure_threshold", "RAY_gcs_rpc_server_reconnect_timeout_s")
QUICK = {name: value for name, value in SETTINGS.items() if name not in _PATIENT} | {
    "RAY_START_HOOK": ray_lean.HOOK
}
"""Ray keeps its default failure detection, but starts without the agents that take most of the time
of `ray start`.
"""
_INIT = """
mount --make-rprivate / && mount --bind "$1" "$2" && mount -t tmpfs -o size=1g shm /dev/shm || exit
while :; do sleep 3600; done
"""
"""The init process of a host. Its shell also reaps orphans."""


class Hosts:
    """A set of emulated hosts with addresses from 10.77.0.1. Host 1 runs the Ray head.

    `disk` is a path that refers to a different directory on each host. `settings` holds environment
    variables for Ray. With `labels`, each host gets the Ray label `host`. `off` is the number of
    hosts that start powered off. `pythons` maps host numbers to alternative interpreters for
    running Ray. With `dashboard`, the head serves `ray job submit`, which requires `ray[default]`.
    """

    def __init__(
        self,
        count: int,
        *,
        settings: Mapping[str, str] = SETTINGS,
        labels: bool = True,
        off: int = 0,
        folder: str = "",
        pythons: Mapping[int, str] | None = None,
        dashboard: bool = False,
    ) -> None:
        self._pythons, self._dashboard = dict(pythons or {}), dashboard
        self._count, self._labels, self._off = count, labels, off
        self.settings = dict(settings)
        self._prefix = f"rk{secrets.token_hex(3)}"
        self._inits: dict[int, int] = {}
        """The PID of each host's init process. Killing it stops the host."""
        self._folder = folder or tempfile.mkdtemp(prefix="rk-hosts-")

    @classmethod
    def of(cls, state: Mapping[str, Any]) -> Hosts:
        """Attach to hosts that another process created."""
        found = cls(state["count"], settings=state["settings"], labels=state["labels"],
                    folder=state["folder"])  # fmt: skip
        found._prefix = state["prefix"]
        found._inits = {int(number): pid for number, pid in state["inits"].items()}
        return found

    @property
    def state(self) -> dict[str, Any]:
        return {
            "count": self._count, "settings": self.settings, "labels": self._labels,
            "folder": self._folder, "prefix": self._prefix, "inits": self._inits,
        }  # fmt: skip

    @property
    def numbers(self) -> range:
        return range(1, self._count + 1)

    def is_on(self, number: int) -> bool:
        """Return whether a host is running. Checks the command line, because PIDs are reused."""
        try:
            words = Path(f"/proc/{self._inits[number]}/cmdline").read_bytes()
        except (KeyError, OSError):
            return False
        return self.disk.encode() in words

    @property
    def disk(self) -> str:
        return f"{self._folder}/disk"

    @property
    def ray_address(self) -> str:
        return f"{address(1)}:{PORT}"

    @property
    def environment(self) -> dict[str, str]:
        """The environment of commands on the hosts, with the token of their Ray cluster."""
        inherited = {name: value for name, value in os.environ.items() if name != "RAY_AUTH_TOKEN"}
        if not Path(self._folder, ray_head.TOKEN_FILE).exists():  # created by raykube 0.1.0
            return {**inherited, **self.settings, "RAY_AUTH_MODE": "disabled"}
        return {**inherited, **ray_head.token_environment(self._folder), **self.settings}

    @property
    def _switch(self) -> str:
        return f"{self._prefix}-sw"

    def _name(self, number: int) -> str:
        return f"{self._prefix}-h{number}"

    @property
    def exist(self) -> bool:
        """Return whether the hosts still exist. They do not survive a reboot."""
        return Path("/run/netns", self._switch).exists()

    def create(self) -> None:
        """Create the hosts. Raises RuntimeError if Ray fails to start."""
        try:
            os.makedirs(self._folder, exist_ok=True)
            ray_head.write_token(self._folder)
            self._wire()
            for number in range(1, self._count + 1 - self._off):
                self.power_on(number)
        except BaseException:
            self.remove()
            raise

    def __enter__(self) -> Hosts:
        self.create()
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()

    def run(self, number: int, command: Sequence[str]) -> int:
        """Run a command on a host and return its exit code."""
        inside = [*self.inside(number), *command]
        return subprocess.run(inside, env=self.environment, check=False).returncode

    def inside(self, number: int) -> list[str]:
        """Return the prefix that runs a command on a host."""
        namespaces = [f"--target={self._first_pid(number)}", "--net", "--pid", "--mount"]
        return ["nsenter", *namespaces, f"--wdns={os.getcwd()}", "--"]

    def link(self, number: int, state: str) -> None:
        """Set the link between a host and the switch to `up` or `down`."""
        _ip("-n", self._switch, "link", "set", f"v{number}", state)

    def power_on(self, number: int) -> None:
        """Boot a host and start Ray on it. Its disk keeps its contents."""
        own = f"{self._folder}/disks/{number}"
        for folder in (own, self.disk):
            os.makedirs(folder, exist_ok=True)
        apart = ["unshare", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc"]
        starting = ["ip", "netns", "exec", self._name(number), *apart]
        init = subprocess.Popen(
            [*starting, "sh", "-c", _INIT, "-", own, self.disk],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        self._inits[number] = init.pid
        self.link(number, "up")
        self.start_ray(number)

    def power_off(self, number: int) -> None:
        """Kill all processes of a host at once and make its address unreachable."""
        if self.is_on(number):
            self.link(number, "down")
            _end(self._inits.pop(number))

    def kill_ray_head(self) -> None:
        """Kill only Ray's GCS server."""
        subprocess.run([*self.inside(1), "pkill", "-KILL", "-x", "gcs_server"], check=True)

    def restart_ray(self, number: int) -> None:
        """Restart Ray on a host. `ray stop` affects only the host that it runs on."""
        stopping = [sys.executable, "-m", "ray.scripts.scripts", "stop", "--force"]
        inside = [*self.inside(number), *stopping]
        subprocess.run(inside, env=self.environment, capture_output=True, check=True)
        self.start_ray(number)

    def start_ray(self, number: int) -> None:
        """Run `ray start` as a user would. Raises RuntimeError with Ray's output."""
        own = address(number)
        place = ["--head", f"--port={PORT}"] if number == 1 else [f"--address={self.ray_address}"]
        options = [
            *place,
            f"--node-ip-address={own}",
            f"--object-store-memory={OBJECT_STORE_BYTES}",
            "--num-cpus=2",
            "--disable-usage-stats",
        ]
        if self._labels:
            options.append(f"--labels=host=h{number}")
        if number == 1:
            options += [f"--include-dashboard={self._dashboard}", f"--temp-dir={self.disk}/ray"]
        wiring = json.dumps([self._switch, f"v{number}", self.disk])
        log = Path(self._folder) / f"h{number}.log"
        python = self._pythons.get(number, sys.executable)
        starting = [python, "-P", "-m", "ray.scripts.scripts", "start", *options]
        with log.open("wb") as output:
            done = subprocess.run(
                [*self.inside(number), *starting],
                env=self.environment | {emulated_host.VARIABLE: wiring},
                cwd="/",
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=START_TIMEOUT_S,
                check=False,
            )
        if done.returncode:
            said = log.read_text("utf-8", "replace")[-2000:]
            raise RuntimeError(f"Ray did not start on {own}:\n{said}")

    def _first_pid(self, number: int) -> int:
        """Return the PID of the host's first process, once its disk is mounted."""
        init, deadline_s = self._inits[number], time.monotonic() + 10
        while time.monotonic() < deadline_s:
            children = Path(f"/proc/{init}/task/{init}/children").read_text("utf-8")
            for pid in children.split():
                mounts = Path(f"/proc/{pid}/mounts").read_text("utf-8")
                if f" {self.disk} " in mounts and " /dev/shm tmpfs rw" in mounts:
                    return int(pid)
            time.sleep(0.01)
        raise RuntimeError(f"host {number} did not start")

    def _wire(self) -> None:
        _ip("netns", "add", self._switch)
        _ip("-n", self._switch, "link", "add", "br0", "type", "bridge")
        _ip("-n", self._switch, "link", "set", "br0", "up")
        for number in self.numbers:
            name = self._name(number)
            _ip("netns", "add", name)
            _ip("-n", name, "link", "set", "lo", "up")
            ends = ["eth0", "netns", name, "type", "veth"]
            _ip("link", "add", *ends, "peer", "name", f"v{number}", "netns", self._switch)
            _ip("-n", self._switch, "link", "set", f"v{number}", "master", "br0", "up")
            _ip("-n", name, "addr", "add", f"{address(number)}/24", "dev", "eth0")
            _ip("-n", name, "link", "set", "eth0", "up")

    def remove(self) -> None:
        for number in self.numbers:
            with contextlib.suppress(subprocess.CalledProcessError):
                self.power_off(number)
        for name in (*map(self._name, self.numbers), self._switch):
            _ip("netns", "del", name, check=False)
        subprocess.run(["rm", "-rf", self._folder], check=True)


def quick(count: int, *, off: int = 0, keep_head: bool = False, **settings: str) -> Hosts:
    """Return `count` emulated hosts whose Ray uses the `QUICK` settings, overridden by
    `settings`.

    With `keep_head`, the Ray head persists its data on disk if this Ray release supports that.
    """
    made = Hosts(count, settings={**QUICK, **settings}, labels=False, off=off)
    if keep_head:
        made.settings |= ray_head.disk_storage_environment(f"{made.disk}/ray-head")
    return made


def _end(pid: int) -> None:
    """Kill a process and wait for it to exit, whether or not it is a child of this process."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)
    with contextlib.suppress(ChildProcessError):
        os.waitpid(pid, 0)
    while os.path.exists(f"/proc/{pid}/exe"):
        time.sleep(0.01)


def address(number: int) -> str:
    return f"10.77.0.{number}"


def _ip(*arguments: str, check: bool = True) -> None:
    subprocess.run(["ip", *arguments], check=check, stderr=None if check else subprocess.DEVNULL)
