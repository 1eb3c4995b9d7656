"""Requests to a node's proxy from other processes on its host.

A request is one JSON packet on a Unix socket. With a TCP socket attached, the proxy connects that
socket to the destination. Otherwise the proxy responds with an alias: a real address on the host
that leads to the destination.
"""

from __future__ import annotations

import errno
import json
import os
import select
import socket
import struct
import time

from cluster.translation import sockets
from cluster.translation.addresses import Address, NodeMap
from cluster.translation.notifications import Steps, Wait

PACKET_BYTES_MAX = 4096
_TIMEOUT_S = 30.0


def socket_name(node: NodeMap) -> str:
    return f"\0raykube-{node.subnet}-{node.first_port}"


def check_same_user(link: socket.socket) -> None:
    """Raise PermissionError unless the peer is this user or root. The socket has no file mode."""
    _, uid, _ = struct.unpack("iII", link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    if uid not in (0, os.geteuid()):
        raise PermissionError(errno.EACCES, "the cluster belongs to another user")


def request(
    node: NodeMap, protocol: str, destination: Address, source: str = "", *descriptors: int
) -> Steps[Address]:
    """Send a request, and return the real address. Raises OSError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as link:
        link.setblocking(False)
        link.connect(socket_name(node))
        check_same_user(link)
        socket.send_fds(link, [json.dumps([protocol, source, *destination]).encode()], descriptors)
        deadline = time.monotonic() + _TIMEOUT_S
        while time.monotonic() < deadline:
            yield Wait(link.fileno(), select.POLLIN)
            try:
                response = json.loads(link.recv(PACKET_BYTES_MAX) or b"{}")
            except BlockingIOError:
                continue
            if "host" not in response:
                raise sockets.error(response.get("errno") or errno.ECONNREFUSED)
            return response["host"], response["port"]
    raise sockets.error(errno.ETIMEDOUT)


def alias_for(node: NodeMap, protocol: str, destination: Address) -> Address:
    """Request an alias and block until the response arrives. Raises OSError."""
    steps = request(node, protocol, destination)
    try:
        while True:
            poller = select.poll()
            poller.register(*next(steps))
            poller.poll(1000)
    except StopIteration as stop:
        alias: Address = stop.value
        return alias
