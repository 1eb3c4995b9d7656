"""Opens connections inside a pod's network namespace, for port forwarding."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from functools import partial
from typing import Any

from actors.seams.network import ProtocolFactory
from cluster.engine.sandboxes import namespaces
from cluster.engine.system import linux

_TIMEOUT_S = 5.0
_LOOPBACK = ("127.0.0.1", "::1")


async def connect(
    path: str, address: str, port: int, factory: ProtocolFactory
) -> tuple[asyncio.Transport, Any]:
    """Connect to a port inside the network namespace at `path`. Raises OSError.

    The connection goes to loopback or to the pod's `address`. The socket stays in the namespace in
    which it was created, so it can then be used from the kubelet's event loop.
    """
    connected = await namespaces.apart(partial(_connect, path, address, port))
    return await asyncio.get_running_loop().create_connection(factory, sock=connected)


def _connect(path: str, address: str, port: int) -> socket.socket:
    linux.setns(path)
    for host in _LOOPBACK:
        with contextlib.suppress(OSError):
            return _nodelay(host, port)
    return _nodelay(address, port)


def _nodelay(host: str, port: int) -> socket.socket:
    connected = socket.create_connection((host, port), _TIMEOUT_S)
    connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connected.setblocking(False)
    return connected
