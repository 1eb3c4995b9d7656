"""Which components or pods a fault hits, chosen from what runs now. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from actors.seams import Randomness
from cluster.chaos.experiment import Target
from cluster.machinery import meta
from cluster.machinery.meta import Object

Picture = Mapping[str, Mapping[str, Any]]
"""What the supervisor publishes: components by name."""
LED = ("store", "scheduler", "controller-manager")


def leader(picture: Picture, kind: str) -> str | None:
    """The component of this kind that leads, by its own word; the store names its leader."""
    for name, entry in picture.items():
        if entry["kind"] == kind and entry.get("facts", {}).get("leader") in (True, name):
            return name
    return None


def is_whole(picture: Picture) -> bool:
    """Every component is ready, and each kind that has a leader has one now."""
    ready = bool(picture) and all(entry["ready"] for entry in picture.values())
    return ready and all(leader(picture, kind) for kind in LED)


def restarted(picture: Picture, pids: dict[str, int]) -> list[str]:
    """Who has another process than in `pids`, which is brought up to date."""
    now = {name: entry["pid"] for name, entry in picture.items() if entry.get("pid")}
    changed = [name for name, pid in now.items() if pids.get(name, pid) != pid]
    pids.update(now)
    return changed


def fitting(target: Target, picture: Picture, zones: Mapping[str, str]) -> list[str]:
    """All components that a target may mean. Empty if nothing fits now, such as the leader during
    an election. `zones`: see there."""
    found = [name for name, entry in picture.items() if target.kind in ("", entry["kind"])]
    if target.name:
        found = [name for name in found if name == target.name]
    if target.leader is not None:
        found = [
            name
            for name in found
            if (name == leader(picture, picture[name]["kind"])) == target.leader
        ]
    return sorted(name for name in found if not target.zone or zones.get(name) == target.zone)


def fitting_pods(
    target: Target, pods: Iterable[Object], zones: Mapping[str, str]
) -> dict[str, Object]:
    """Of those that its selector finds, the ones that run, by name. `zones`: of nodes."""
    running = [pod for pod in pods if (pod.get("status") or {}).get("phase") == "Running"]
    return {
        meta.name(pod): pod
        for pod in sorted(running, key=meta.name)
        if not pod["metadata"].get("deletionTimestamp")
        and target.zone in ("", zones.get(pod["spec"].get("nodeName")))
    }


def told(hit: Sequence[str], problem: str) -> str:
    """What a fault has hit, and why not more."""
    if not hit:
        return f"nothing: {problem}"
    return ", ".join(hit) + (f", but not all: {problem}" if problem else "")


def by_machine(picture: Picture) -> list[set[str]]:
    """The components of each."""
    found: dict[str, set[str]] = {}
    for name, entry in picture.items():
        found.setdefault(entry.get("host", ""), set()).add(name)
    return [*found.values()]


def zones(picture: Picture, of_nodes: Mapping[str, str]) -> dict[str, str]:
    """By component: that of a node is its own, that of others is that of all nodes beside them."""
    found: dict[str, str] = {}
    for beside in by_machine(picture):
        there = {of_nodes[name] for name in beside if name in of_nodes}
        shared = there.pop() if len(there) == 1 else ""
        found |= {name: of_nodes.get(name) or shared for name in beside}
    return found


def choose(found: Sequence[str], target: Target, randomness: Randomness) -> list[str]:
    """`count` of them, or `percent` rounded up, or one; all of a zone."""
    wanted = target.count or (len(found) if target.is_zone else 1)
    if target.percent:
        wanted = -(-len(found) * target.percent // 100)
    return randomness.sample(list(found), min(wanted, len(found)))
