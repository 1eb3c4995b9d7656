"""Usage snapshots, and the rates between two of them. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from cluster.engine.interface.containers import Container, Usage
from cluster.kubelet.stats.node_usage import Interface, NodeUsage
from cluster.kubelet.stats.pressure import Pressures
from cluster.machinery.meta import Object

MIN_RATE_S = 1.0
"""Shorter windows are too imprecise, since CPU time is counted in 10 ms ticks."""


@dataclass(frozen=True)
class ContainerUsage:
    container: Container
    usage: Usage
    pressure: Pressures = field(default_factory=dict)


@dataclass(frozen=True)
class VolumeUsage:
    """The usage of a pod's mounted volume. `claim` is its PVC's NAMESPACE/NAME, or "" if none."""

    name: str
    claim: str
    capacity_bytes: int
    available_bytes: int
    used_bytes: int
    inodes: int = 0
    inodes_free: int = 0

    @property
    def inodes_used(self) -> int:
        return self.inodes - self.inodes_free


@dataclass(frozen=True)
class PodUsage:
    """A pod's resource usage. `containers` and the totals include only running containers."""

    pod: Object
    containers: tuple[ContainerUsage, ...]
    volumes: tuple[VolumeUsage, ...] = ()
    interface: Interface | None = None
    """Set if the pod has its own network."""
    pressure: Pressures = field(default_factory=dict)

    @property
    def name(self) -> str:
        return str(self.pod["metadata"]["name"])

    @property
    def namespace(self) -> str:
        return str(self.pod["metadata"]["namespace"])

    @property
    def uid(self) -> str:
        return str(self.pod["metadata"]["uid"])

    @property
    def total(self) -> Usage:
        parts = [each.usage for each in self.containers]
        return Usage(
            sum(p.cpu_ns for p in parts),
            sum(p.working_set_bytes for p in parts),
            sum(p.rss_bytes for p in parts),
            sum(p.page_faults for p in parts),
            sum(p.major_page_faults for p in parts),
            sum(p.processes for p in parts),
            sum(p.memory_bytes for p in parts),
            sum(p.swapped_bytes for p in parts),
        )


@dataclass(frozen=True)
class Snapshot:
    """The usage of the node and its pods at the Unix time `at_s`."""

    at_s: float
    node_name: str
    node: NodeUsage
    pods: tuple[PodUsage, ...]

    def processor_times(self) -> dict[str, int]:
        """Return the CPU time in nanoseconds by container ID. The key "" holds the node's total."""
        found = {c.container.container_id: c.usage.cpu_ns for p in self.pods for c in p.containers}
        return found | {"": self.node.cpu_ns}


def rates(now: Snapshot, before: Snapshot | None) -> Mapping[str, int]:
    """Return the average CPU usage between two snapshots in nanocores, by container ID.

    The key "" holds the usage of the whole node.
    """
    if before is None or now.at_s - before.at_s < MIN_RATE_S:
        return {}
    span_s, old = now.at_s - before.at_s, before.processor_times()
    return {
        key: max(0, int((ns - old[key]) / span_s))
        for key, ns in now.processor_times().items()
        if key in old
    }
