"""Resets TCP connections in the current network namespace, like `ss --kill` (linux/inet_diag.h)."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable
from ipaddress import ip_address
from typing import NamedTuple

from cluster.netfilter import netlink

_LIST, _DESTROY = 20, 21
_OPEN = sum(1 << state for state in (1, 2, 3, 8))
"""ESTABLISHED, SYN_SENT, SYN_RECV and CLOSE_WAIT."""
_ID_BYTES = 48


class Connection(NamedTuple):
    local_port: int
    remote_address: str
    remote_port: int


def reset(is_chosen: Callable[[Connection], bool]) -> None:
    """Reset the TCP connections that `is_chosen` selects. Raises OSError.

    Both ends of each connection get an error.
    """
    with netlink.Socket(netlink.SOCK_DIAG) as kernel:
        for family in (socket.AF_INET, socket.AF_INET6):
            for socket_id in _list(kernel, family):
                if is_chosen(_connection(family, socket_id)):
                    _destroy(kernel, family, socket_id)


def check_reset() -> None:
    """Raise OSError if the kernel cannot reset TCP connections.

    The check tries to reset a socket that does not exist, so it has no effect.
    """
    with netlink.Socket(netlink.SOCK_DIAG) as kernel:
        _destroy(kernel, socket.AF_INET, bytes(_ID_BYTES))


def _request(family: int, socket_id: bytes) -> bytes:
    return struct.pack("=BBxxI", family, socket.IPPROTO_TCP, _OPEN) + socket_id


def _list(kernel: netlink.Socket, family: int) -> list[bytes]:
    found = kernel.dump(_LIST, _request(family, bytes(_ID_BYTES)))
    return [body[4 : 4 + _ID_BYTES] for body in found]


def _destroy(kernel: netlink.Socket, family: int, socket_id: bytes) -> None:
    kernel.change(_DESTROY, _request(family, socket_id), ignore=(errno.ENOENT,))


def _connection(family: int, socket_id: bytes) -> Connection:
    local_port, remote_port, remote = struct.unpack_from("!HH16x16s", socket_id)
    address = ip_address(remote[:4] if family == socket.AF_INET else remote)
    return Connection(
        local_port, str(getattr(address, "ipv4_mapped", None) or address), remote_port
    )
