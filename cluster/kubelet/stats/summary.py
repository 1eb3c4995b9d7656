"""Builds /stats/summary in upstream's stats.k8s.io/v1alpha1 format. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cluster.engine.interface.containers import Usage
from cluster.kubelet.stats.node_usage import Interface, NodeUsage
from cluster.kubelet.stats.pressure import Pressures, Stall
from cluster.kubelet.stats.snapshot import ContainerUsage, PodUsage, Snapshot, VolumeUsage
from cluster.machinery import meta
from cluster.machinery.meta import Object


def document(now: Snapshot, rates: Mapping[str, int]) -> Object:
    """Build the /stats/summary response. `rates` is the result of `snapshot.rates`."""
    at = meta.format_time(now.at_s)
    node, pods = _node(now.node_name, now.node, at, rates), [_pod(p, at, rates) for p in now.pods]
    if now.node.swap_bytes:
        _add_swap(now, node, pods, at)
    return {"node": node, "pods": pods}


def _add_swap(now: Snapshot, node: Object, pods: Sequence[Object], at: str) -> None:
    free = now.node.swap_free_bytes
    used = {"swapAvailableBytes": free, "swapUsageBytes": now.node.swap_bytes - free}
    node["swap"] = {"time": at, **used}
    for pod, told in zip(now.pods, pods, strict=True):
        told["swap"] = {"time": at, "swapUsageBytes": pod.total.swapped_bytes}
        for each, container in zip(pod.containers, told["containers"], strict=True):
            container["swap"] = {"time": at, "swapUsageBytes": each.usage.swapped_bytes}


def _node(name: str, node: NodeUsage, at: str, rates: Mapping[str, int]) -> Object:
    disk = node.file_system
    return {
        "nodeName": name,
        "startTime": meta.format_time(node.booted_at_s),
        "cpu": _cpu(node.cpu_ns, at, rates.get(""), node.pressure),
        "memory": {
            "time": at,
            "availableBytes": node.available_bytes,
            "usageBytes": node.working_set_bytes,
            "workingSetBytes": node.working_set_bytes,
            "rssBytes": node.rss_bytes,
            "pageFaults": node.page_faults,
            "majorPageFaults": node.major_page_faults,
            **_psi(node.pressure, "memory"),
        },
        **_io(node.pressure, at),
        "network": _network(node.interfaces, at),
        "fs": {
            "time": at,
            "availableBytes": disk.available_bytes,
            "capacityBytes": disk.capacity_bytes,
            "usedBytes": disk.used_bytes,
            "inodesFree": disk.inodes_free,
            "inodes": disk.inodes,
            "inodesUsed": disk.inodes - disk.inodes_free,
        },
        "rlimit": {"time": at, "maxpid": node.processes_max, "curproc": node.processes},
    }  # fmt: skip


def _network(interfaces: Sequence[Interface], at: str) -> Object:
    """Build network stats. The first interface is reported as the default one."""
    every = [
        {
            "name": each.name,
            "rxBytes": each.received.bytes,
            "rxErrors": each.received.errors,
            "txBytes": each.sent.bytes,
            "txErrors": each.sent.errors,
        }
        for each in interfaces
    ]
    return {"time": at, **(every[0] if every else {"name": ""}), "interfaces": every}


def _pod(pod: PodUsage, at: str, rates: Mapping[str, int]) -> Object:
    ids = [each.container.container_id for each in pod.containers]
    known = [rates[each] for each in ids if each in rates]
    started = (pod.pod.get("status") or {}).get("startTime")
    total = pod.total
    return {
        "podRef": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
        "startTime": started or pod.pod["metadata"].get("creationTimestamp"),
        "containers": [_container(each, at, rates) for each in pod.containers],
        "cpu": _cpu(total.cpu_ns, at, sum(known) if len(known) == len(ids) else None, pod.pressure),
        "memory": _memory(total, at, pod.pressure),
        **_io(pod.pressure, at),
        **({"network": _network([pod.interface], at)} if pod.interface else {}),
        "process_stats": {"process_count": total.processes},
        **({"volume": [_volume(each, at) for each in pod.volumes]} if pod.volumes else {}),
    }


def _volume(each: VolumeUsage, at: str) -> Object:
    namespace, _, claim = each.claim.partition("/")
    return {
        "time": at,
        "name": each.name,
        "pvcRef": {"name": claim, "namespace": namespace},
        "capacityBytes": each.capacity_bytes,
        "availableBytes": each.available_bytes,
        "usedBytes": each.used_bytes,
        "inodes": each.inodes,
        "inodesFree": each.inodes_free,
        "inodesUsed": each.inodes - each.inodes_free,
    }


def _container(each: ContainerUsage, at: str, rates: Mapping[str, int]) -> Object:
    return {
        "name": each.container.name,
        "startTime": meta.format_time(each.container.started_at_s),
        "cpu": _cpu(each.usage.cpu_ns, at, rates.get(each.container.container_id), each.pressure),
        "memory": _memory(each.usage, at, each.pressure),
        **_io(each.pressure, at),
    }


def _cpu(total_ns: int, at: str, rate: int | None, pressure: Pressures) -> Object:
    known = {} if rate is None else {"usageNanoCores": rate}
    return {"time": at, **known, "usageCoreNanoSeconds": total_ns, **_psi(pressure, "cpu")}


def _io(pressure: Pressures, at: str) -> Object:
    return {"io": {"time": at, **_psi(pressure, "io")}} if "io" in pressure else {}


def _psi(pressure: Pressures, resource: str) -> Object:
    found = pressure.get(resource)
    return {"psi": {"full": _stall(found.full), "some": _stall(found.some)}} if found else {}


def _stall(stall: Stall) -> Object:
    """Build the PSI stats of one resource.

    As in the upstream kubelet, `total` is in microseconds.
    """
    averages = {"avg10": stall.avg10, "avg60": stall.avg60, "avg300": stall.avg300}
    return {"total": stall.total_us, **averages}


def _memory(usage: Usage, at: str, pressure: Pressures) -> Object:
    return {
        "time": at,
        "usageBytes": usage.memory_bytes,
        "workingSetBytes": usage.working_set_bytes,
        "rssBytes": usage.rss_bytes,
        "pageFaults": usage.page_faults,
        "majorPageFaults": usage.major_page_faults,
        **_psi(pressure, "memory"),
    }
