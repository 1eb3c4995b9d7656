"""`raykube kill`: sends SIGKILL to a component, to test recovery."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import click

from actors import control
from actors.errors import ActorError
from cluster.cli.errors import CommandError
from cluster.lifecycle.directory import clusters
from cluster.rootless import power

T = TypeVar("T")


def run(name: str, component: str, hold_s: float, release: bool, power_off: bool) -> None:
    """Kill a component, or restart one that is kept down.

    Raises CommandError if it does not exist.
    """
    cluster = clusters.load(name)
    folder = cluster.folder
    if release:
        _told(name, lambda: control.call(folder, {"verb": "release", "name": component}))
        click.echo(f"{component} is started")
        return
    if power_off and not component.startswith("node-"):
        raise CommandError("--power-off is for nodes", hint="raykube kill node-0 --power-off")
    if power_off:
        pid = _told(name, lambda: power.cut(folder, component, hold_s))
    else:
        request = {"verb": "kill", "name": component, "hold_s": hold_s}
        pid = _told(name, lambda: control.call(folder, request))
    click.echo(f"{component} killed (process {pid})")


def _told(cluster: str, ask: Callable[[], T]) -> T:
    try:
        return ask()
    except ActorError as error:
        hint = f"see `raykube status --name {cluster}`"
        raise CommandError(str(error), hint=hint) from error
