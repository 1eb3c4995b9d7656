"""Finds what remains of a cluster after Ray's head has started, possibly on an empty host."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Sequence
from enum import Enum, auto
from pathlib import Path

from actors import state_files
from actors.errors import ActorError, HostUnavailable, JoinRefused
from actors.placement import Machine
from actors.replica import Replica
from cluster.compose import copies
from cluster.compose.store_access import MAIN
from cluster.lifecycle import intents, supervisors
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import clusters, state
from cluster.lifecycle.errors import LifecycleError, NotReady
from cluster.lifecycle.hosts import host_cleanup
from cluster.lifecycle.progress import Progress

_POLL_S = 2.0


class Remains(Enum):
    NOTHING = auto()
    RUNNING = auto()
    STOPPED = auto()
    """This host now has the cluster's directory."""
    MINORITY = auto()
    """Like STOPPED, but most store members were lost with the disk of the former head."""


def find(name: str, ray_address: str, min_hosts: int, wait_s: float, progress: Progress) -> Remains:
    """Wait for Ray and its hosts, and fetch the newest copy of a stopped cluster's directory."""
    from actors.hosts import ray as ray_host

    deadline = Deadline(wait_s)
    try:
        with progress.step(f"Looking for cluster {name} on Ray's hosts"):
            _connect(name, ray_address, deadline)
            try:
                while (remains := _look(name, ray_address, min_hosts, deadline, progress)) is None:
                    time.sleep(_POLL_S)
                return remains
            finally:
                ray_host.disconnect()
    except ActorError as error:
        raise LifecycleError(str(error), hint="nothing has changed: repeat the command") from error


def _connect(name: str, ray_address: str, deadline: Deadline) -> None:
    from actors.hosts import ray as ray_host

    while True:
        try:
            return ray_host.connect(ray_address, name)
        except HostUnavailable as error:
            if isinstance(error, JoinRefused) or not deadline.left_s():
                raise
        time.sleep(_POLL_S)


def _look(
    name: str, ray_address: str, min_hosts: int, deadline: Deadline, progress: Progress
) -> Remains | None:
    """Return None if hosts that may have the cluster's data can still join."""
    from actors.hosts import ray as ray_host

    if ray_host.is_running(name):
        return Remains.RUNNING
    folder, live = str(clusters.folder(name)), ray_host.schedulable_machines()
    progress.detail(f"{len(live)} of {min_hosts} hosts")
    if len(live) < min_hosts and deadline.left_s():
        return None
    own = ray_host.own_machine(ray_host.machines())
    newest = supervisors.newest_copy(folder, live, own, complete=True)
    if newest is None or intents.incomplete_data(folder):
        if len(live) < min_hosts:
            text = f"only {len(live)} of {min_hosts} hosts have joined Ray"
            hint = "start Ray on the other hosts, or lower --min-hosts"
            raise NotReady(f"{text}, and the others may have cluster {name}", hint=hint)
        return Remains.NOTHING
    holder, _, is_primary = newest
    copy: Replica = ray_host.ask(holder, f"{copies.__name__}:read", folder)
    members, former_head = _store_hosts(copy)
    here = {path.name for path in Path(folder, "store").glob("*")}
    remains = judge(members, former_head, own, live, here)
    if remains is None and deadline.left_s():
        return None
    if len(live) < min_hosts:
        progress.warn(
            f"only {len(live)} of {min_hosts} hosts have joined Ray: trying without the rest"
        )
    if holder != own or not is_primary:
        host_cleanup.check_free(folder, copy.version.cluster)
        clusters.create_home()
        state_files.make_directory(folder)
        copies.promote(folder, copy, own.pin, own.address)
        state.record_ray_address(folder, ray_address)
    return remains or Remains.STOPPED  # The start names the hosts that are missing.


def _store_hosts(copy: Replica) -> tuple[dict[str, str], str]:
    """Return the IP address of each store member, and that of the former head."""
    places = json.loads(copy.contents.get(MAIN.members_file, b"{}"))
    members = {name: peer.rpartition(":")[0] for name, (peer, _) in places.items()}
    return members, copy.contents.get("ray-head", b"").decode().rpartition(":")[0]


def judge(
    members: dict[str, str],
    former_head: str,
    own: Machine,
    live: Sequence[Machine],
    here: Collection[str],
) -> Remains | None:
    """Decide whether a store can start, or return None if it needs hosts that may still join.

    `members` has each member's address, and `here` names the data directories on this host.
    """
    other_hosts = {host.address for host in live} - {own.address}
    # A member that has moved to another host has left its directory behind.
    local = {name for name in here if members.get(name) in (own.address, former_head)}
    missing = [ip for name, ip in members.items() if name not in local and ip not in other_hosts]
    if 2 * len(missing) < len(members) or not members:
        return Remains.STOPPED
    is_replaced = own.is_head and set(missing) == {former_head}
    return Remains.MINORITY if is_replaced else None
