"""Warnings in `raykube status` about hosts, volumes, memory and an unreachable Ray head."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from typing import Any

from actors.hosts import ray_memory
from actors.placement import pinned_host
from actors.supervision import Phase
from actors.tasks import wait_for
from cluster.compose import ClusterSpec, per_host
from cluster.lifecycle import network_findings, status
from cluster.lifecycle.directory import state
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.host_check import Finding

NOTABLE_SKEW_S = 30.0
"""The cluster works with this difference between clocks, but `minReadySeconds` and ages are off."""


def remarks(cluster: ClusterSpec, picture: Mapping[str, Any]) -> Iterator[str]:
    """Yield the warnings, each with recovery instructions."""
    if (head := state.head_address(cluster)) and not state.accepts(head):
        yield (
            f"Ray's head at {head} does not respond. Components keep running for 60 s, or for "
            "RAY_gcs_rpc_server_reconnect_timeout_s if set, but are not restarted if they exit.\n"
            "  start the head with its data again (`ray start --head`); otherwise run "
            "`raykube start` once Ray runs on all hosts again"
        )
    for finding in absent_hosts(cluster, picture):
        yield f"{finding.message}\n  {finding.remedy}"
    for finding in network_findings.collect(cluster, picture):
        yield f"{finding.level}: {finding}"
    for text, hint in status.clock_skew(picture, NOTABLE_SKEW_S):
        yield f"warning: {text}: {hint}"
    yield from status.fatal_hosts(cluster, picture)
    facts = picture.get("supervisor", {}).get("facts", {}).get("placement", {})
    draining = {host: _nodes_on(host, picture) for host in facts.get("draining", ())}
    for host, nodes in draining.items():
        deadline_s = facts.get("drain_deadlines", {}).get(host)
        yield describe_drain(host, nodes, deadline_s, time.time())
    yield from placement(facts)
    if cluster.ray_autoscaling and facts:
        yield from held_hosts(cluster, picture, facts["head"], _node_holds(cluster))
    if cluster.home and any(_serves_api(entry) for entry in picture.values()):
        yield from _volume_remarks(cluster, {node for each in draining.values() for node in each})
    if killed := [name for name in picture if picture[name].get("last_error") == ray_memory.KILLED]:
        yield (
            f"Cause of the last restart of {', '.join(sorted(killed))}: {ray_memory.KILLED}.\n"
            "  let Ray's tasks declare their `memory`, or stop other programs on that host"
        )


def absent_hosts(cluster: ClusterSpec, picture: Mapping[str, Any]) -> Iterator[Finding]:
    """Yield a finding for each host that has left the Ray cluster."""
    kinds_by_host: dict[str, dict[str, str]] = {}
    for name, entry in picture.items():
        if entry["phase"] == Phase.AWAY:
            kinds_by_host.setdefault(pinned_host(entry["host"]), {})[name] = entry["kind"]
    for host, kinds in sorted(kinds_by_host.items()):
        names = sorted(kinds)
        text = f"{host} has left the Ray cluster, with {', '.join(names)}"
        remedy = "`ray start` there brings it back; if it is lost, "
        if set(kinds.values()) - {"node"}:
            remedy += f"`raykube replace-host {host}` moves its components"
            yield Finding("error", host, text, remedy)
        elif cluster.grows:
            # Hosts come and go on such a cluster, as KubeRay's pods do.
            remedy = "if it returns, so does its node; otherwise the node is forgotten within a day"
            yield Finding("warning", host, text, remedy)
        else:
            remedy += f"run `raykube nodes remove --force {' '.join(names)}`"
            yield Finding("error", host, text, remedy)


def describe_drain(host: str, nodes: Sequence[str], deadline_s: float | None, now_s: float) -> str:
    text = f"Ray is draining {host}"
    if nodes:
        text += f", the host of {', '.join(nodes)}"
    if deadline_s is None:
        return f"{text}."
    if deadline_s <= now_s:
        return f"{text}. Its deadline has passed."
    return f"{text}. Its deadline is in {deadline_s - now_s:.0f} s."


def _nodes_on(host: str, picture: Mapping[str, Any]) -> list[str]:
    nodes = (name for name, entry in picture.items() if entry["kind"] == "node")
    return sorted(name for name in nodes if pinned_host(picture[name]["host"]) == host)


def placement(facts: Mapping[str, Any]) -> Iterator[str]:
    if move := facts.get("next_move"):
        yield f"Next move: {move}. If it stays pending, see `raykube logs supervisor`."
    elif names := facts.get("unselected"):
        yield f"On hosts that do not match --control-plane-selector: {', '.join(names)}."


def held_hosts(
    cluster: ClusterSpec, picture: Mapping[str, Any], head: str, holds: Mapping[str, str]
) -> Iterator[str]:
    """Say why Ray's autoscaler cannot stop each worker. `holds` has the reasons by node."""
    by_host: dict[str, list[str]] = {}
    for name, entry in sorted(picture.items()):
        if entry["phase"] != Phase.AWAY and entry["kind"] not in per_host.KINDS:
            by_host.setdefault(pinned_host(entry["host"]), []).append(name)
    by_host.pop(head, None)
    for host, names in sorted(by_host.items()):
        if others := [name for name in names if picture[name]["kind"] != "node"]:
            reason = ", ".join(others)
        elif not cluster.each_machine and names[0] in cluster.node_names:
            reason = f"{names[0]}, one of --nodes {cluster.nodes}"
        elif (hold := holds.get(names[0])) is None:
            reason = f"{names[0]}, whose use is unknown"
        else:
            reason = f"{hold} on {names[0]}" if hold else f"{names[0]}, until its idle timeout"
        yield f"{host} is held for {reason}."


def _serves_api(entry: Mapping[str, Any]) -> bool:
    return bool(entry["kind"] == "api-server" and entry["ready"])


def _volume_remarks(cluster: ClusterSpec, draining_nodes: set[str]) -> list[str]:
    from cluster.lifecycle import volumes
    from cluster.lifecycle.api_client import with_api

    try:
        listed = with_api(cluster, lambda api: wait_for(volumes.list_all(api), status.STALE_S))
    except (LifecycleError, OSError) as error:
        return [f"The state of the volumes is unknown: {str(error) or 'the API did not respond'}"]
    return volumes.warnings(listed, draining_nodes)


def _node_holds(cluster: ClusterSpec) -> dict[str, str]:
    # Most clusters do not need these slow imports.
    from cluster.client import Client
    from cluster.lifecycle.api_client import with_api
    from cluster.machinery.node_matching import HELD_FOR

    def list_nodes(api: Client) -> Awaitable[dict[str, Any]]:
        nodes = api.list("nodes", label_selector="!raykube.dev/fleet", metadata_only=True)
        return wait_for(nodes, status.STALE_S)

    try:
        nodes = [node["metadata"] for node in with_api(cluster, list_nodes)["items"]]
    except (LifecycleError, OSError):
        return {}
    held = [node for node in nodes if HELD_FOR in (node.get("annotations") or {})]
    return {node["name"]: node["annotations"][HELD_FOR] for node in held}
