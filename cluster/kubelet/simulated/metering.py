"""Computes the resource usage of simulated nodes on demand."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from actors import prometheus
from cluster.kubelet.runtimes.base import Container
from cluster.kubelet.simulated.usage import Usage
from cluster.kubelet.stats import exposition
from cluster.kubelet.stats.exposition import Family, Labels
from cluster.machinery import quantity
from cluster.machinery.meta import Object

LEAST_CORES, LEAST_BYTES = 0.002, 2.0 * (1 << 20)
"""The resource requests that are assumed for a container that declares none."""


@dataclass(frozen=True, slots=True)
class Meter:
    """A container's cumulative CPU seconds at a given age."""

    age_s: float = 0.0
    cpu_s: float = 0.0


@dataclass(frozen=True, slots=True)
class ContainerMeasurement:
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
        last, age_s = meters.get(container.container_id, Meter()), now_s - container.started_at_s
        age_s = max(age_s, last.age_s)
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


async def page(
    nodes: Iterable[NodeUsed], now_s: float, *, names_nodes: bool = True
) -> tuple[bytes, str]:
    """Render /metrics/resource, with a `node` label if it covers several nodes."""
    families = _families(list(nodes), names_nodes)  # Slow for thousands of nodes.
    return await asyncio.to_thread(exposition.text, families, now_s), prometheus.CONTENT_TYPE


def _families(nodes: list[NodeUsed], names_nodes: bool) -> Iterator[Family]:
    def node(name: str) -> Labels:
        return {"node": name} if names_nodes else {}

    every = [({**c.labels, **node(n.name)}, c) for n in nodes for c in n.containers]
    yield Family("container_cpu_usage_seconds_total", "counter",
                 "Cumulative cpu time consumed by the container in core-seconds",
                 [(labels, c.cpu_s) for labels, c in every])  # fmt: skip
    yield Family("container_memory_working_set_bytes", "gauge",
                 "Current working set of the container in bytes",
                 [(labels, c.memory_bytes) for labels, c in every])  # fmt: skip
    yield Family("container_start_time_seconds", "gauge",
                 "Start time of the container since unix epoch in seconds",
                 [(labels, c.started_at_s) for labels, c in every])  # fmt: skip
    yield Family("node_cpu_usage_seconds_total", "counter",
                 "Cumulative cpu time consumed by the node in core-seconds",
                 [(node(n.name), n.cpu_s) for n in nodes])  # fmt: skip
    yield Family("node_memory_working_set_bytes", "gauge",
                 "Current working set of the node in bytes",
                 [(node(n.name), sum(c.memory_bytes for c in n.containers)) for n in nodes]
                 )  # fmt: skip
