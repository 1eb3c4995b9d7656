"""Options and parameter types that several commands share."""

from __future__ import annotations

import functools
import os
import re
import sys
from collections.abc import Callable
from typing import Any

import click


def _enter(_context: click.Context, _option: click.Parameter, name: str) -> str:
    """A command of an ordinary user may have to go on elsewhere: see `rootless`."""
    if os.geteuid() != 0:
        from cluster.cli.rootless import entering

        entering.enter(name)
    return name


NAME = click.option(
    "--name",
    callback=_enter,
    default="default",
    show_default=True,
    envvar="RAYKUBE_NAME",
    help="The cluster's name; its kubeconfig context is raykube-NAME.",
)


def of_cluster(command: Callable[..., None]) -> Callable[..., None]:
    """For commands about a cluster that exists: on a Ray cluster they work on every machine."""

    @functools.wraps(command)
    def on_its_machine(ray_address: str, **options: Any) -> None:
        from cluster.cli import elsewhere

        if ray_address or elsewhere.home(options["name"]) is not None:
            words = elsewhere.without_option(sys.argv[1:])
            sys.exit(elsewhere.go_on(options["name"], ray_address or AUTO, words))
        command(**options)

    address = click.option(
        "--ray-address",
        default="",
        metavar="ADDRESS",
        help="Look for the cluster in this Ray cluster (`auto`: the one on this machine), if its "
        "folder is not here.",
    )
    return NAME(address(on_its_machine))


AUTO = "auto"


class Seconds(click.ParamType):  # type: ignore[type-arg,unused-ignore]
    """`60`, `60s`, `2m`, `1m30s`, `3h`: seconds."""

    name = "duration"

    def convert(self, value: Any, param: Any, ctx: Any) -> float:
        if isinstance(value, int | float):
            return float(value)
        match = re.fullmatch(r"(?:(\d+)h)?(?:(\d+)m)?(?:(\d+(?:\.\d+)?)s?)?", value)
        if not value or not match:
            self.fail(f"{value!r} is no duration (60s, 2m, 1h30m)", param, ctx)
        hours, minutes, seconds = match.groups(default="0")
        return 3600.0 * int(hours) + 60.0 * int(minutes) + float(seconds)


class NumberOrAuto(click.IntRange):
    name = "number or auto"

    def convert(self, value: Any, param: Any, ctx: Any) -> Any:
        return value if value == AUTO else super().convert(value, param, ctx)


class PerSecond(click.ParamType):  # type: ignore[type-arg,unused-ignore]
    """`20/s`, `20`, `0.5`: so many each second."""

    name = "rate"

    def convert(self, value: Any, param: Any, ctx: Any) -> float:
        if isinstance(value, int | float):
            return float(value)
        match = re.fullmatch(r"(\d+(?:\.\d+)?)(?:/s)?", value)
        if not match:
            self.fail(f"{value!r} is no rate (20/s, 0.5/s)", param, ctx)
        return float(match[1])


def _in_a_folder(_context: click.Context, _option: click.Parameter, file: str | None) -> str | None:
    """Told before a long run, not after it."""
    if not file or os.path.exists(file):  # click has checked that one
        return file
    if not os.access(folder := os.path.dirname(file) or ".", os.W_OK | os.X_OK):
        raise click.BadParameter(f"{folder} is no folder that you may write to")
    return file


def _result_file(flag: str, form: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    kind, text = click.Path(dir_okay=False, writable=True), f"Write the result there, as {form}."
    return click.option(flag, metavar="FILE", type=kind, callback=_in_a_folder, help=text)


REPORT = _result_file("--report", "one HTML page")
JUNIT = _result_file("--junit", "JUnit XML")
WAIT = click.option(
    "--wait",
    type=Seconds(),
    default="5m",
    show_default=True,
    help="How long all of it may take until everything is ready; 0 does not wait for that.",
)
FORCE = click.option(
    "--force",
    is_flag=True,
    help="Go on although a machine cannot be reached: what is there of the cluster stays there.",
)
ALL = click.option("--all", "everything", is_flag=True, help="Every cluster of this user.")
QUIET = click.option("-q", "--quiet", is_flag=True)
OUTPUT = click.option("-o", "--output", type=click.Choice(["table", "json"]), default="table")
TEXT_OUTPUT = click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text")
