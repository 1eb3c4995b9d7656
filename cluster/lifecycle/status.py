"""Observes a cluster's state, and finds what needs its administrator."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any

from actors import control, discovery
from actors.component import CANNOT_WRITE
from actors.control import messages
from actors.errors import ActorError, HostUnavailable
from actors.hosts import ray_head
from actors.placement import pinned_host
from actors.seams.clock import TOLERATED_SKEW_S
from actors.supervision import Phase
from cluster.compose import ClusterSpec, control_plane_hosts, copies
from cluster.lifecycle import installation, intents, repairs
from cluster.lifecycle.directory import clusters, state
from cluster.lifecycle.errors import ClusterStopped
from cluster.lifecycle.intents import Operation
from cluster.rootless import namespaces
from cluster.rootless.uplink import Uplink

STALE_S = 10.0
"""Older information is shown as unknown. Standbys update theirs every second."""
Picture = dict[str, Any]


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
        picture = control.call(folder, messages.GetStatus(), timeout_s=STALE_S)
    except HostUnavailable:
        is_stopped = state.of(cluster) is state.State.STOPPED and not copies.is_maintained(folder)
        return picture, age_s or 0.0, state.State.STOPPED if is_stopped else state.State.STARTING
    except ActorError:
        pass  # A supervisor of an older version responded, so its file is current.
    return _with_host_pids(cluster, picture), 0.0, state.State.RUNNING


def _with_host_pids(cluster: ClusterSpec, picture: Picture) -> Picture:
    """Translate the PIDs in a cluster's own PID namespace to those that `ps` shows on the host."""
    if not cluster.in_namespaces or (own := namespaces.read(Path(cluster.folder))) is None:
        return picture
    try:
        pids = _host_pids(own, frozenset(entry.get("pid") for entry in picture.values()))
    except OSError:
        pids = {}  # An untranslated PID would name an unrelated process.
    return {name: each | {"pid": pids.get(str(each.get("pid")))} for name, each in picture.items()}


@lru_cache(1)
def _host_pids(own: namespaces.Namespaces, _pids: frozenset[int | None]) -> dict[str, int]:
    """Query the uplink, but only if the components' PIDs have changed since the last call."""
    return dict(Uplink(own).request("host_pids"))


def _without_report(folder: str) -> state.State:
    return state.State.STARTING if copies.is_maintained(folder) else state.State.STOPPED


