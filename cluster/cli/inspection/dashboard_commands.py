"""Implements `raykube dashboard` and `raykube dashboard-feed`.

The second command runs on the supervisor's host and streams its data to the dashboard.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import tempfile
import threading
import time
import webbrowser
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path

import click

from actors import discovery
from actors.seams import Seams, system_seams
from cluster.cli.errors import NO_CLUSTER, CommandError
from cluster.cli.experiments import experiment_files
from cluster.compose import copies
from cluster.dashboard import browser_redirect, feed
from cluster.dashboard.commands import CommandFailed, Commands
from cluster.dashboard.state import State
from cluster.lifecycle import host_check, status
from cluster.lifecycle.directory import clusters, state
from cluster.lifecycle.hosts import reexec
from cluster.machinery.meta import Object
from cluster.rootless import access, namespaces
from cluster.rootless.networks import CrossingNetwork

FEED_PERIOD_S = 0.2
_PROBLEMS = {
    state.State.RUNNING: "",
    state.State.STARTING: "the supervisor does not respond",
    state.State.STOPPED: "the cluster is stopped; `raykube start` starts it",
}


def serve(
    name: str, ray_address: str, port: int, read_only: bool, open_browser: bool | None
) -> None:
    """Serve the dashboard until interrupted. Raises CommandError."""
    if open_browser is None:
        has_display = bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
        open_browser = has_display and sys.stdout.isatty()
    # The commands that the dashboard runs have another working directory.
    os.environ["RAYKUBE_HOME"] = str(clusters.home().absolute())
    with tempfile.TemporaryDirectory(prefix="raykube-dashboard-") as directory:
        asyncio.run(_serve(name, ray_address, port, read_only, open_browser, Path(directory)))


async def _serve(
    name: str, ray_address: str, port: int, read_only: bool, open_browser: bool, directory: Path
) -> None:
    from cluster.dashboard.server import Dashboard  # The feed's process does not need the views.
    from cluster.dashboard.views.page import Settings

    os.environ.pop("RAYKUBE_NAME", None)
    options = ["--name", name] * (name != "default") + ["--ray-address", ray_address] * bool(
        ray_address
    )
    commands = Commands([sys.executable, "-P", "-m", "cluster.cli"], options, directory)
    known = await _first_state(name, commands, directory, is_directed=bool(ray_address))
    settings = Settings(name, read_only, experiment_files.descriptions())
    dashboard = Dashboard(known, settings, commands, _seams(name), directory)
    try:
        url = await dashboard.start(port)
    except OSError as error:
        hint = "choose another --port, or leave it out"
        raise CommandError(
            f"failed to listen on port {port}: {error.strerror}", hint=hint
        ) from None
    stopped = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
            asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    try:
        click.echo(url)
        click.echo("Open this URL in a browser on this host. Ctrl-C stops the dashboard.", err=True)
        async with contextlib.AsyncExitStack() as stack:
            if open_browser:
                redirect = await stack.enter_async_context(browser_redirect.serving(url))
                # With $BROWSER, the call returns only when the browser exits.
                threading.Thread(target=webbrowser.open, args=(redirect,), daemon=True).start()
            await stopped.wait()
    finally:
        await dashboard.stop()


async def _first_state(
    name: str, commands: Commands, directory: Path, *, is_directed: bool
) -> State:
    """Return the dashboard's initial state.

    This host's copy of the cluster directory is preferred, so the dashboard can start without a
    supervisor.
    """
    known, folder = State(), copies.best(str(clusters.folder(name)))
    if not is_directed:
        with contextlib.suppress(FileNotFoundError):
            age_s = discovery.age_s(folder) or 0.0
            parts = {"access": feed.access(folder), "components": discovery.read(folder)}
            feed.apply(
                known,
                parts | {"problem": "connecting", "reported_s": time.time() - age_s},
                directory,
            )
            return known
    try:
        await feed.follow_once(known, commands, directory, "--once")
    except (CommandFailed, TimeoutError) as error:
        raise CommandError(
            str(error) or f"cluster {name} does not respond", code=NO_CLUSTER
        ) from None
    return known


def _seams(name: str) -> Seams:
    inside = reexec.is_for_this_user() and namespaces.recorded(clusters.folder(name))
    if not inside or not inside.secret:
        return system_seams()
    network = CrossingNetwork(partial(access.inside_socket, str(clusters.folder(name))))
    return replace(system_seams(), network=network)


def print_feed(name: str, once: bool, run: str) -> None:
    """Print the dashboard feed until the reader closes the pipe. Raises CommandError."""
    folder = clusters.load(name).folder
    if run:
        click.echo(feed.result(folder, run))
        return
    producer = feed.Producer(folder)
    while True:
        click.echo(json.dumps(producer.changes(_report(name))))
        if once:
            return
        time.sleep(FEED_PERIOD_S)


def _report(name: str) -> Object:
    """Return the component states that the supervisor last published, for the dashboard.

    Raises CommandError if the cluster directory no longer exists.
    """
    cluster = clusters.load(name)
    components, age_s, found = status.observe(cluster.folder, cluster)
    reported_s = round(time.time() - age_s) if age_s else None
    return {
        "components": components,
        "problem": _PROBLEMS[found],
        "reported_s": reported_s,
        "host_warnings": [asdict(each) for each in host_check.warnings(cluster)],
    }
