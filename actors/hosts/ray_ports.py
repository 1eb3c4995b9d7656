"""Lists the addresses and TCP ports at which a Ray cluster accepts work."""

from __future__ import annotations

import contextlib
import importlib
import os
from collections.abc import Iterator
from pathlib import Path

import ray

from actors.hosts.ray_reservations import RayCalls
from actors.process_metrics import open_files

Ranges = list[tuple[int, int]]
"""The first and last port of each range."""

_DEFAULT_PORTS = (8265, 10001)
"""The dashboard, which accepts jobs, and Ray Client. Ray's node table lists neither."""
_LISTENING = "0A"


class RayPorts:
    """The ports of the calling actor's Ray cluster. Create it with `child.in_actor`."""

    def __init__(self) -> None:
        self._calls = RayCalls()

    async def current(self) -> tuple[list[str], Ranges]:
        """Return the addresses of Ray's hosts and Ray's ports. Raises HostUnavailable."""
        return await self._calls.run(_list)


def _list() -> tuple[list[str], Ranges]:
    hosts = [host for host in ray.nodes() if host["Alive"]]
    ports = {port for host in hosts for key, port in host.items() if key.endswith("Port")}
    head = ray.get_runtime_context().gcs_address
    dashboard = ray._private.worker.get_dashboard_url() or ""
    suffixes = (address.rpartition(":")[2] for address in (head, dashboard))
    ports |= {*_DEFAULT_PORTS, *(int(suffix) for suffix in suffixes if suffix.isdigit())}
    ranges = [(port, port) for port in ports if port > 0] + _worker_ports()
    addresses = {host["NodeManagerAddress"] for host in hosts} | set(_own_addresses())
    return sorted(addresses), sorted(ranges)


def _worker_ports() -> Ranges:
    """Return the ports that this host's raylet assigns to workers."""
    words = Path(f"/proc/{os.environ['RAY_RAYLET_PID']}/cmdline").read_text("utf-8").split("\0")
    options = dict(word.partition("=")[::2] for word in words)
    if listed := options.get("--worker_port_list"):
        return [(int(port), int(port)) for port in listed.split(",")]
    if first := int(options.get("--min_worker_port", 0)):
        return [(first, int(options.get("--max_worker_port", 0)) or 65535)]
    return [(port, port) for port in _random_worker_ports()]


def _random_worker_ports() -> Iterator[int]:
    """Yield the ephemeral ports on which Ray's workers on this host listen at all addresses."""
    ephemeral = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text("utf-8").split()
    ports = {}
    for table in Path("/proc/net").glob("tcp*"):
        for row in map(str.split, table.read_text("utf-8").splitlines()[1:]):
            address, port = (int(part, 16) for part in row[1].split(":"))
            if row[3] == _LISTENING and not address and port >= int(ephemeral[0]):
                ports[f"socket:[{row[9]}]"] = port
    for process in Path("/proc").glob("[0-9]*") if ports else ():
        with contextlib.suppress(OSError):  # The process has exited, or belongs to another user.
            if (process / "cmdline").read_bytes().startswith(b"ray::"):
                yield from (ports[name] for name in open_files(process) if name in ports)


def _own_addresses() -> Iterator[str]:
    """Yield all addresses of this host, because Ray listens on each of them."""
    psutil = importlib.import_module("psutil")  # Ray adds its own copy to the import path.
    for name, addresses in psutil.net_if_addrs().items():
        for each in addresses if name != "lo" else ():
            if each.family.name.startswith("AF_INET") and "%" not in each.address:
                yield each.address
