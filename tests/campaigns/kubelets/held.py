"""The host resources that a node holds: processes, mounts and pod networks."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path

from actors import process_files
from cluster.engine.system import linux
from cluster.kubelet.network import node_network
from cluster.machinery import ip_families
from cluster.netfilter import host_routes

KUBELET = b"campaigns.kubelets.process"

Process = tuple[int, int]
"""(PID, start time in ticks), which identifies a process despite PID reuse."""


@dataclass(frozen=True)
class Held:
    processes: frozenset[Process]
    mounts: frozenset[str]
    networks: frozenset[str]
    """The node's ends of its pods' links. Each exists as long as the pod's network does."""

    def since(self, before: Held) -> Held:
        return Held(
            self.processes - before.processes,
            self.mounts - before.mounts,
            self.networks - before.networks,
        )

    def __bool__(self) -> bool:
        return bool(self.processes or self.mounts or self.networks)


def held(data_dir: str) -> Held:
    """Return the resources of the node with this data directory, excluding its kubelet."""
    marker = f"{os.path.abspath(data_dir)}/"
    return Held(
        frozenset(_processes(os.fsencode(marker))),
        frozenset(_mounts(marker)),
        frozenset(_networks(data_dir)),
    )


def _processes(marker: bytes) -> Iterator[Process]:
    """Yield the processes with `marker` in their command line or environment, and their
    children.
    """
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            texts = (Path(f"/proc/{name}/{file}").read_bytes() for file in ("cmdline", "environ"))
            if any(marker in text for text in texts) and not _is_helper(name):
                yield from _family(int(name))


def _is_helper(pid: str) -> bool:
    """Return whether the process is a child of a running kubelet."""
    parent = process_files.stat(pid).parent
    return KUBELET in Path(f"/proc/{parent}/cmdline").read_bytes()


def _family(pid: int) -> Iterator[Process]:
    with contextlib.suppress(OSError):
        yield pid, linux.start_ticks(pid)
        for child in linux.children(pid):
            yield from _family(child)


def _networks(data_dir: str) -> Iterator[str]:
    if (node := node_network.recorded(data_dir)) is not None:
        pods = IPv4Network(ip_families.first(node.pod_cidr, ip_families.IPV4))
        for route in host_routes.table():
            if route.link != host_routes.REJECTED and route.to.subnet_of(pods):
                yield route.link


def _mounts(marker: str) -> Iterator[str]:
    with open("/proc/self/mountinfo", encoding="utf-8") as file:
        for line in file:
            point = line.split()[4]
            if f"{point}/".startswith(marker):
                yield point
