"""Computes the resource usage of simulated nodes on demand."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from actors import prometheus
from cluster.kubelet.runtimes.base import Container
from cluster.kubelet.simulated.usage import Usage
from cluster.kubelet.stats.exposition import Labels
from cluster.machinery import quantity
from cluster.machinery.meta import Object

LEAST_CORES, LEAST_BYTES = 0.002, 2.0 * (1 << 20)
"""The resource requests that are assumed for a container that declares none."""
_FAMILIES = (
    ("container_cpu_usage_seconds_total", "counter",
     "Cumulative cpu time consumed by the container in core-seconds"),
    ("container_memory_working_set_bytes", "gauge",
     "Current working set of the container in bytes"),
    ("container_start_time_seconds", "gauge",
     "Start time of the container since unix epoch in seconds"),
    ("node_cpu_usage_seconds_total", "counter",
     "Cumulative cpu time consumed by the node in core-seconds"),
    ("node_memory_working_set_bytes", "gauge", "Current working set of the node in bytes"),
)  # fmt: skip


class Meter(NamedTuple):
    """A container's cumulative CPU seconds at a given age."""

    age_s: float = 0.0
    cpu_s: float = 0.0


class ContainerMeasurement(NamedTuple):
    """One container's usage. `new_cpu_s` is the CPU time since the last measurement."""

    labels: Labels
    started_at_s: float
    cpu_s: float
    new_cpu_s: float
    memory_bytes: int


@dataclass(frozen=True)
class NodeUsed:
    name: str
    cpu_s: float
    containers: list[ContainerMeasurement]


def measure(
    pod: Object,
    running: Iterable[Container],
    usage: Usage,
    meters: Mapping[str, Meter],
    now_s: float,
) -> tuple[dict[str, Meter], list[ContainerMeasurement]]:
    """Compute the simulated CPU and memory usage of a pod's running containers.

    Returns their updated CPU counters and their usage. A change to the configured usage takes
    effect only from the previous measurement onwards, so cumulative CPU time never decreases.
    """
    specs = {c["name"]: c for c in pod["spec"]["containers"]}
    specs |= {c["name"]: c for c in pod["spec"].get("initContainers") or ()}
    owner = {"namespace": pod["metadata"]["namespace"], "pod": pod["metadata"]["name"]}
    now, found = {}, []
    for container in running:
        cores, size_bytes = requests(specs[container.name])
        last = meters.get(container.container_id) or Meter()
        age_s = max(now_s - container.started_at_s, last.age_s)
        new_cpu_s = usage.cpu.until(age_s, cores) - usage.cpu.until(last.age_s, cores)
        meter = now[container.container_id] = Meter(age_s, last.cpu_s + max(0.0, new_cpu_s))
        labels = {"container": container.name, **owner}
        memory_bytes = int(usage.memory.at(age_s, size_bytes))
        started_at_s = container.started_at_s
        found.append(
            ContainerMeasurement(labels, started_at_s, meter.cpu_s, new_cpu_s, memory_bytes)
        )
    return now, found


def requests(container: Object) -> tuple[float, float]:
    """Return a container's requests in cores and bytes."""
    asked = (container.get("resources") or {}).get("requests") or {}
    cores = quantity.parse(asked["cpu"]) / 10**9 if "cpu" in asked else LEAST_CORES
    return cores, quantity.value(asked["memory"]) if "memory" in asked else LEAST_BYTES


class UsagePage:
    """Renders /metrics/resource one node at a time, so that the caller can yield in between.

    With `names_nodes`, every sample has a `node` label.
    """

    def __init__(self, now_s: float, *, names_nodes: bool) -> None:
        self._timestamp_ms, self._names_nodes = int(now_s * 1000), names_nodes
        self._parts = [[prometheus.page(prometheus.header(*each)).encode()] for each in _FAMILIES]

    def add(self, node: NodeUsed) -> None:
        own = {"node": node.name} if self._names_nodes else {}
        used = [
            (prometheus.label_set(dict(sorted({**each.labels, **own}.items()))), each)
            for each in node.containers
        ]
        samples: tuple[list[tuple[str, float]], ...] = (
            [(labels, each.cpu_s) for labels, each in used],
            [(labels, each.memory_bytes) for labels, each in used],
            [(labels, each.started_at_s) for labels, each in used],
            [(prometheus.label_set(own), node.cpu_s)],
            [(prometheus.label_set(own), sum(each.memory_bytes for each in node.containers))],
        )
        for (name, _, _), parts, family in zip(_FAMILIES, self._parts, samples, strict=True):
            lines = [f"{name}{labels} {value} {self._timestamp_ms}\n" for labels, value in family]
            parts.append("".join(lines).encode())

    def body(self) -> bytes:
        return b"".join([part for parts in self._parts for part in parts])