def problems(
    picture: Mapping[str, Any], *, is_stale: bool, disk_full: bool
) -> Iterator[tuple[str, str]]:
    """Yield each problem that makes the cluster unhealthy, with a hint on what to do."""
    full = {
        pinned_host(entry["host"])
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
    yield from _lost_files(picture)
    yield from clock_skew(picture, TOLERATED_SKEW_S)
    for name, entry in picture.items():
        if path := entry.get("facts", {}).get("lost_directory"):
            hint = f"run `raykube store snapshot FILE` now, and then `raykube kill {name}`"
            yield f"{name} runs without its files in {path}", hint
    if expired := with_certificates_until(picture, time.time()):
        hint = "the supervisor renews them; if this lasts, run `raykube certificates renew`"
        yield f"the certificates of {len(expired)} components have expired", hint
    if premature := with_certificates_after(picture, time.time()):
        text = f"the certificates of {len(premature)} components are not valid yet"
        hint = "if the clock is right and this lasts, run `raykube certificates renew`"
        yield f"the clock was set back, so {text}", hint
    for kind, name, option in (("store", "store", ""), ("aux-store", "auxiliary store", " --aux")):
        members = [entry for entry in picture.values() if entry["kind"] == kind]
        ready = sum(entry["ready"] for entry in members)
        if ready * 2 <= len(members) and (members or kind == "store"):
            text = f"the {name} is down: {ready} of {len(members)} members are ready"
            hint = f"see `raykube store status{option}` and `raykube logs {kind}-0`"
            if repairs.needs_recovery(members):
                hint += ". If the quorum is lost for good, run `raykube store recover`"
            yield text, hint
    yield from _blocked_writers(picture)


def _fact_by_host(picture: Mapping[str, Any], fact: str) -> dict[str, Any]:
    return {
        pinned_host(entry.get("host", "")) or "this host": entry["facts"][fact]
        for entry in picture.values()
        if fact in entry.get("facts", {})
    }


def _lost_files(picture: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    effect = "so components cannot restart there"
    hint = "`raykube stop`, then `raykube start`; on your own Ray cluster, restart Ray there"
    for host, path in _fact_by_host(picture, "lost_ray_socket").items():
        yield f"Ray's socket {path} was deleted on {host}, {effect}", hint
    for host, path in _fact_by_host(picture, "lost_python").items():
        yield f"the Python environment of {path} was moved or deleted on {host}, {effect}", hint


def clock_skew(picture: Mapping[str, Any], limit_s: float) -> Iterator[tuple[str, str]]:
    """Yield a problem if the clocks of two hosts differ by more than `limit_s`."""
    offsets_s = _fact_by_host(picture, "clock_offset_s")
    hosts = sorted(offsets_s, key=offsets_s.__getitem__)
    if not hosts:
        return
    skew_s = offsets_s[hosts[-1]] - offsets_s[hosts[0]]
    if skew_s > limit_s:
        text = f"the clock of {hosts[-1]} is {skew_s} s ahead of the clock of {hosts[0]}"
        yield text, "synchronize the clocks, for example with `timedatectl set-ntp true`"


def _blocked_writers(picture: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the components that cannot write, unless another replica does their work."""
    leaders = [entry for entry in picture.values() if entry.get("facts", {}).get("leader")]
    working_kinds = {entry["kind"] for entry in leaders if entry["ready"]}
    for name, entry in picture.items():
        if entry.get("reason") == CANNOT_WRITE and entry["kind"] not in working_kinds:
            hint = f"see `raykube logs {name}` and `raykube logs api-server-0`"
            yield f"{name} cannot write: {entry['detail']}", hint


def ray_problems(cluster: ClusterSpec) -> Iterator[tuple[str, str]]:
    """Yield a problem if the private Ray head of a cluster has lost a daemon."""
    if daemon := ray_head.lost_daemon(cluster.folder):
        hint = f"`raykube stop --name {cluster.name}`, then `raykube start --name {cluster.name}`"
        yield f"Ray's {daemon} has exited, so components have stopped or cannot restart", hint


def fatal_hosts(cluster: ClusterSpec, picture: Mapping[str, Any]) -> Iterator[str]:
    """Name each host whose loss would stop a cluster that spans several hosts, or may do so."""
    hosts = {name: pinned_host(entry.get("host", "")) for name, entry in picture.items()}
    if len({*hosts.values()} - {""}) < 2 and not cluster.grows:
        return
    members = {
        name: host for name, host in sorted(hosts.items()) if picture[name]["kind"] == "store"
    }
    fatal = control_plane_hosts.fatal_hosts(members)
    for host, names in fatal.items():
        yield (
            f"The store would not survive the loss of {host}, which has {', '.join(names)}. "
            f"Keep backups elsewhere (--backup-dir), or {_how_to_spread(cluster)}."
        )
    head = state.head_address(cluster).rpartition(":")[0]
    servers = {host for name, host in hosts.items() if picture[name]["kind"] == "api-server"}
    for host in servers - {head, *fatal} if len(servers) == 1 else ():
        yield f"Without {host}, the API is down for --host-grace-period: see --api-servers."
    if head and head not in fatal:
        yield f"Without Ray's head on {head}, the cluster stops until `raykube up --resume` runs."


def _how_to_spread(cluster: ClusterSpec) -> str:
    if cluster.members == 1:
        return "create the cluster with --members 3"
    if cluster.control_plane_selector:
        return f"give Ray three hosts that match {cluster.control_plane_selector}"
    if cluster.ray_autoscaling and cluster.min_hosts < 3:
        return "use --min-hosts 3 with two permanent workers"
    return "give Ray three hosts that are not spot hosts"


def reminders(cluster: ClusterSpec, *, is_running: bool) -> Iterator[tuple[str, str]]:
    """Yield the unfinished and the necessary operations, each with what to do."""
    pending = intents.unfinished(cluster.folder)
    if intents.find(cluster.folder, Operation.CREATE):
        pending = [each for each in pending if each.operation != Operation.START]
    is_replica = cluster.folder != str(clusters.folder(cluster.name))
    if is_replica and not is_running:  # A standby stops before it can copy the end of a stop.
        pending = [each for each in pending if each.operation != Operation.STOP]
    for intent in pending:
        if intents.is_active(cluster.folder, intent.operation):
            yield f"{intent.operation} in progress", "wait until it has finished"
        else:
            caveat = ", unless it is in progress on the supervisor's host" * is_replica
            yield f"unfinished {intent.operation}", intent.hint(cluster.name) + caveat
    is_upgrading = intents.find(cluster.folder, Operation.UPGRADE)
    if is_running and not is_upgrading and installation.needs_upgrade(cluster):
        text = "the installed raykube is not the running one, so components may fail to restart"
        yield text, f"run `raykube upgrade --name {cluster.name}`"


def with_certificates_until(picture: Mapping[str, Any], time_s: float) -> list[str]:
    """Return the components that run with a certificate that expires by this Unix time."""
    times = {
        name: entry.get("certificates_expire_s")
        for name, entry in picture.items()
        if entry.get("phase") != Phase.AWAY
    }
    return [name for name, expire_s in times.items() if expire_s and expire_s <= time_s]


def with_certificates_after(picture: Mapping[str, Any], time_s: float) -> list[str]:
    """Return the components that run with a certificate that is valid only after this Unix time."""
    return [
        name
        for name, entry in picture.items()
        if entry.get("phase") != Phase.AWAY and entry.get("certificates_valid_from_s", 0) > time_s
    ]


def stopped_error(cluster: ClusterSpec) -> ClusterStopped:
    hint = f"`raykube start --name {cluster.name}` restarts it with its data"
    if incomplete := intents.incomplete_data(cluster.folder):
        hint = incomplete.hint(cluster.name)
    text = f"cluster {cluster.name} is stopped"
    if daemon := ray_head.lost_daemon(cluster.folder):
        text += f", because Ray's {daemon} has exited"
    return ClusterStopped(text, hint=hint)


def kubeconfig_if_running(name: str) -> str:
    """Return the administrator's kubeconfig. Raises NoCluster or ClusterStopped."""
    cluster = clusters.load_copy(name)
    if observe(str(clusters.folder(name)), cluster)[2] is state.State.STOPPED:
        raise stopped_error(cluster)
    return Path(cluster.path("kubeconfig")).read_text(encoding="utf-8")
