"""Warnings in `raykube status` about lost hosts, memory and an unreachable Ray head."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from actors.hosts import ray_memory
from actors.supervision import Phase
from cluster.compose import ClusterSpec
from cluster.lifecycle import status
from cluster.lifecycle.directory import state


def remarks(cluster: ClusterSpec, picture: Mapping[str, Any]) -> Iterator[str]:
    """Yield the warnings, each with recovery instructions."""
    if (head := state.head_address(cluster)) and not state.accepts(head):
        yield (
            f"Ray's head at {head} does not respond. Components keep running for 60 s, or for "
            "RAY_gcs_rpc_server_reconnect_timeout_s if set, but are not restarted if they exit.\n"
            "  start the head with its data again (`ray start --head`); otherwise run "
            "`raykube start` once Ray runs on all hosts again"
        )
    yield from away(picture)
    yield from status.fatal_hosts(picture)
    if killed := [name for name in picture if picture[name].get("last_error") == ray_memory.KILLED]:
        yield (
            f"Cause of the last restart of {', '.join(sorted(killed))}: {ray_memory.KILLED}.\n"
            "  let Ray's tasks declare their `memory`, or stop other programs on that host"
        )


def away(picture: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each host that has left the Ray cluster."""
    machines: dict[str, dict[str, str]] = {}
    for name, entry in picture.items():
        if entry["phase"] == Phase.AWAY:
            machines.setdefault(entry["host"].partition("=")[2], {})[name] = entry["kind"]
    for machine, missing in sorted(machines.items()):
        names = ", ".join(sorted(missing))
        yield f"{machine} has left the Ray cluster, with {names}: `ray start` there brings it back"
        if set(missing.values()) - {"node"}:
            yield f"  if it is lost: `raykube replace-host {machine}` moves its components"
