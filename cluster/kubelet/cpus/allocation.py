"""Chooses exclusive CPUs for a container, preferring whole cores on few sockets.

This module performs no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

Core = tuple[int, int]
"""(socket, core)"""
Topology = Mapping[int, Core]
"""The core of each CPU."""


def parse(text: str) -> frozenset[int]:
    """Parse a kernel CPU list such as 0-3,8. Raises ValueError."""
    found: set[int] = set()
    for part in filter(None, text.strip().split(",")):
        first, _, last = part.partition("-")
        found |= set(range(int(first), int(last or first) + 1))
    return frozenset(found)


def write(processors: Collection[int]) -> str:
    ranges: list[list[int]] = []
    for number in sorted(processors):
        if ranges and ranges[-1][-1] == number - 1:
            ranges[-1][1:] = [number]
        else:
            ranges.append([number])
    return ",".join("-".join(map(str, each)) for each in ranges)


def threads_per_core(topology: Topology) -> int:
    return max(len(each) for each in _by_core(topology, topology).values())


def take(topology: Topology, free: Collection[int], count: int) -> frozenset[int] | None:
    """Choose `count` of the free CPUs, or return None if there are too few."""
    if len(free) < count:
        return None
    chosen: list[int] = []
    cores = _by_core(topology, free)
    for core in _in_order(topology, cores):
        members = sorted(cores[core])
        if len(members) == _size(topology, core) <= count - len(chosen):
            chosen += members
    rest = (number for core in _broken_first(topology, cores) for number in sorted(cores[core]))
    for number in rest:
        if len(chosen) < count and number not in chosen:
            chosen.append(number)
    return frozenset(chosen)


def whole_cores(topology: Topology, free: Collection[int]) -> int:
    """Return the number of CPUs on completely free cores."""
    cores = _by_core(topology, free)
    return sum(len(each) for core, each in cores.items() if len(each) == _size(topology, core))


def _by_core(topology: Topology, processors: Iterable[int]) -> dict[Core, set[int]]:
    found = defaultdict(set)
    for number in processors:
        found[topology[number]].add(number)
    return found


def _size(topology: Topology, core: Core) -> int:
    return sum(each == core for each in topology.values())


def _in_order(topology: Topology, cores: Mapping[Core, Collection[int]]) -> list[Core]:
    """Sort cores, starting with the socket that has the most free CPUs."""
    free: dict[int, int] = defaultdict(int)
    for (socket, _), members in cores.items():
        free[socket] += len(members)
    return sorted(cores, key=lambda core: (-free[core[0]], core))


def _broken_first(topology: Topology, cores: Mapping[Core, Collection[int]]) -> list[Core]:
    """Sort partly used cores first, so that whole cores stay available."""
    return sorted(cores, key=lambda core: (len(cores[core]) == _size(topology, core), core))
