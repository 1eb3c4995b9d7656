"""Offers to restart the pods whose volumes an experiment's disk faults would miss."""

from __future__ import annotations

import asyncio
import sys

import click

from actors.errors import ActorError
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.client import ClientError
from cluster.lab.chaos.faults import disk_preparation
from cluster.lab.chaos.faults.components import RunningComponents
from cluster.lab.chaos.faults.disk_preparation import Unprepared
from cluster.lab.chaos.runner import admin_client
from cluster.lab.chaos.spec.experiment import Experiment
from cluster.machinery.status import ApiError

QUESTION = "Restart the containers of these pods with prepared volumes? Their data is kept."


def warn(directory: str, experiment: Experiment) -> None:
    for each in asyncio.run(_inspect(directory, experiment, prepare=False)):
        click.echo(f"warning: {each.fault.place}: {each.warning}", err=True)


def offer(directory: str, experiment: Experiment, consent: bool | None) -> None:
    """Prepare the volumes if the user consents. Without an option, ask only on a terminal."""
    if consent is False or not (consent or (sys.stdin.isatty() and sys.stderr.isatty())):
        return
    if unprepared := asyncio.run(_inspect(directory, experiment, prepare=False)):
        click.echo("\n".join(dict.fromkeys(each.problem for each in unprepared)), err=True)
        if consent or click.confirm(QUESTION, err=True):
            with Progress().step("Restarting containers with prepared volumes"):
                asyncio.run(_inspect(directory, experiment, prepare=True))


async def _inspect(directory: str, experiment: Experiment, *, prepare: bool) -> list[Unprepared]:
    client, components = admin_client(directory), RunningComponents(directory)
    try:
        unprepared = await disk_preparation.find(experiment, components, client)
        if prepare:
            await disk_preparation.prepare(unprepared, components, client)
        return unprepared
    except (ActorError, ApiError, ClientError) as error:
        raise CommandError(f"the volumes are not ready for disk faults: {error}") from error
    finally:
        await client.close()
