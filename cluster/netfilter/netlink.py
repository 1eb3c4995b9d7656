"""Netlink messages and attributes (netlink(7)), for routing, netfilter and socket diagnostics."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Container, Iterator

ROUTE, SOCK_DIAG, NETFILTER = 0, 4, 12
"""Netlink protocols."""
ERROR, _DONE = 2, 3
NESTED = 0x8000
"""The flag of an attribute that contains attributes."""
_REQUEST, _ACK, _DUMP = 0x1, 0x4, 0x300
_HEADER, _NETFILTER_HEADER = struct.Struct("=IHHII"), struct.Struct("!BBH")
_ATTRIBUTE = struct.Struct("=HH")
_TYPE = 0x3FFF
"""Masks the nested and byte-order flags of an attribute type."""
_READ_SIZE_BYTES = 1 << 17
"""The largest message is a queued packet of 64 KiB with its attributes."""


class Socket(socket.socket):
    """A netlink socket in the calling thread's network namespace. Methods raise OSError."""

    def __init__(self, protocol: int) -> None:
        super().__init__(socket.AF_NETLINK, socket.SOCK_RAW, protocol)

    def request(self, kind: int, body: bytes, flags: int = 0) -> None:
        """Send a message without waiting for a response."""
        self.send(_HEADER.pack(_HEADER.size + len(body), kind, flags | _REQUEST, 1, 0) + body)

    def messages(self) -> Iterator[tuple[int, bytes]]:
        """Read once and yield the type and body of each message."""
        data = self.recv(_READ_SIZE_BYTES)
        while data:
            size, kind, *_ = _HEADER.unpack_from(data)
            yield kind, data[_HEADER.size : size]
            data = data[_aligned(size) :]

    def get(self, kind: int, body: bytes) -> bytes:
        """Request one object and return its body."""
        self.request(kind, body)
        found, response = next(self.messages())
        if found == ERROR:
            check(response)
        return response

    def change(self, kind: int, body: bytes, flags: int = 0, ignore: Container[int] = ()) -> None:
        """Request a change and wait for the acknowledgement. Errnos in `ignore` are not raised."""
        self.request(kind, body, flags | _ACK)
        for _, response in self.messages():
            check(response, ignore)

    def dump(self, kind: int, body: bytes, ignore: Container[int] = ()) -> Iterator[bytes]:
        """Request all objects of a type and yield their bodies."""
        self.request(kind, body, _DUMP)
        while True:
            for found, response in self.messages():
                if found in (_DONE, ERROR):
                    check(response, ignore)
                    return
                yield response


def check(body: bytes, ignore: Container[int] = ()) -> None:
    """Raise OSError if an ERROR or DONE message has an errno that is not in `ignore`."""
    (code,) = struct.unpack_from("=i", body)
    if code and -code not in ignore:
        raise OSError(-code, os.strerror(-code))


def attribute(kind: int, value: bytes) -> bytes:
    """Encode an attribute with its padding."""
    size = _ATTRIBUTE.size + len(value)
    return _ATTRIBUTE.pack(size, kind) + value + bytes(_aligned(size) - size)


def attributes(data: bytes) -> dict[int, bytes]:
    """Decode a sequence of attributes into values by type."""
    found = {}
    while data:
        size, kind = _ATTRIBUTE.unpack_from(data)
        found[kind & _TYPE] = data[_ATTRIBUTE.size : size]
        data = data[_aligned(size) :]
    return found


def netfilter_header(*, family: int = 0, resource: int = 0) -> bytes:
    """Encode the start of a netfilter message's body (linux/netfilter/nfnetlink.h)."""
    return _NETFILTER_HEADER.pack(family, 0, resource)


def netfilter_attributes(body: bytes) -> dict[int, bytes]:
    """Decode the attributes in the body of a netfilter message."""
    return attributes(body[_NETFILTER_HEADER.size :])


def _aligned(size: int) -> int:
    return (size + 3) & ~3
