"""Chooses the host on which a cluster command must run. The module `forwarding` runs it there."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from enum import Enum, auto
from pathlib import Path
from typing import NamedTuple

from actors import control, ports, replica
from actors.errors import ActorError, HostUnavailable, JoinRefused
from actors.fencing import Term
from actors.placement import Machine
from actors.state_files import DamagedFile
from cluster.compose import HOME, copies
from cluster.lifecycle import supervisors, timeouts
from cluster.lifecycle.directory import clusters, host_records, state
from cluster.lifecycle.errors import AlreadyExists, LifecycleError, NoCluster
from cluster.lifecycle.hosts import forwarding

FIND_S = 100.0
SUPERVISOR_S = 15.0
"""How long the supervisor may take to report its host."""
_RECOVERY = (
    "if Ray's head is lost for good: start Ray again on the remaining hosts, "
    "then `raykube start --ray-address auto`"
)


class HostRequirement(Enum):
    """What a command needs from the host on which it runs."""

    SUPERVISOR = auto()
    COPY = auto()
    """The command only reads the cluster's directory, so a replica is enough."""
    START = auto()
    END = auto()
    """Like START, the command promotes a replica if it must. It also works without Ray."""


class _Target(NamedTuple):
    host: Machine
    folder: str
    is_here: bool


def route(
    name: str, ray_address: str, need: HostRequirement, paths: Mapping[str, bool], program: str
) -> int | None:
    """Run the command on another host and return its exit code, or return None to run it
    locally.

    For `paths` and `program`, see `forwarding.forward`. Raises LifecycleError.
    """
    try:
        return _route(name, ray_address, need, paths, program)
    except DamagedFile:
        if need is not HostRequirement.END:
            raise
        return None


def _route(
    name: str, ray_address: str, need: HostRequirement, paths: Mapping[str, bool], program: str
) -> int | None:
    folder = str(clusters.folder(name))
    is_forwarded = os.environ.pop(forwarding.FORWARDED, None) is not None
    is_directed = bool(ray_address) and need is not HostRequirement.START
    if not is_forwarded and not runs_here(folder, need, is_directed=is_directed):
        try:
            target = _search(name, ray_address, need)
        except ActorError as error:
            if not _works_without_ray(folder, need):
                raise _failure(error) from error
        else:
            if not target.is_here:
                return forwarding.forward(
                    target.host, target.folder, paths, need is HostRequirement.START, program
                )
    if need in (HostRequirement.START, HostRequirement.END) and copies.best(folder) != folder:
        _promote(folder)
    return None


def check_is_newest(name: str, ray_address: str) -> None:
    """Raise LifecycleError if another host has taken over a cluster that looks stopped here."""
    folder = str(clusters.folder(name))
    if runs_here(folder, HostRequirement.START, is_directed=False):
        return
    try:
        target = _search(name, ray_address, HostRequirement.START)
    except ActorError as error:
        raise _failure(error) from error
    if not target.is_here or copies.best(folder) != folder:
        text = f"cluster {name} exists, and its supervisor has moved to {target.host.address}"
        raise AlreadyExists(text, hint="run the command there, or `raykube start`")


def _failure(error: ActorError) -> LifecycleError:
    """Convert an error to a LifecycleError, with a hint on how to recover from a lost Ray head.

    JoinRefused gets no hint, because the head is alive and the message already says what to do.
    """
    return LifecycleError(str(error), hint="" if isinstance(error, JoinRefused) else _RECOVERY)


def runs_here(folder: str, need: HostRequirement, *, is_directed: bool) -> bool:
    """Decide from local files whether the command can run on this host.

    `is_directed` is true if the user passed --ray-address.
    """
    if copies.is_primary(folder):
        if is_directed and copies.offer(folder) is None:
            return False  # The local cluster of this name has a private Ray head.
        if state.runs_elsewhere(folder):
            return False
        has_standbys = all(Path(folder, name).exists() for name in (copies.PLAN, replica.TERM))
        may_have_moved = has_standbys and len(host_records.recall(folder)) > 1
        return not may_have_moved or control.is_served(folder)
    if need is HostRequirement.COPY and copies.is_maintained(folder):
        return True
    return not (is_directed or copies.has_replica(folder) or Path(folder, HOME).exists())


def _works_without_ray(folder: str, need: HostRequirement) -> bool:
    if need is HostRequirement.START or copies.offer(folder) is None:
        return False  # A start needs the newest copy, which another host may have.
    return copies.is_primary(folder) or need is not HostRequirement.SUPERVISOR


def _search(name: str, ray_address: str, need: HostRequirement) -> _Target:
    return timeouts.within(FIND_S, "the search in Ray", lambda: _find(name, ray_address, need))


def _find(name: str, ray_address: str, need: HostRequirement) -> _Target:
    """Search the Ray cluster for the host that should run the command.

    If that is another host, this process stays connected to Ray. Raises ActorError.
    """
    from actors.hosts import ray as ray_host

    folder = str(clusters.folder(name))
    _connect(name, ray_address)
    try:
        live = ray_host.machines()
        own = ray_host.own_machine(live)
        host, there = _supervisor(name, need) or (_holder(name, live, own, need), folder)
    except BaseException:
        ray_host.disconnect()
        raise
    if host == own and there == folder:
        ray_host.disconnect()
        return _Target(host, there, True)
    if there == folder and copies.is_primary(folder):
        copies.demote(folder, *ray_host.ask(host, f"{__name__}:newest_term", folder))
    return _Target(host, there, False)


def newest_term(folder: str) -> tuple[Term, str]:
    return replica.read_term(copies.best(folder))


def _connect(name: str, ray_address: str) -> None:
    """Connect to Ray, trying the recorded address first and then the Ray cluster on this host."""
    from actors.hosts import ray as ray_host

    known = state.recorded_ray_address(copies.best(str(clusters.folder(name))))
    if not ray_address and known not in ("", "auto"):
        with contextlib.suppress(HostUnavailable):
            return ray_host.connect(known, name)
    return ray_host.connect(ray_address or "auto", name)


def _supervisor(name: str, need: HostRequirement) -> tuple[Machine, str] | None:
    from actors.hosts import ray as ray_host

    try:
        return ray_host.supervisor_place(name, SUPERVISOR_S)
    except HostUnavailable as error:
        if need in (HostRequirement.COPY, HostRequirement.END):
            return None
        hint = "if its host is lost, a standby takes over within about two minutes: try again then"
        raise LifecycleError(str(error), hint=hint) from error


def _holder(name: str, live: list[Machine], own: Machine, need: HostRequirement) -> Machine:
    """Find the host with the newest copy of the cluster directory when the supervisor is down."""
    folder = str(clusters.folder(name))
    hosts = supervisors.hosts_of(folder, live)
    found = supervisors.newest_copy(folder, hosts, own, complete=need is HostRequirement.START)
    if found is None:
        text = f"no cluster named {name} runs in this Ray cluster, and no live host has its files"
        hint = "start Ray on its hosts, or restore a backup: `raykube up --restore FILE`"
        raise NoCluster(text, hint=hint)
    host, _, is_primary = found
    if need is HostRequirement.SUPERVISOR and not is_primary:
        hint = "`raykube status` shows whether it is stopped; `raykube start` starts it"
        raise LifecycleError(f"cluster {name} has no supervisor", hint=hint)
    return host


def _promote(folder: str) -> None:
    copy = copies.read(folder)
    known = [each.machine for each in host_records.recall(copies.best(folder))]
    own = next((host for host in known if ports.is_this_host(host.pin)), Machine.pinned(""))
    copies.promote(folder, copy, own.pin, own.address)
