"""Keeps pods from connecting to Ray by accident. The node's router lists Ray's ports."""

from __future__ import annotations

import contextlib
import errno
import os
import socket

from actors import state_files
from cluster.translation import sockets
from cluster.translation.addresses import Address

_UNUSED_ADDRESS = "127.255.255.254"


class ClosedPort(ConnectionRefusedError):
    """The destination is one of Ray's ports."""


class ClosedPorts:
    def __init__(self, data_dir: str) -> None:
        self.path = os.path.join(data_dir, "closed-ports.json")
        self._modified_ns = 0
        self._hosts: list[str] = []
        self._ranges: list[tuple[int, int]] = []
        self._exempt: list[int] = []

    def check(self, destination: Address) -> None:
        """Raise ClosedPort if a real TCP address belongs to Ray."""
        with contextlib.suppress(FileNotFoundError):
            if (modified_ns := os.stat(self.path).st_mtime_ns) != self._modified_ns:
                if saved := state_files.read_record(self.path, list, "restart the node"):
                    self._hosts, self._ranges, self._exempt = saved
                self._modified_ns = modified_ns
        host, port = destination
        if port in self._exempt or not any(first <= port <= last for first, last in self._ranges):
            return
        # Other loopback addresses lead to Ray only if the port's listener has a wildcard address.
        if host in self._hosts or (
            host.startswith("127.")
            and sockets.is_bound(socket.SOCK_STREAM, (_UNUSED_ADDRESS, port))
        ):
            raise ClosedPort(errno.ECONNREFUSED, f"port {port} belongs to Ray")
