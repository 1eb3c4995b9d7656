"""Computes the resource usage of simulated nodes on demand."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from actors import prometheus
from cluster.engine.interface.containers import Container
from cluster.kubelet.pods import pod_worker
from cluster.kubelet.simulated.usage import Usage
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


@dataclass(slots=True)
class Meter:
    """The usage of a running container at its last measurement.

    A meter has all inputs of a measurement, so that a scrape does not have to read the pods.
    """

    container_id: str
    labels: str
    """The container's labels in Prometheus' format."""
    started_at_s: float
    usage: Usage
    requested_cores: float
    requested_bytes: float
    age_s: float = 0.0
    cpu_s: float = 0.0
    memory_bytes: int = 0

    def measure(self, now_s: float) -> float:
        """Update the usage, and return the CPU time since the last measurement."""
        cpu, cores = self.usage.cpu, self.requested_cores
        age_s = max(now_s - self.started_at_s, self.age_s)
        new_cpu_s = max(0.0, cpu.until(age_s, cores) - cpu.until(self.age_s, cores))
        self.age_s, self.cpu_s = age_s, self.cpu_s + new_cpu_s
        self.memory_bytes = int(self.usage.memory.at(age_s, self.requested_bytes))
        return new_cpu_s


@dataclass(frozen=True)
class NodeUsed:
    name: str
    cpu_s: float
    containers: list[Meter]


def meters_of(
    pod: Object, containers: Iterable[Container], usage: Usage, earlier: Iterable[Meter]
) -> list[Meter]:
    """Return a meter for each of a pod's containers that is running.

    The meters continue from the `earlier` ones. A change to the configured usage therefore takes
    effect only from the previous measurement onwards, and cumulative CPU time never decreases.
    """
    specs = {container["name"]: container for container in pod_worker.all_containers(pod)}
    owner = {"namespace": pod["metadata"]["namespace"], "pod": pod["metadata"]["name"]}
    counters = {meter.container_id: (meter.age_s, meter.cpu_s) for meter in earlier}
    return [
        Meter(
            container.container_id,
            prometheus.label_set({"container": container.name, **owner}),
            container.started_at_s,
            usage,
            *requests(specs[container.name]),
            *counters.get(container.container_id, (0.0, 0.0)),
        )
        for container in containers
        if container.running
    ]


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
        own = prometheus.label_set({"node": node.name} if self._names_nodes else {})
        last_label, end = f",{own[1:]}" if own else "}", f" {self._timestamp_ms}\n"
        used = [(meter.labels[:-1] + last_label, meter) for meter in node.containers]
        samples = (
            [f"{labels} {meter.cpu_s}{end}" for labels, meter in used],
            [f"{labels} {meter.memory_bytes}{end}" for labels, meter in used],
            [f"{labels} {meter.started_at_s}{end}" for labels, meter in used],
            [f"{own} {node.cpu_s}{end}"],
            [f"{own} {sum(meter.memory_bytes for meter in node.containers)}{end}"],
        )
        for (name, _, _), parts, lines in zip(_FAMILIES, self._parts, samples, strict=True):
            parts.append(name.join(["", *lines]).encode())

    def body(self) -> bytes:
        return b"".join([part for parts in self._parts for part in parts])
