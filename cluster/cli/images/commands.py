"""Options of `raykube images`. The implementation in `image_store` is imported lazily."""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import NAME, OUTPUT


def _run(verb: str, **options: Any) -> None:
    getattr(importlib.import_module("cluster.cli.images.image_store"), verb)(**options)


@click.group("images", epilog=EXIT_CODES)
def image() -> None:
    """Load, list and remove the images of a cluster."""


@image.command("load", epilog=EXIT_CODES)
@NAME
@click.argument("sources", metavar="SOURCE...", nargs=-1, required=True)
@click.option("--as", "tag", default="", metavar="NAME",
              help="The image's name, e.g. app:1; required if the source has no name.")  # fmt: skip
def load(**options: Any) -> None:
    """Load images for all nodes from each SOURCE:

    \b
    docker:NAME       an image from the local Docker
    containerd:NAME   an image from the local containerd
    PATH              the output of `docker save` or an OCI layout, as an archive or a directory;
                      or a directory to use as a container's root file system

    Pods refer to the image by name, with imagePullPolicy IfNotPresent (the default, except for
    :latest) or Never.
    """
    _run("load", **options)


@image.command("list", epilog=EXIT_CODES)
@NAME
@OUTPUT
def list_(**options: Any) -> None:
    """List the loaded images, and those that this host has pulled."""
    _run("list_", **options)


@image.command("remove", epilog=EXIT_CODES)
@NAME
@click.argument("image")
def remove(**options: Any) -> None:
    """Remove IMAGE, by name or ID. Fails if a container on this host uses the image."""
    _run("remove", **options)
