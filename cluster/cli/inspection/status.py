"""`raykube status`: prints the state of every component, and how old that information is."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

import click

from actors import control, discovery, files
from actors.errors import ActorError, HostUnavailable
from cluster.chaos import active_faults
from cluster.cli.errors import NOT_READY, STOPPED, CommandError
from cluster.cli.inspection import status_warnings
from cluster.cli.tables import lines
from cluster.compose import ClusterSpec, copies
from cluster.lifecycle.directory import clusters, state

COLUMNS = ("COMPONENT", "KIND", "READY", "PHASE", "RESTARTS", "PID", "ADDRESS", "DETAIL")
STALE_S = 10.0
"""Older information is shown as unknown. Standbys update theirs every second."""
Picture = dict[str, Any]


def run(name: str, output: str) -> None:
    """Print a cluster's status.

    Raises CommandError if it is stopped, unhealthy or in an unknown state.
    """
    folder, cluster = str(clusters.folder(name)), clusters.load_copy(name)
    picture, age_s, found = observe(folder, cluster)
    is_stale = found is state.State.STARTING
    if found is not state.State.RUNNING:
        phase = "unknown" if is_stale else "stopped"
        picture = {component: _outdated(entry, phase) for component, entry in picture.items()}
    if "supervisor" in picture:
        picture["supervisor"]["age_s"] = round(age_s, 1)
    if output == "json":
        click.echo(json.dumps(picture, indent=2, sort_keys=True))
    else:
        rows = (_row(component, entry) for component, entry in sorted(picture.items()))
        click.echo(lines([COLUMNS, *rows]))
    if found is state.State.STOPPED:
        hint = f"`raykube start --name {name}` restarts it with its data"
        raise CommandError(f"cluster {name} is stopped", hint=hint, code=STOPPED)
    if output != "json":
        click.echo(f"Reported by the supervisor {age_s:.0f} s ago.", err=True)
    for fault in active_faults.lines(picture):
        click.echo(f"Active fault: {fault}. `raykube chaos stop` removes it.", err=True)
    for remark in status_warnings.remarks(cluster, picture):
        click.echo(remark, err=True)
    failures = list(problems(picture, is_stale=is_stale, disk_full=files.is_disk_full(folder)))
    if failures:
        text, hint = "; ".join(each[0] for each in failures), failures[0][1]
        raise CommandError(f"cluster {name}: {text}", hint=hint, code=NOT_READY)


def observe(folder: str, cluster: ClusterSpec) -> tuple[Picture, float, state.State]:
    """Return the supervisor's latest report, the report's age, and the cluster's state.

    The state STARTING means that the report is stale.
    """
    picture, age_s = discovery.read(cluster.folder), discovery.age_s(cluster.folder)
    if cluster.folder != folder:  # This host has a replica.
        if age_s is None:
            return picture, 0.0, _without_report(folder)
        is_fresh = age_s < STALE_S and copies.is_maintained(folder)
        return picture, age_s, state.State.RUNNING if is_fresh else state.State.STARTING
    try:
        picture = control.call(folder, {"verb": "status"}, timeout_s=STALE_S)
    except HostUnavailable:
        is_stopped = state.of(cluster) is state.State.STOPPED and not copies.is_maintained(folder)
        return picture, age_s or 0.0, state.State.STOPPED if is_stopped else state.State.STARTING
    except ActorError:
        pass  # A supervisor of an older version responded, so its file is current.
    return picture, 0.0, state.State.RUNNING


def _without_report(folder: str) -> state.State:
    return state.State.STARTING if copies.is_maintained(folder) else state.State.STOPPED


def problems(
    picture: Mapping[str, Any], *, is_stale: bool, disk_full: bool
) -> Iterator[tuple[str, str]]:
    """Yield each problem that makes the cluster unhealthy, with a hint on what to do."""
    full = {
        entry["host"].partition("=")[2]
        for entry in picture.values()
        if entry.get("facts", {}).get("disk_full")
    }
    if disk_full or full:
        where = "this host" if disk_full else ", ".join(sorted(full))
        yield f"the disk of {where} is full", "free some space: components restart by themselves"
    if is_stale:
        hint = "it is restarting, or its host is lost and a standby will take over: try again"
        yield "the supervisor does not respond, so the state is unknown", hint
        return
    for kind, name, option in (("store", "store", ""), ("aux-store", "auxiliary store", " --aux")):
        members = [entry for entry in picture.values() if entry["kind"] == kind]
        ready = sum(entry["ready"] for entry in members)
        if ready * 2 <= len(members) and (members or kind == "store"):
            text = f"the {name} is down: {ready} of {len(members)} members are ready"
            yield text, f"see `raykube store status{option}` and `raykube logs {kind}-0`"


def _outdated(entry: dict[str, Any], phase: str) -> dict[str, Any]:
    """Return a component's last published status, with the fields that may be stale cleared."""
    return entry | {"ready": False, "phase": phase, "pid": None, "detail": "", "facts": {}}


def _row(component: str, entry: dict[str, Any]) -> tuple[str, ...]:
    addresses = entry.get("addresses") or []
    return (
        component,
        entry["kind"],
        "?" if entry["phase"] == "unknown" else "yes" if entry["ready"] else "no",
        entry["phase"],
        str(entry.get("restarts", 0)),
        str(entry.get("pid") or ""),
        addresses[0] if addresses else "",
        entry.get("detail", ""),
    )
