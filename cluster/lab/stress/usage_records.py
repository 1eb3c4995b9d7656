"""Accumulates the resource usage of one step from samples. This module does no I/O."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from statistics import fmean

from actors.placement import pinned_host
from cluster.lab.chaos.faults import targets
from cluster.lab.results.records import (
    ComponentUsage,
    SubjectUsage,
    Usage,
)
from cluster.machinery.meta import Object

SATURATED = 0.85
"""The utilization from which a resource counts as saturated."""


@dataclass
class Increase:
    """The increase of a counter, which begins at 0 again when its process restarts."""

    total: float = 0.0
    seconds: float = 0.0
    _last: tuple[float, float] | None = None

    def add(self, at_s: float, value: float) -> None:
        if self._last is not None:
            self.seconds += at_s - self._last[0]
            self.total += value - self._last[1] if value >= self._last[1] else value
        self._last = at_s, value


@dataclass
class Consumer:
    """A container or a local process of the user."""

    limit_cores: float | None
    cpu_s: Increase = field(default_factory=Increase)
    memory_bytes: float = 0.0

    def add(self, at_s: float, cpu_s: float, memory_bytes: float) -> None:
        self.cpu_s.add(at_s, cpu_s)
        self.memory_bytes = max(self.memory_bytes, memory_bytes)


class Disruptions:
    """The restarts and lost elections of raykube's components, which an objective may not show."""

    def __init__(self) -> None:
        self._leaders: dict[str, str] = {}
        self._pids: dict[str, int] = {}
        self._counts = Counter[str]()

    def add(self, actors: Mapping[str, Object], phase: str) -> None:
        if not actors:  # The supervisor's status is unknown, so nothing is known to have changed.
            return
        restarted = targets.restarted(actors, self._pids)
        for name in restarted:
            self._counts[f"{name} restarted during the {phase}"] += 1
        for name in targets.deposed(actors, self._leaders):
            if name not in restarted:
                self._counts[f"{name} lost its leadership during the {phase}"] += 1

    def warnings(self) -> Iterator[str]:
        for text, count in self._counts.items():
            times = "" if count == 1 else f" ({count} times)"
            yield f"{text}{times}; `raykube logs` has the cause"


class UsageRecord:
    def __init__(self) -> None:
        self._consumers: dict[tuple[str, str], Consumer] = {}
        self.requests = defaultdict[str, Increase](Increase)
        """The operator's requests, by API server."""
        self.warnings: dict[str, None] = {}
        self._components = defaultdict[tuple[str, str], list[tuple[int, int]]](list)
        self._hosts = defaultdict[str, list[int]](list)

    def consumer(self, name: str, of: str, limit_cores: float | None = None) -> Consumer:
        """Return the record of a consumer. `of` is "operator" or the name of a traffic entry."""
        return self._consumers.setdefault((name, of), Consumer(limit_cores))

    def add_actors(self, actors: Mapping[str, Object]) -> None:
        for name, entry in actors.items():
            facts = entry.get("facts") or {}
            if "cpu_percent" in facts:
                sample = facts["cpu_percent"], facts.get("memory_bytes", 0)
                self._components[name, entry["kind"]].append(sample)
            if "host_busy_percent" in facts and entry["kind"] != "supervisor":
                host = pinned_host(entry["host"]) or "local"
                self._hosts[host].append(facts["host_busy_percent"])

    def summary(self) -> Usage:
        """Return the mean CPU usage and the peak memory."""
        subjects: list[SubjectUsage] = [
            {"name": name, "of": of, "cpuSeconds": round(each.cpu_s.total, 3),
             "cores": round(each.cpu_s.total / each.cpu_s.seconds, 3),
             "limitCores": each.limit_cores, "megabytes": round(each.memory_bytes / 1e6, 1)}
            for (name, of), each in self._consumers.items() if each.cpu_s.seconds > 0
        ]  # fmt: skip
        components: list[ComponentUsage] = [
            {"name": name, "kind": kind, "cores": round(fmean(c for c, _ in samples) / 100, 2),
             "megabytes": round(max(size for _, size in samples) / 1e6, 1)}
            for (name, kind), samples in self._components.items()
        ]  # fmt: skip
        counted = [each.total for each in self.requests.values() if each.seconds]
        return {
            "subjects": subjects,
            "components": components,
            "hosts": [{"name": n, "busyPercent": round(fmean(p))} for n, p in self._hosts.items()],
            "operatorRequests": round(sum(counted)) if counted else None,
        }
