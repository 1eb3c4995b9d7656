"""The options of `raykube demo`, `examples`, `docs`, `kubectl`, `helm` and `install-extras`."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import Seconds
from cluster.cli.progress import Progress


class ClientCommand(click.Command):
    """Replaces this process with kubectl or helm, and passes on even `--` and `--help`."""

    def __init__(self, name: str) -> None:
        text = f"Run {name}, and download it if this host has none."
        super().__init__(name, {"ignore_unknown_options": True}, help=text, add_help_option=False)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.args = args
        return args

    def invoke(self, ctx: click.Context) -> None:
        from cluster.lifecycle.clients import programs

        program = programs.obtain(str(self.name), Progress())
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, and exec preserves that.
        os.execve(program, [str(program), *ctx.args], programs.environment(program))


# The shared --name option would enter a rootless cluster's network, where the browser is not.
@click.command(epilog=EXIT_CODES)
@click.option(
    "--name",
    default="default",
    show_default=True,
    envvar="RAYKUBE_NAME",
    help="The cluster's name.",
)
@click.option(
    "--node-port",
    type=click.IntRange(30000, 32767),
    metavar="PORT",
    help="Serve the page on this port of all the host's addresses, for a browser outside of this "
    "host or container.",
)
@click.option(
    "--wait",
    type=Seconds(),
    default="5m",
    show_default=True,
    help="How long to wait for the cluster, and then for the page.",
)
def demo(name: str, node_port: int | None, wait: float) -> None:
    """Deploy a guestbook and print its URL.

    The cluster is created or resumed if it is not running. No image is pulled, and the command can
    be repeated.
    """
    from cluster.cli.first_use import guestbook

    guestbook.run(name, node_port, wait)


@click.command()
@click.argument("directory", default="examples", type=click.Path(file_okay=False, path_type=Path))
def examples(directory: Path) -> None:
    """Copy the manual's examples into a directory.

    DIRECTORY is ./examples by default. Existing files are never overwritten.
    """
    from cluster.cli.first_use import example_files

    example_files.copy_to(directory)


@click.command()
@click.argument("page", required=False)
def docs(page: str | None) -> None:
    """Print a page of the manual, or list the pages."""
    from cluster.cli.first_use import example_files

    example_files.print_page(page)


@click.command("install-extras")
@click.argument(
    "names",
    nargs=-1,
    required=True,
    type=click.Choice(["aws", "dashboard", "databases", "io-faults", "examples"]),
)
def install_extras(names: tuple[str, ...]) -> None:
    """Install the Python packages of optional features.

    The packages are added to raykube's own environment, whether pip, pipx or uv has created it.
    """
    from cluster.cli.first_use import extras

    extras.install(names)


COMMANDS = (demo, examples, docs, install_extras, ClientCommand("kubectl"), ClientCommand("helm"))
