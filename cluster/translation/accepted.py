"""Finds the real addresses of accepted connections with sock_diag(7).

`accept` is not intercepted, so the translator has no copy of these sockets.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator

from cluster.translation import sockets
from cluster.translation.addresses import Address

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST = 4, 20, 0x301
_BYTECODE, _PORT_AT_LEAST, _PORT_AT_MOST = 1, 2, 3
_ALL_BUT_TIME_WAIT = 0xFFF & ~(1 << 6)
_HEADER = struct.Struct("IHH8x")


def list_sockets(family: int, ports: range) -> dict[int, tuple[Address, str]]:
    """Return the local address and peer host of the TCP sockets on these ports, by inode."""
    # A comparison jumps to the next one if it holds, and past the end of the program otherwise.
    program = struct.pack("BBH2xH", _PORT_AT_LEAST, 8, 20, ports[0])
    program += struct.pack("BBH2xH", _PORT_AT_MOST, 8, 12, ports[-1])
    request = struct.pack("BB2xI48x", family, socket.IPPROTO_TCP, _ALL_BUT_TIME_WAIT)
    request += struct.pack("HH", 4 + len(program), _BYTECODE) + program
    layout = "!4xH2x4s12x4s" if family == socket.AF_INET else "!4xH14x4s12x4s"
    by_inode = {}
    for message in _dump(request):
        port, local, peer = struct.unpack_from(layout, message)
        (inode,) = struct.unpack_from("I", message, 68)
        by_inode[inode] = (socket.inet_ntoa(local), port), socket.inet_ntoa(peer)
    return by_inode


def _dump(request: bytes) -> Iterator[bytes]:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as link:
        size = _HEADER.size + len(request)
        link.send(_HEADER.pack(size, _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST) + request)
        while True:
            data, offset = link.recv(1 << 16), 0
            while offset < len(data):
                size, kind, _ = _HEADER.unpack_from(data, offset)
                message = data[offset + _HEADER.size : offset + size]
                if kind != _SOCK_DIAG_BY_FAMILY:
                    if number := -struct.unpack_from("i", message)[0]:
                        raise sockets.error(number)
                    return
                yield message
                offset += size
