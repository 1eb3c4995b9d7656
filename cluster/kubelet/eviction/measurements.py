"""Measures the node's eviction signals and the usage of each pod."""

from __future__ import annotations

import glob
import os
from collections.abc import Mapping

from cluster.engine import records
from cluster.engine.executors.bundle import ROOTFS
from cluster.engine.interface.containers import Usage
from cluster.kubelet.containers import container_config
from cluster.kubelet.eviction import disk
from cluster.kubelet.eviction.disk import DiskFootprint, of_folder
from cluster.kubelet.eviction.local_storage import DiskUsage
from cluster.kubelet.eviction.ranking import Candidate
from cluster.kubelet.eviction.thresholds import SignalValue
from cluster.kubelet.stats import node_usage
from cluster.machinery.meta import Object


def signals(data_dir: str, image_dir: str = "") -> dict[str, SignalValue]:
    """Measure the eviction signals: available memory, PIDs, and disk space and inodes.

    The disk signals cover the kubelet's file system (nodefs) and the image file system (imagefs).
    """
    node = node_usage.read(data_dir)
    found = {"memory.available": SignalValue(node.available_bytes, node.memory_bytes)}
    limit = node.processes_max
    found["pid.available"] = SignalValue(max(0, limit - _threads()), limit)
    return found | disk.signals(data_dir, image_dir)


def memory() -> SignalValue:
    total_bytes, available_bytes = node_usage.memory()
    return SignalValue(available_bytes, total_bytes)


def _threads() -> int:
    with open("/proc/loadavg", encoding="utf-8") as file:
        return int(file.read().split()[3].partition("/")[2])


def candidate(
    pod: Object,
    usages: Mapping[str, Usage],
    volumes: DiskFootprint,
    layers: Mapping[str, DiskFootprint],
) -> Candidate:
    """Build an eviction candidate. `usages` and `layers` are keyed by container name."""
    containers: dict[str, dict[str, int]] = {}
    for name in {*usages, *layers}:
        usage, layer = usages.get(name, Usage()), layers.get(name, DiskFootprint())
        containers[name] = {
            "memory": usage.working_set_bytes,
            "pids": usage.processes,
            "ephemeral-storage": layer.size_bytes,
            "inodes": layer.inodes,
        }
    total = {"ephemeral-storage": volumes.size_bytes, "inodes": volumes.inodes}
    for each in containers.values():
        for resource, amount in each.items():
            total[resource] = total.get(resource, 0) + amount
    return Candidate(pod, total, containers)


def volumes(data_dir: str, pod: Object) -> dict[str, DiskFootprint]:
    """Measure a pod's disk-backed emptyDir volumes, and the writable files that it gets mounted.

    Memory-backed volumes count as memory usage.
    """
    base = os.path.join(data_dir, "pods", pod["metadata"]["uid"])
    # These hold /etc/hosts and the termination logs. No volume's name contains a slash.
    found = {f"/{name}": of_folder(os.path.join(base, name)) for name in ("etc", "messages")}
    folder = os.path.join(base, "volumes", "emptyDir")
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("emptyDir") is not None and volume["emptyDir"].get("medium") != "Memory":
            found[volume["name"]] = of_folder(os.path.join(folder, volume["name"]))
    return found


def layers(data_dir: str, pod: Object) -> dict[str, DiskFootprint]:
    """Measure each container's writable layer and logs."""
    found = {}
    logs = container_config.log_folder(data_dir, pod)
    base = os.path.join(data_dir, "pods", pod["metadata"]["uid"], "containers")
    for container in pod["spec"].get("containers") or ():
        name = container["name"]
        found[name] = _bundles(os.path.join(base, name)) + of_folder(os.path.join(logs, name))
    return found


def _bundles(parent: str) -> DiskFootprint:
    """Measure a container's bundles. In a copy of the image, only changed files count."""
    roots = glob.glob(f"{glob.escape(parent)}/*/{ROOTFS}")
    changes = (
        of_folder(
            f"{bundle}/{ROOTFS}",
            records.copied_at_ns(bundle),
            shared=records.shared_inodes(bundle),
        )
        for bundle in map(os.path.dirname, roots)
    )
    return sum(changes, of_folder(parent, skipped=roots))


def disk_usage(
    volumes: Mapping[str, DiskFootprint], layers: Mapping[str, DiskFootprint]
) -> DiskUsage:
    return DiskUsage(
        {name: taken.size_bytes for name, taken in volumes.items()},
        {name: taken.size_bytes for name, taken in layers.items()},
    )
