"""Aliases for the commands that users of kind expect."""

from __future__ import annotations

import importlib
import os
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import NAME, QUIET, of_copy


def _module(name: str) -> Any:
    return importlib.import_module(f"cluster.{name}")


@click.group(hidden=True)
def create() -> None:
    """`create cluster` is kind's name for `raykube up`."""


@click.group(hidden=True)
def delete() -> None:
    """`delete cluster` is kind's name for `raykube down`."""


@delete.command("cluster", epilog=EXIT_CODES)
@NAME
@click.option("--kubeconfig", hidden=True, expose_value=False)  # The cluster has recorded the file.
@QUIET
@click.pass_context
def delete_cluster(context: click.Context, name: str, quiet: bool) -> None:
    """Delete a cluster with all its data. As in kind, a missing cluster is not an error."""
    if _module("lifecycle.directory.clusters").folder(name).exists():
        context.invoke(_sibling(context, "down"), name=name, quiet=quiet)
    elif not quiet:
        click.echo(f"There is no cluster named {name}.", err=True)


def _sibling(context: click.Context, name: str) -> click.Command:
    root = context.find_root().command
    assert isinstance(root, click.Group)
    return root.commands[name]


@delete.command("clusters", context_settings={"ignore_unknown_options": True})
@click.argument("names", nargs=-1, expose_value=False)
def delete_clusters() -> None:
    """See `raykube down --all`."""
    raise click.UsageError("use `raykube down --all`, or `raykube down --name NAME` for each one")


@click.group(hidden=True)
def get() -> None:
    """List clusters and nodes, or print a kubeconfig, as kind does."""


@get.command("clusters")
def get_clusters() -> None:
    """Print the name of each cluster."""
    for name in _module("lifecycle.directory.clusters").names():
        click.echo(name)


@get.command("nodes")
@of_copy
def get_nodes(name: str) -> None:
    """Print the name of each real node."""
    folder = _module("lifecycle.directory.clusters").load_copy(name).folder
    for component, entry in importlib.import_module("actors.discovery").read(folder).items():
        if entry["kind"] == "node":
            click.echo(component)


@click.group(hidden=True)
def load() -> None:
    """kind's names for `raykube images load`."""


@load.command("docker-image")
@NAME
@click.argument("images", nargs=-1, required=True)
def load_docker_image(name: str, images: tuple[str, ...]) -> None:
    """Load IMAGES from this host's Docker."""
    _module("cli.images.image_store").load(name, [f"docker:{image}" for image in images], "")


@load.command("image-archive")
@NAME
@click.argument("archives", nargs=-1, required=True, type=click.Path(exists=True))
def load_image_archive(name: str, archives: tuple[str, ...]) -> None:
    """Load the images in ARCHIVES, which `docker save` has written."""
    _module("cli.images.image_store").load(
        name, [os.path.abspath(archive) for archive in archives], ""
    )


@click.group(epilog=EXIT_CODES)
def export() -> None:
    """Export a cluster's logs or its kubeconfig."""


@export.command("logs", epilog=EXIT_CODES)
@NAME
@click.argument("directory", required=False, type=click.Path(file_okay=False))
def export_logs(name: str, directory: str | None) -> None:
    """Copy all logs and the cluster's state to DIRECTORY.

    The default is a new temporary directory. Its path is printed. Secrets, keys and the values of
    environment variables are left out.
    """
    _module("cli.inspection.export_logs").run(name, directory)


@export.command("kubeconfig", epilog=EXIT_CODES)
@NAME
@click.option("--kubeconfig", "path", default="", metavar="FILE", help="Default: kubectl's file.")
def export_kubeconfig(name: str, path: str) -> None:
    """Merge the cluster's context into a kubeconfig, and select it."""
    _module("cli.inspection.show_kubeconfig").export(name, path)
