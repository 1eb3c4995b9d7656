"""Translates a request from the dashboard page into the equivalent `raykube` command.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Container, Mapping

import yaml

from cluster.dashboard.commands import Action
from cluster.lab.chaos.faults.components import NO_TARGETS

DISTURBANCES = {"kill": "Kill", "pause": "Pause", "cut": "Cut off"}
SECONDS_MAX = 3600
_FAULTS = {"pause": "Pause", "cut": "Partition"}


def plan(
    request: Mapping[str, str],
    components: Mapping[str, Mapping[str, str]],
    catalogue: Container[str],
) -> Action:
    """Return the command for a request. Raises ValueError for an unknown action or target.

    Only known names are ever placed on a command line.
    """
    verb, target = request.get("action", ""), request.get("target", "")
    if verb == "stop":
        return Action("Stop the running experiments", ("chaos", "stop"))
    if verb == "run":
        if target not in catalogue:
            raise ValueError(f"the catalogue has no experiment {target!r}")
        duration = f"{_seconds(request)}s"
        return Action(f"Run {target}", ("chaos", "run", target, "--duration", duration))
    if verb not in DISTURBANCES:
        raise ValueError(f"there is no action {verb!r}")
    if target not in components or not can_disturb(components[target]):
        raise ValueError(f"the cluster has no component {target!r} that can be disturbed")
    seconds = _seconds(request)
    title = f"{DISTURBANCES[verb]} {target} for {seconds} s"
    if verb == "kill":
        return Action(title, ("kill", target, "--hold", f"{seconds}s"))
    name = f"{verb}-{target}"
    fault = {
        "action": _FAULTS[verb],
        "target": {"name": target},
        "after": "0s",
        "for": f"{seconds}s",
    }
    experiment = {
        "apiVersion": "chaos.raykube.dev/v1alpha1",
        "kind": "Experiment",
        "metadata": {"name": name},
        "spec": {"description": f"{title}.", "duration": f"{seconds}s", "faults": [fault]},
    }
    file = f"{name}.yaml", yaml.safe_dump(experiment, sort_keys=False)
    return Action(title, ("chaos", "run", file[0]), file)


def can_disturb(component: Mapping[str, str]) -> bool:
    return component["kind"] not in NO_TARGETS


def _seconds(request: Mapping[str, str]) -> int:
    text = request.get("seconds", "")
    if not (text.isascii() and text.isdigit() and len(text) < 6 and 1 <= int(text) <= SECONDS_MAX):
        raise ValueError(f"the duration must be 1 to {SECONDS_MAX} seconds, found {text!r}")
    return int(text)
