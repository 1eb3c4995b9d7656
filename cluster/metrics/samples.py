"""Keeps the last two samples of each node and container and computes their usage.

This module performs no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from cluster.metrics import exposition

MIN_WINDOW_S = 0.9
"""The shortest time between two samples for which a rate is computed."""
FRESH_S = 60.0
"""A container that is younger than this and has one sample is measured from its start."""
STALE_S = 120.0
"""Drop a node's samples if it has not reported newer ones for this long."""
_METRICS = {
    "container_cpu_usage_seconds_total": (True, "cpu_s"),
    "container_memory_working_set_bytes": (True, "memory_bytes"),
    "container_start_time_seconds": (True, "started_at_s"),
    "node_cpu_usage_seconds_total": (False, "cpu_s"),
    "node_memory_working_set_bytes": (False, "memory_bytes"),
}
"""For each metric: whether it describes a container, and the attribute of `_Row` that it sets."""

PodKey = tuple[str, str]
"""(namespace, name)"""


class Point(NamedTuple):
    """One sample: cumulative CPU seconds and current memory in bytes."""

    at_s: float
    cpu_s: float
    memory_bytes: float
    started_at_s: float = 0.0


@dataclass(frozen=True, slots=True)
class WindowUsage:
    """The resource usage over a window of `window_s` seconds that ends at `at_s`."""

    cores: float
    memory_bytes: int
    at_s: float
    window_s: float


@dataclass
class NodeSamples:
    """The samples from one scrape of one node."""

    node: Point | None = None
    containers: dict[PodKey, dict[str, Point]] = field(default_factory=dict)
    clock_offset_s: float = field(default=0.0, compare=False)
    """How far the node's clock, which dates the samples, is ahead of the scraper's."""

    def is_stale(self, at_s: float, now_s: float) -> bool:
        return now_s + self.clock_offset_s - at_s >= STALE_S


@dataclass(slots=True)
class _Row:
    """The values of one node or container that have been parsed so far."""

    at_s: float = 0.0
    cpu_s: float | None = None
    memory_bytes: float | None = None
    started_at_s: float = 0.0


class ScrapedPage:
    """Groups the samples of one response by their `node` label, which is "" if it is missing."""

    def __init__(self) -> None:
        self._rows = defaultdict[str, dict[tuple[str, str, str], _Row]](dict)
        self._by_labels: dict[bool, dict[str, _Row]] = {True: {}, False: {}}
        """Saves parsing the labels, which all metrics of a container repeat."""

    def add(self, samples: Iterable[exposition.Sample]) -> None:
        for name, label_text, value, at_s in samples:
            if name not in _METRICS:
                continue
            is_container, attribute = _METRICS[name]
            if (row := self._by_labels[is_container].get(label_text)) is None:
                get = exposition.labels(label_text).get
                key = get("namespace", ""), get("pod", ""), get("container", "")
                rows = self._rows[get("node", "")]
                row = rows.setdefault(key if is_container else ("", "", ""), _Row())
                self._by_labels[is_container][label_text] = row
            setattr(row, attribute, value)
            if attribute == "cpu_s":
                row.at_s = at_s

    def of(self, node: str, now_s: float) -> NodeSamples | None:
        """Return a node's samples. `now_s` is the timestamp for samples without one."""
        if node not in self._rows:
            return None
        samples = NodeSamples()
        for (namespace, pod, container), row in self._rows[node].items():
            if row.cpu_s is None or row.memory_bytes is None:
                continue
            point = Point(row.at_s or now_s, row.cpu_s, row.memory_bytes, row.started_at_s)
            if container:
                samples.containers.setdefault((namespace, pod), {})[container] = point
            else:
                samples.node = point
                samples.clock_offset_s = point.at_s - now_s
        return samples


def used(last: Point, before: Point | None) -> WindowUsage | None:
    """Compute the usage between two samples, or return None if there is no baseline yet."""
    if before is None or before.cpu_s > last.cpu_s or before.started_at_s != last.started_at_s:
        age_s = last.at_s - last.started_at_s
        if not last.started_at_s or age_s > FRESH_S:
            return None
        before = Point(last.started_at_s, 0.0, 0.0)
    window_s = last.at_s - before.at_s
    if window_s < MIN_WINDOW_S:
        return None
    cores = (last.cpu_s - before.cpu_s) / window_s
    return WindowUsage(cores, int(last.memory_bytes), last.at_s, window_s)


class Samples:
    """Stores the last two scrapes of each node, including the samples of its pods."""

    def __init__(self) -> None:
        self._last: dict[str, NodeSamples] = {}
        self._before: dict[str, NodeSamples] = {}
        self._node_of: dict[PodKey, str] = {}

    def put(self, node: str, found: NodeSamples) -> None:
        """Store the samples scraped from a node, unless they are too close in time to the last
        ones.

        That happens if the kubelet responds with a cached measurement.
        """
        last = self._last.get(node)
        if last is not None and last.node and found.node:
            window_s = found.node.at_s - last.node.at_s
            if abs(window_s) < MIN_WINDOW_S:
                return
            if window_s > 0:
                self._before[node] = last
            else:  # The node's clock was set back.
                self._before.pop(node, None)
        self._last[node] = found
        if last is not None:
            self._forget_pods(node, last.containers.keys() - found.containers.keys())
        self._node_of.update(dict.fromkeys(found.containers, node))

    def _forget_pods(self, node: str, pods: Iterable[PodKey]) -> None:
        for key in pods:
            if self._node_of.get(key) == node:  # A pod of this name may now run on another node.
                del self._node_of[key]

    def keep(self, nodes: Iterable[str]) -> None:
        """Drop the samples of all nodes except `nodes`."""
        for gone in self._last.keys() - set(nodes):
            self._forget_pods(gone, self._last.pop(gone).containers)
            self._before.pop(gone, None)

    def node(self, name: str, now_s: float) -> WindowUsage | None:
        last, before = self._last.get(name), self._before.get(name)
        if last is None or last.node is None or before is None or before.node is None:
            return None
        return None if last.is_stale(last.node.at_s, now_s) else used(last.node, before.node)

    def pod(self, key: PodKey, now_s: float) -> dict[str, WindowUsage] | None:
        """Return the usage of each container of a pod, or None if any of them is unknown."""
        if (node := self._node_of.get(key)) is None:
            return None
        before = self._before[node].containers.get(key, {}) if node in self._before else {}
        usages = {}
        for name, point in self._last[node].containers[key].items():
            usage = used(point, before.get(name))
            if usage is None or self._last[node].is_stale(usage.at_s, now_s):
                return None
            usages[name] = usage
        return usages
