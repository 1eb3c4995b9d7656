"""Records a cluster's hosts, for use when Ray's hosts have changed or Ray is unreachable."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from actors import added, replica, state_files
from actors.placement import Machine, find
from cluster.compose import Plan
from cluster.compose.layout import Layout
from cluster.lifecycle.errors import LifecycleError

_FILE, _FORMER_FILE = "machines.json", "node-machines"
_REMEDY = f"{replica.REMEDY}. For a cluster on a single host, write `[]` to it"


@dataclass(frozen=True)
class HostRecord:
    """A host of the cluster, as recorded in the cluster directory.

    `here` is true for the host where `raykube up` ran, which holds the cluster directory.
    `came_later` is true for a host that was not in the initial layout but has run a replica since.
    """

    machine: Machine
    nodes: tuple[str, ...]
    here: bool
    came_later: bool = False


def remember(
    folder: str, plan: Plan, found: Sequence[Machine], own: Machine, live: Sequence[Machine] = ()
) -> None:
    """Write the list of the cluster's hosts to the cluster directory.

    Hosts without a node are included, because they also hold the cluster's keys. So are the
    hosts in `live` that replicas have left.
    """
    pins = {machine.pin for machine in found}
    former = [each.machine for each in recall(folder) if each.came_later]
    hosts = [own, *filter(None, (find(host, live) for host in former))]
    hosts += [
        find(each.machine, [*live, *former]) or each.machine for each in plan.layout.control_plane
    ]
    later = [*{host.pin: host for host in hosts if host.pin not in pins}.values()]
    rows = [
        asdict(machine)
        | {
            "nodes": [node.name for node in plan.layout.nodes if node.machine == machine],
            "here": machine == own,
            "came_later": machine in later,
        }
        for machine in [*found, *later]
    ]
    state_files.write_record(Path(folder, _FILE), rows)


def recall(folder: str) -> list[HostRecord]:
    """Return the recorded hosts. The list is empty if the cluster never recorded any."""
    hosts = state_files.read_record(
        Path(folder, _FILE), lambda rows: [_remembered(**row) for row in rows], _REMEDY
    )
    return _recall_former(folder) if hosts is None else hosts


def _remembered(
    *, nodes: Sequence[str], here: bool, came_later: bool = False, **machine: Any
) -> HostRecord:
    return HostRecord(Machine(**machine), tuple(nodes), here, came_later)


def of_added(folder: str) -> list[HostRecord]:
    """Return the hosts of nodes that were added at runtime. Ray may have terminated them since."""
    first = {name for each in recall(folder) for name in each.nodes}
    nodes = [s for s in added.read(folder) if s.kind == "node" and s.name not in first]
    return [HostRecord(Machine.pinned(spec.host), (spec.name,), here=False) for spec in nodes]


def _recall_former(folder: str) -> list[HostRecord]:
    """Read the host records in the format of raykube 0.1.0.

    That format lists nodes by their host's label, with "" for the local host.
    """
    found = state_files.read_record(Path(folder, _FORMER_FILE), dict, "put back a copy") or {}
    return [
        HostRecord(Machine.pinned(label), tuple(nodes), here=not label)
        for label, nodes in found.items()
    ]


def return_to(known: Sequence[HostRecord], live: Sequence[Machine]) -> list[Machine]:
    """Return the hosts on which to restart a stopped cluster.

    These are its original hosts, so that store members find their data. A host that is missing from
    the Ray cluster is marked `away`.
    """
    if not known or not all(each.machine.address for each in known):
        return list(live)
    first = [each.machine for each in known if not each.came_later]
    return [find(machine, live) or replace(machine, away=True) for machine in first]


def check(layout: Layout) -> None:
    """Raise LifecycleError if a majority of a store's members are on unavailable hosts."""
    for members in (layout.members, layout.aux_members):
        away = [member.machine for member in members if member.machine.away]
        if len(away) * 2 > len(members):
            names = ", ".join(dict.fromkeys(machine.host or machine.address for machine in away))
            raise LifecycleError(
                f"the Ray cluster does not have {names}, where most of this cluster's store is",
                hint="start Ray there again (`ray start --address=...`), then `raykube start`. "
                "A host keeps its components at a new address only if it always ran with "
                "`ray start --labels=host=NAME`, or if the hosts share the cluster's directory. "
                "If the hosts are lost for good, run `raykube store recover`",
            )
