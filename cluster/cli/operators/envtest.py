"""`raykube envtest`: the executables for Go test suites that use controller-runtime's envtest."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

import click

from cluster.cli.errors import USAGE, CommandError
from cluster.lab.envtest import assets, options

DIRECTORY = click.option(
    "--dir",
    "directory",
    type=click.Path(file_okay=False, path_type=Path),
    help="Write the executables here instead of below ~/.cache/raykube.",
)


@click.group()
def envtest() -> None:
    """Run Go envtest suites on raykube's API server.

    \b
    export KUBEBUILDER_ASSETS=$(raykube envtest path)
    go test ./...

    By default no controllers run, as in envtest. Set these variables for the tests to change that:

    \b
    RAYKUBE_ENVTEST_CONTROLLERS    gc: garbage collection and namespace deletion
                                   all: all controllers, the scheduler, one node
    RAYKUBE_ENVTEST_NODES          the number of simulated nodes
    RAYKUBE_ENVTEST_FAULT_SEED     a number: delay requests and disturb watches
    RAYKUBE_ENVTEST_FAULT_CLIENTS  a pattern: writes of these user agents fail too
    RAYKUBE_ENVTEST_ETCD           real: serve etcd's API

    To see the servers' warnings and errors, set KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true.
    """


@envtest.command()
@DIRECTORY
def path(directory: Path | None) -> None:
    """Write the executables and print the value for KUBEBUILDER_ASSETS."""
    click.echo(_install(directory)["etcd"].parent)


@envtest.command()
@DIRECTORY
def env(directory: Path | None) -> None:
    """Write the executables and print TEST_ASSET_* variables for eval.

    These take precedence over a KUBEBUILDER_ASSETS that a Makefile sets.
    """
    for name, executable in _install(directory).items():
        click.echo(f"export {assets.VARIABLES[name]}={shlex.quote(str(executable))}")


def _install(directory: Path | None) -> dict[str, Path]:
    try:
        # envtest hides the servers' output, so report mistakes in the variables here too.
        if controllers := options.read(os.environ).controllers:
            from cluster.controllers.manager import chosen

            chosen(controllers)
    except ValueError as error:
        raise CommandError(str(error), hint="see `raykube envtest --help`", code=USAGE) from None
    try:
        return assets.install(directory or assets.default_directory())
    except OSError as error:
        text = f"cannot write envtest's executables: {error}"
        raise CommandError(text, hint="choose another directory with --dir") from None
