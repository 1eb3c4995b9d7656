"""Exchanges messages with netfilter over netlink (linux/netfilter/nfnetlink.h)."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator

ERROR, DONE = 2, 3
ACK, DUMP = 0x4, 0x300
_NETFILTER, _REQUEST = 12, 0x1
_HEADER, _FAMILY = struct.Struct("=IHHII"), struct.Struct("!BBH")
_TYPE = 0x3FFF
"""Masks the nested and byte-order flags of an attribute type."""
_READ_SIZE_BYTES = 1 << 18


class Socket(socket.socket):
    """An nfnetlink socket in the calling thread's network namespace. Methods raise OSError."""

    def __init__(self, protocol: int = _NETFILTER) -> None:
        super().__init__(socket.AF_NETLINK, socket.SOCK_RAW, protocol)

    def ask(self, kind: int, flags: int, body: bytes, *, family: int = 0, number: int = 0) -> None:
        self.request(kind, flags, _FAMILY.pack(family, 0, number) + body)

    def request(self, kind: int, flags: int, body: bytes) -> None:
        """Send a netlink message without netfilter's header."""
        self.send(_HEADER.pack(_HEADER.size + len(body), kind, flags | _REQUEST, 1, 0) + body)

    def messages(self) -> Iterator[tuple[int, bytes]]:
        """Read once and yield the type and body of each message."""
        data = self.recv(_READ_SIZE_BYTES)
        while data:
            size, kind, *_ = _HEADER.unpack_from(data)
            yield kind, data[_HEADER.size : size]
            data = data[(size + 3) & ~3 :]


def check(body: bytes, harmless: int = 0) -> None:
    """Check an ERROR message, which is also the ACK. Raises OSError unless 0 or `harmless`."""
    (code,) = struct.unpack_from("=i", body)
    if code and -code != harmless:
        raise OSError(-code, os.strerror(-code))


def content(body: bytes) -> dict[int, bytes]:
    """Return the attributes of a message."""
    return attributes(body[_FAMILY.size :])


def attributes(data: bytes) -> dict[int, bytes]:
    found = {}
    while data:
        size, kind = struct.unpack_from("=HH", data)
        found[kind & _TYPE] = data[4:size]
        data = data[(size + 3) & ~3 :]
    return found
