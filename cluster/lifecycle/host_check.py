"""Checks this host for disk pressure, CPU wait and proxies. `probe` does all I/O."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal
from urllib.parse import urlsplit
from urllib.request import getproxies_environment

from cluster.compose import ClusterSpec
from cluster.compose.node_options import LOCALHOST
from cluster.kubelet.eviction import disk, thresholds
from cluster.kubelet.eviction.thresholds import SignalValue, Threshold
from cluster.lifecycle.directory import clusters, kubeconfig

Level = Literal["ok", "warning", "error"]
DISK, CPU, PROXY = "disk", "CPU", "proxy"
GIB = 1 << 30
CPU_WAIT_PERCENT_MAX, LOAD_PER_CPU_MAX = 60.0, 2.0
_PRESSURE_FILES = ("/proc/pressure/cpu", "/sys/fs/cgroup/cpu.pressure")
"""In a container, the second file also counts the wait that its CPU limit causes."""


@dataclass(frozen=True)
class Finding:
    level: Level
    subject: str
    message: str
    remedy: str = ""

    def __str__(self) -> str:
        return f"{self.subject}: {self.message}\n  remedy: {self.remedy}"


@dataclass(frozen=True, kw_only=True)
class HostState:
    directory: Path
    disk_signals: Mapping[str, SignalValue]
    cpu_wait_percent: float | None
    """The share of time in which a process waited for a CPU, if the kernel measures it."""
    load_per_cpu: float
    proxies: Mapping[str, str]
    api_host: str


def check(cluster: ClusterSpec | None = None) -> list[Finding]:
    """Return the findings for a cluster, or for a new cluster with the default settings."""
    return [*evaluate(probe(cluster), thresholds.parse(cluster.kubelet if cluster else {}))]


def warnings(cluster: ClusterSpec | None) -> list[Finding]:
    return [each for each in check(cluster) if each.level != "ok"]


def probe(cluster: ClusterSpec | None) -> HostState:
    path = (Path(cluster.folder) if cluster else clusters.home()).absolute()
    directory = next(filter(os.path.exists, (path, *path.parents)))
    proxies, server = getproxies_environment(), ""
    if cluster and proxies:
        with contextlib.suppress(FileNotFoundError):  # The cluster is still being created.
            server = kubeconfig.server_of(path / "kubeconfig")
    return HostState(
        directory=directory,
        disk_signals=disk.signals(str(directory)),
        cpu_wait_percent=max(_cpu_waits(), default=None),
        load_per_cpu=os.getloadavg()[0] / (os.cpu_count() or 1),
        proxies=proxies,
        api_host=urlsplit(server).hostname or LOCALHOST,
    )


def _cpu_waits() -> Iterator[float]:
    for path in _PRESSURE_FILES:
        with contextlib.suppress(OSError):
            yield parse_cpu_wait(Path(path).read_text(encoding="ascii"))


def parse_cpu_wait(pressure: str) -> float:
    """Return the CPU wait in percent, ignoring a short burst and an overload that is over."""
    averages = dict(word.split("=") for word in pressure.splitlines()[0].split()[1:])
    return min(float(averages["avg10"]), float(averages["avg60"]))


def evaluate(host: HostState, eviction: Sequence[Threshold]) -> Iterator[Finding]:
    yield _check_disk(host, eviction)
    yield _check_cpu(host)
    if {"https", "all"} & host.proxies.keys():
        yield _check_proxy(host)


def _check_disk(host: HostState, eviction: Sequence[Threshold]) -> Finding:
    remedy = "delete files on that disk, or lower the eviction thresholds with --kubelet-config"
    for is_met in (True, False):
        for threshold in eviction:
            if (value := host.disk_signals.get(threshold.signal)) is None:
                continue
            limit = threshold.limit(value.capacity)
            margin = 0 if is_met else min(limit, thresholds.DISK_BYTES_MAX)
            if value.available < limit + margin:
                free, needed = (_amount(threshold.signal, n) for n in (value.available, limit))
                effect = "evict pods and start no new ones" if is_met else "will evict pods"
                text = f"only {free} are free in {host.directory}; below {needed}, nodes {effect}"
                return Finding("warning", DISK, text, remedy)
    space = host.disk_signals["nodefs.available"]
    text = f"{space.available / GIB:.1f} of {space.capacity / GIB:.0f} GiB are free"
    return Finding("ok", DISK, f"{text} in {host.directory}")


def _amount(signal: str, count: int) -> str:
    if thresholds.RESOURCES[signal] == "inodes":
        return f"{count:,} inodes"
    return f"{count / GIB:.1f} GiB" if count >= GIB else f"{count >> 20} MiB"


def _check_cpu(host: HostState) -> Finding:
    if host.cpu_wait_percent is None:
        text = f"the load average is {host.load_per_cpu:.1f} per CPU"
        is_overloaded = host.load_per_cpu > LOAD_PER_CPU_MAX
    else:
        text = f"processes wait for a CPU {host.cpu_wait_percent:.0f} % of the time"
        is_overloaded = host.cpu_wait_percent > CPU_WAIT_PERCENT_MAX
    if not is_overloaded:
        return Finding("ok", CPU, text)
    remedy = "stop other programs (see `top`), or use a smaller cluster"
    return Finding("warning", CPU, f"{text}, which can cause timeouts and outages", remedy)


def _check_proxy(host: HostState) -> Finding:
    # Unlike kubectl, Python clients do not exempt loopback addresses, and not all support CIDRs.
    exempt = host.proxies.get("no", "").replace(",", " ").split()
    if {"*", host.api_host} & set(exempt):
        return Finding("ok", PROXY, f"NO_PROXY covers the API server at {host.api_host}")
    text = f"NO_PROXY does not name {host.api_host}, so clients may send API requests to your proxy"
    value = ",".join([*exempt, host.api_host])
    return Finding("warning", PROXY, text, f"export NO_PROXY='{value}' no_proxy='{value}'")
