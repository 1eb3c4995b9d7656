"""Formats the kubelet's metrics as Prometheus text, using the upstream metric names.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from actors import prometheus
from cluster.kubelet.stats.disk_io import DiskIo
from cluster.kubelet.stats.node_usage import FileSystem
from cluster.kubelet.stats.pressure import RESOURCES
from cluster.kubelet.stats.snapshot import ContainerUsage, PodUsage, Snapshot

Labels = Mapping[str, str]


@dataclass(frozen=True)
class Family:
    """One metric with its (labels, value) samples."""

    name: str
    kind: str
    help: str
    samples: Iterable[tuple[Labels, float]]


def text(families: Iterable[Family], at_s: float | None = None) -> bytes:
    """Format metric families, with the timestamp `at_s` on each sample if it is given."""
    stamp = "" if at_s is None else f" {int(at_s * 1000)}"
    lines: list[str] = []
    for family in families:
        lines += prometheus.header(family.name, family.kind, family.help)
        for labels, value in family.samples:
            ordered = dict(sorted(labels.items()))
            lines.append(prometheus.sample(family.name, ordered, value) + stamp)
    return prometheus.page(lines).encode()


def resource(now: Snapshot) -> list[Family]:
    """Return the families of /metrics/resource, which metrics-server reads."""
    node, containers, pods = now.node, list(_containers(now)), now.pods
    return [
        Family("container_cpu_usage_seconds_total", "counter",
               "Cumulative cpu time consumed by the container in core-seconds",
               [(_short(p, c), c.usage.cpu_ns / 1e9) for p, c in containers]),
        Family("container_memory_working_set_bytes", "gauge",
               "Current working set of the container in bytes",
               [(_short(p, c), c.usage.working_set_bytes) for p, c in containers]),
        Family("container_start_time_seconds", "gauge",
               "Start time of the container since unix epoch in seconds",
               [(_short(p, c), c.container.started_at_s) for p, c in containers]),
        Family("node_cpu_usage_seconds_total", "counter",
               "Cumulative cpu time consumed by the node in core-seconds",
               [({}, node.cpu_ns / 1e9)]),
        Family("node_memory_working_set_bytes", "gauge",
               "Current working set of the node in bytes", [({}, node.working_set_bytes)]),
        Family("pod_cpu_usage_seconds_total", "counter",
               "Cumulative cpu time consumed by the pod in core-seconds",
               [(_of_pod(p), p.total.cpu_ns / 1e9) for p in pods]),
        Family("pod_memory_working_set_bytes", "gauge",
               "Current working set of the pod in bytes",
               [(_of_pod(p), p.total.working_set_bytes) for p in pods]),
        *(_swap(now) if node.swap_bytes else ()),
        Family("resource_scrape_error", "gauge",
               "1 if there was an error while getting container metrics, 0 otherwise",
               [({}, 0)]),
    ]  # fmt: skip


def _swap(now: Snapshot) -> Iterator[Family]:
    used = now.node.swap_bytes - now.node.swap_free_bytes
    about = "Current swap usage of the {} in bytes. Reported only on non-windows systems"
    yield Family("node_swap_usage_bytes", "gauge", about.format("node"), [({}, used)])
    yield Family("container_swap_usage_bytes", "gauge", about.format("container"),
                 [(_short(p, c), c.usage.swapped_bytes) for p, c in _containers(now)])  # fmt: skip
    yield Family("pod_swap_usage_bytes", "gauge", about.format("pod"),
                 [(_of_pod(p), p.total.swapped_bytes) for p in now.pods])  # fmt: skip


def cadvisor(now: Snapshot) -> list[Family]:
    """Return the families of /metrics/cadvisor. The host appears as the container `/`."""
    containers = list(_containers(now))

    def of_all(name: str, kind: str, about: str, part: str, scale: float = 1) -> Family:
        samples = [(_long(p, c), getattr(c.usage, part) / scale) for p, c in containers]
        return Family(name, kind, about, samples)

    cpu = [({**_long(p, c), "cpu": "total"}, c.usage.cpu_ns / 1e9) for p, c in containers]
    return [
        Family("container_cpu_usage_seconds_total", "counter",
               "Cumulative cpu time consumed in seconds.", cpu),
        of_all("container_memory_usage_bytes", "gauge", "Current memory usage in bytes.",
               "memory_bytes"),
        of_all("container_memory_working_set_bytes", "gauge", "Current working set in bytes.",
               "working_set_bytes"),
        of_all("container_memory_rss", "gauge", "Size of RSS in bytes.", "rss_bytes"),
        of_all("container_processes", "gauge", "Number of processes inside the container.",
               "processes"),
        *_of_groups(containers),
        Family("container_start_time_seconds", "gauge",
               "Start time of the container since unix epoch in seconds.",
               [(_long(p, c), c.container.started_at_s) for p, c in containers]),
        Family("machine_memory_bytes", "gauge", "Amount of memory installed on the machine.",
               [({}, now.node.memory_bytes)]),
        *_disk(now.node.file_system),
        *_network(now),
        *_pressure(now),
    ]  # fmt: skip


def _of_groups(found: Iterable[tuple[PodUsage, ContainerUsage]]) -> Iterator[Family]:
    """Yield the metrics that are available only from cgroups."""
    grouped = [(_long(p, c), c.usage) for p, c in found if c.usage.cached_bytes is not None]
    limited = [(labels, usage) for labels, usage in grouped if usage.periods]
    for name, kind, about, part, known in (
        ("memory_cache", "gauge", "Number of bytes of page cache memory.", "cached_bytes", grouped),
        ("memory_swap", "gauge", "Container swap usage in bytes.", "swapped_bytes", grouped),
        ("cpu_cfs_periods_total", "counter", "Periods of a CPU limit that have "
         "elapsed.", "periods", limited),
        ("cpu_cfs_throttled_periods_total", "counter", "Number of throttled period intervals.",
         "throttled_periods", limited),
    ):  # fmt: skip
        samples = [(labels, getattr(usage, part)) for labels, usage in known]
        yield Family(f"container_{name}", kind, about, samples)


def _pressure(now: Snapshot) -> Iterator[Family]:
    """Yield pressure stall metrics for the host, pods and containers, where available."""
    found = [({"id": "/"}, now.node.pressure)]
    found += [({"id": f"/pods/{p.uid}", **_of_pod(p)}, p.pressure) for p in now.pods]
    found += [(dict(_long(p, c)), c.pressure) for p, c in _containers(now)]
    for resource in RESOURCES:
        title = resource if resource == "memory" else resource.upper()
        for name, part, who in (
            ("stalled", "full", "no tasks in the container could make progress due to"),
            ("waiting", "some", "tasks in the container have waited due to"),
        ):
            samples = [(labels, getattr(each[resource], part).total_us / 1e6)
                       for labels, each in found if resource in each]  # fmt: skip
            about = f"Total time duration {who} {title} congestion."
            full_name = f"container_pressure_{resource}_{name}_seconds_total"
            yield Family(full_name, "counter", about, samples)


def _disk(disk: FileSystem) -> Iterator[Family]:
    for name, about, value in (
        ("usage_bytes", "Number of bytes that are consumed on this filesystem.", disk.used_bytes),
        ("limit_bytes", "Number of bytes that can be consumed on this filesystem.",
         disk.capacity_bytes),
        ("inodes_total", "Number of Inodes", disk.inodes),
        ("inodes_free", "Number of available Inodes", disk.inodes_free),
    ):  # fmt: skip
        yield Family(f"container_fs_{name}", "gauge", about, [({"id": "/"}, value)])


def disk_io(now: Snapshot, counters: Mapping[str, DiskIo], host: DiskIo) -> Iterator[Family]:
    """Yield the disk I/O families of /metrics/cadvisor. `counters` is keyed by container ID."""
    for name, field, about in (
        ("reads_bytes", "rbytes", "Bytes read from the device."),
        ("writes_bytes", "wbytes", "Bytes written to the device."),
        ("reads", "rios", "Read operations on the device."),
        ("writes", "wios", "Write operations on the device."),
    ):
        samples = [
            ({**_long(pod, each), "device": device}, values[field])
            for pod, each in _containers(now)
            for device, values in counters.get(each.container.container_id, {}).items()
            if field in values
        ]
        samples += [({"id": "/", "device": device}, each[field]) for device, each in host.items()]
        yield Family(f"container_fs_{name}_total", "counter", about, samples)


def _network(now: Snapshot) -> Iterator[Family]:
    """Yield network metrics for the host and for pods with their own network."""
    found = [({"id": "/"}, each) for each in now.node.interfaces]
    for pod in now.pods:
        if pod.interface is not None:
            labels = {"id": f"/pods/{pod.uid}", **_of_pod(pod)}
            found.append((labels, pod.interface))
    for direction, verb in (("received", "receive"), ("sent", "transmit")):
        for what, part in (("bytes", "bytes"), ("errors", "errors"), ("packets", "packets"),
                           ("packets_dropped", "dropped")):  # fmt: skip
            samples = [({**labels, "interface": i.name}, getattr(getattr(i, direction), part))
                       for labels, i in found]  # fmt: skip
            about = f"Cumulative count of {what.replace('_', ' ')} {direction}."
            yield Family(f"container_network_{verb}_{what}_total", "counter", about, samples)


def own(now: Snapshot, terminations: Mapping[tuple[str, str, str], int]) -> list[Family]:
    """Return the kubelet's own metric families.

    `terminations` counts terminated containers by container type, exit code and reason.
    """
    running = sum(len(p.containers) for p in now.pods)
    return [
        Family("kubelet_node_name", "gauge", "The node's name. The count is always 1.",
               [({"node": now.node_name}, 1)]),
        Family("kubelet_running_pods", "gauge", "Number of pods that have a running container.",
               [({}, sum(bool(p.containers) for p in now.pods))]),
        Family("kubelet_running_containers", "gauge", "Number of containers currently running.",
               [({"container_state": "running"}, running)]),
        Family("kubelet_terminated_containers_total", "counter",
               "Cumulative number of container terminations.",
               [({"container_type": kind, "exit_code": code, "reason": reason}, count)
                for (kind, code, reason), count in terminations.items()]),
        *volumes(now),
    ]  # fmt: skip


_VOLUME_FAMILIES = (
    ("capacity_bytes", "Capacity in bytes of the volume", "capacity_bytes"),
    ("available_bytes", "Number of available bytes in the volume", "available_bytes"),
    ("used_bytes", "Number of used bytes in the volume", "used_bytes"),
    ("inodes", "Maximum number of inodes in the volume", "inodes"),
    ("inodes_free", "Number of free inodes in the volume", "inodes_free"),
    ("inodes_used", "Number of used inodes in the volume", "inodes_used"),
)


def volumes(now: Snapshot) -> Iterator[Family]:
    """Yield the usage metrics of PersistentVolumeClaims, reporting a shared claim only once."""
    found = {volume.claim: volume for p in now.pods for volume in p.volumes if volume.claim}
    for name, help_, field in _VOLUME_FAMILIES if found else ():
        samples = []
        for key, volume in sorted(found.items()):
            namespace, _, claim = key.partition("/")
            labels = {"namespace": namespace, "persistentvolumeclaim": claim}
            samples.append((labels, getattr(volume, field)))
        yield Family(f"kubelet_volume_stats_{name}", "gauge", help_, samples)


def shipped(now: Snapshot) -> list[Family]:
    """Return the metric families to send to a collector, without duplicates.

    Container metrics use cAdvisor's names.
    """
    found = [*resource(now), *volumes(now), *cadvisor(now)]
    return list({family.name: family for family in found}.values())


def _containers(now: Snapshot) -> Iterator[tuple[PodUsage, ContainerUsage]]:
    return ((pod, each) for pod in now.pods for each in pod.containers)


def _of_pod(pod: PodUsage) -> Labels:
    return {"namespace": pod.namespace, "pod": pod.name}


def _short(pod: PodUsage, each: ContainerUsage) -> Labels:
    return {"container": each.container.name, **_of_pod(pod)}


def _long(pod: PodUsage, each: ContainerUsage) -> Labels:
    containers = pod.pod["spec"].get("containers") or ()
    name = each.container.name
    image = next((c.get("image", "") for c in containers if c["name"] == name), "")
    more = {"id": f"/pods/{pod.uid}/{name}", "image": image, "name": each.container.container_id}
    return {**_short(pod, each), **more}
