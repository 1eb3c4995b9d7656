"""Lists the addresses and TCP ports at which a Ray cluster accepts work."""

from __future__ import annotations

import contextlib
import importlib
import os
from collections.abc import Container, Iterator
from pathlib import Path
from typing import NamedTuple

import ray

from actors import process_files
from actors.host_lookup import SharedListing
from actors.hosts.ray_internals import tables, worker
from actors.hosts.ray_reservations import RayCalls
from actors.process_metrics import open_files
from actors.process_names import is_ray_title

Ranges = list[tuple[int, int]]
"""The first and last port of each range."""

_DEFAULT_PORTS = (8265, 10001)
"""The dashboard, which accepts jobs, and Ray Client. Ray's node table lists neither."""
_LISTENING = " 0A "
_SHARED = tables.KeyValues(b"raykube")
_JOINED = "joined-hosts"


class RayPorts:
    """The ports of the calling actor's Ray cluster. Create it with `child.in_actor`."""

    def __init__(self) -> None:
        self._calls = RayCalls()
        self._listeners = WorkerListeners()
        self._hosts = SharedListing(
            lambda: (_SHARED.get(_JOINED) or b"").decode(),
            lambda value: _SHARED.put(_JOINED, value.encode()),
            _list_hosts,
        )

    async def current(self) -> tuple[list[str], Ranges]:
        """Return the addresses of Ray's hosts and Ray's ports. Raises HostUnavailable."""
        return await self._calls.run(lambda: _list(self._hosts.current(), self._listeners))


class _Hosts(NamedTuple):
    addresses: set[str]
    ports: set[int]


def _list_hosts() -> tuple[list[str], _Hosts]:
    nodes = ray.nodes()
    live = [host for host in nodes if host["Alive"]]
    addresses = {host["NodeManagerAddress"] for host in live}
    ports = {port for host in live for key, port in host.items() if key.endswith("Port")}
    return [node["NodeID"] for node in nodes], _Hosts(addresses, ports)


def _list(hosts: _Hosts, listeners: WorkerListeners) -> tuple[list[str], Ranges]:
    ports = set(hosts.ports)
    head = ray.get_runtime_context().gcs_address
    dashboard = worker.dashboard_address()
    suffixes = (address.rpartition(":")[2] for address in (head, dashboard))
    ports |= {*_DEFAULT_PORTS, *(int(suffix) for suffix in suffixes if suffix.isdigit())}
    if not (workers := _configured_worker_ports()):
        ports |= listeners.ports(except_for=ports)
    ranges = [(port, port) for port in ports if port > 0] + workers
    addresses = hosts.addresses | set(_own_addresses())
    return sorted(addresses), sorted(ranges)


def _configured_worker_ports() -> Ranges:
    """Return the ports that this host's raylet assigns to workers, or none if they are random."""
    words = process_files.command(os.environ["RAY_RAYLET_PID"])
    options = dict(word.partition("=")[::2] for word in words)
    if listed := options.get("--worker_port_list"):
        return [(int(port), int(port)) for port in listed.split(",")]
    if first := int(options.get("--min_worker_port", 0)):
        return [(first, int(options.get("--max_worker_port", 0)) or 65535)]
    return []


class WorkerListeners:
    """Finds the ephemeral ports on which Ray's workers on this host listen at all addresses."""

    def __init__(self) -> None:
        self._sockets: set[str] = set()

    def ports(self, except_for: Container[int]) -> set[int]:
        """Return the ports. The slow search of all processes runs only for unknown listeners.

        Other listeners are never remembered, because a worker listens before it sets its title.
        """
        ports = {name: port for name, port in _ephemeral_listeners() if port not in except_for}
        if ports.keys() - self._sockets:
            self._sockets = ports.keys() & _files_of_workers()
        return {port for name, port in ports.items() if name in self._sockets}


def _ephemeral_listeners() -> Iterator[tuple[str, int]]:
    """Yield the name and port of each socket that listens at all addresses on an ephemeral port."""
    ephemeral = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text("utf-8").split()
    for table in Path("/proc/net").glob("tcp*"):
        lines = table.read_text("utf-8").splitlines()
        for row in (line.split() for line in lines if _LISTENING in line):
            address, port = (int(part, 16) for part in row[1].split(":"))
            if not address and port >= int(ephemeral[0]):
                yield f"socket:[{row[9]}]", port


def _files_of_workers() -> Iterator[str]:
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has exited, or belongs to another user.
            if is_ray_title((process / "cmdline").read_bytes()):
                yield from open_files(process)


def _own_addresses() -> Iterator[str]:
    """Yield all addresses of this host, because Ray listens on each of them."""
    psutil = importlib.import_module("psutil")  # Ray adds its own copy to the import path.
    for name, addresses in psutil.net_if_addrs().items():
        for each in addresses if name != "lo" else ():
            if each.family.name.startswith("AF_INET") and "%" not in each.address:
                yield each.address
