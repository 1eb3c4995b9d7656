"""Adds the actors that run a stress test's watchers on several hosts, and removes them again."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from typing import TypeVar

import click

from actors import added, control, discovery
from actors.component import ActorSpec
from actors.control import messages
from actors.errors import ActorError
from cluster.cli.errors import NOT_READY, CommandError
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec, adding
from cluster.lab.stress.load import NAMESPACE
from cluster.lifecycle.certificate_renewal import authority_of

T = TypeVar("T")
START_S, POLL_S = 120.0, 0.25


@contextlib.contextmanager
def running(cluster: ClusterSpec, watchers: int, progress: Progress) -> Iterator[list[str]]:
    """Run the load generators during the `with` block, and yield their names.

    A single-host cluster uses no load generators.
    """
    _remove(cluster)  # A killed run leaves its generators behind.
    try:
        if specs := _specs(cluster, watchers):
            with progress.step(f"Starting {watchers} watchers on {len(specs)} hosts"):
                for spec in specs:
                    _call(cluster, messages.Add(spec))
                _await_ready(cluster, [spec.name for spec in specs])
        yield [spec.name for spec in specs]
    finally:
        _remove(cluster)


def _specs(cluster: ClusterSpec, watchers: int) -> list[ActorSpec]:
    if not cluster.home:  # A private Ray head has one host.
        return []
    actors = discovery.read(cluster.folder)
    try:
        return adding.load_generators(cluster, actors, authority_of(cluster), watchers, NAMESPACE)
    except ValueError as error:
        raise _failure(cluster, error) from error


def _failure(cluster: ClusterSpec, error: Exception) -> CommandError:
    hint = f"see `raykube status --name {cluster.name}`"
    return CommandError(f"failed to start the load generators: {error}", hint=hint)


def _call(cluster: ClusterSpec, request: messages.Request[T]) -> T:
    try:
        return control.call(cluster.folder, request)
    except ActorError as error:
        raise _failure(cluster, error) from error


def _await_ready(cluster: ClusterSpec, names: list[str]) -> None:
    deadline_s = time.monotonic() + START_S
    while True:
        actors = _call(cluster, messages.GetStatus())
        if not (waiting := [name for name in names if not actors.get(name, {}).get("ready")]):
            return
        if time.monotonic() > deadline_s:
            text = f"{waiting[0]} is not ready after {START_S:g} s"
            raise CommandError(text, hint=f"see `raykube logs {waiting[0]}`", code=NOT_READY)
        time.sleep(POLL_S)


def _remove(cluster: ClusterSpec) -> None:
    for spec in added.read(cluster.folder):
        if spec.kind == adding.LOAD_GENERATOR:
            try:
                control.call(cluster.folder, messages.Remove(spec.name), timeout_s=60)
            except ActorError as error:
                text = f"failed to remove {spec.name}: {error}; the next run tries again"
                click.echo(f"raykube: warning: {text}", err=True)
