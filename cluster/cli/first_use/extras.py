"""`raykube install-extras`.

The installer gets only the names of the dependencies. raykube is not published on PyPI, so its own
name could resolve to an unrelated package.
"""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator, Sequence
from importlib import metadata

import click
from packaging.requirements import Requirement

from actors.hosts import python_environment
from cluster.cli.errors import CommandError


def install(extras: Sequence[str]) -> None:
    try:
        requirements = [each for extra in extras for each in _requirements(extra)]
    except metadata.PackageNotFoundError:
        hint = "run this command on the host on which you have installed raykube"
        raise CommandError("this copy of raykube is not installed", hint=hint) from None
    command = [*python_environment.install_command(), *requirements]
    click.echo(shlex.join(command), err=True)
    if subprocess.run(command).returncode:
        hint = "fix the installer's error above, and repeat the command"
        raise CommandError(f"failed to install the packages for {', '.join(extras)}", hint=hint)


def _requirements(extra: str) -> Iterator[str]:
    for requirement in map(Requirement, metadata.requires("raykube") or ()):
        marker = requirement.marker
        if marker and marker.evaluate({"extra": extra}) and not marker.evaluate({"extra": ""}):
            requirement.marker = None
            yield str(requirement)
