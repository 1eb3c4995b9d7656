"""Implementation of `raykube hosts`. Each user has one set of emulated hosts."""

from __future__ import annotations

import json
import os
import shutil
import sys
import time
from pathlib import Path

import click

from cluster.cli.errors import EXISTS, CommandError
from cluster.cli.tables import lines
from cluster.lab.harness.host_profiles import PROFILES
from cluster.lab.harness.hosts import Hosts, quick
from cluster.lifecycle.directory import clusters

FILE = ".hosts.json"
NOT_SHARED = (
    "RAYKUBE_HOME",
    "RAYKUBE_NAME",
    "KUBECONFIG",
    "RAY_gcs_storage",
    "RAY_gcs_storage_path",
)
"""Environment variables that commands on emulated hosts do not inherit.

Each host has its own home directory, and a second Ray head must not open the first one's storage.
"""


def create(count: int, profile: str) -> None:
    """Create `count` emulated hosts. Raises CommandError."""
    if _file().exists():
        raise CommandError("hosts already exist", hint="`raykube hosts delete`", code=EXISTS)
    if os.geteuid() != 0:
        raise CommandError("only root can make network namespaces", hint="use sudo")
    programs = PROFILES[profile].programs
    if missing := [name for name in programs if not shutil.which(name)]:
        hint = f"`apt-get install {' '.join(sorted({programs[name] for name in missing}))}`"
        raise CommandError(f"not installed: {', '.join(missing)}", hint=hint)
    made = quick(count, keep_head=True, profile=profile)
    try:
        made.create()
    except RuntimeError as error:
        raise CommandError(str(error)) from None
    _keep(made)
    show("table")


def _file() -> Path:
    return clusters.home() / FILE


def _keep(hosts: Hosts) -> None:
    clusters.create_home()
    _file().write_text(json.dumps(hosts.state), encoding="utf-8")


def _load(number: int = 1) -> Hosts:
    try:
        found = Hosts.of(json.loads(_file().read_text(encoding="utf-8")))
    except FileNotFoundError:
        raise CommandError("there are no hosts", hint="`raykube hosts create 3`") from None
    if not found.exist:
        if any(map(found.is_on, found.numbers)):
            text = "the emulated hosts run, but their networks are in another mount namespace"
            raise CommandError(text, hint="run the command where you created them")
        _forget(found)
        text = "the emulated hosts were lost in a reboot"
        raise CommandError(text, hint="`raykube hosts create 3`")
    if number not in found.numbers:
        raise CommandError(f"there is no host {number}", hint="`raykube hosts list`")
    return found


def _running(number: int) -> Hosts:
    found = _load(number)
    if not found.is_on(number):
        raise CommandError(f"host {number} is off", hint=f"`raykube hosts on {number}`")
    return found


def show(output: str) -> None:
    hosts = _load()
    rows = [
        {"host": n, "address": hosts.address(n), "state": "on" if hosts.is_on(n) else "off"}
        for n in hosts.numbers
    ]
    table = [("HOST", "ADDRESS", "STATE"), *([*map(str, row.values())] for row in rows)]
    click.echo(json.dumps(rows) if output == "json" else lines(table))


def run(number: int, command: tuple[str, ...]) -> None:
    """Exec the command on a host, so that it receives the terminal and signals directly."""
    hosts = _running(number)
    words = [*hosts.inside(number), "sh", "-c", 'mkdir -p "$HOME"; exec "$@"', "sh", *command]
    environment = {k: v for k, v in hosts.environment.items() if k not in NOT_SHARED} | {
        "HOME": hosts.home, "RAY_ADDRESS": hosts.ray_address,
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{hosts.environment['PATH']}",
    }  # fmt: skip
    os.execvpe(words[0], words, environment)


def off(number: int, discard: bool = False) -> None:
    hosts = _running(number)
    hosts.power_off(number)
    if discard:
        hosts.discard(number)
    _keep(hosts)


def on(number: int) -> None:
    """Power on a host. Raises CommandError if it is already on or Ray fails to start."""
    hosts = _load(number)
    if hosts.is_on(number):
        raise CommandError(f"host {number} is on already")
    try:
        hosts.power_on(number)
    except RuntimeError as error:
        raise CommandError(str(error)) from None
    finally:
        _keep(hosts)


def unplug(number: int, for_s: float) -> None:
    hosts = _running(number)
    hosts.link(number, "down")
    try:
        time.sleep(for_s)
    finally:
        hosts.link(number, "up")


def delete() -> None:
    _forget(_load())


def _forget(hosts: Hosts) -> None:
    hosts.remove()
    _file().unlink()
    clusters.remove_home_if_unused(clusters.home())
