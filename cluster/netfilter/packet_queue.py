"""Packets that wait in the kernel for a verdict: NFQUEUE (linux/netfilter/nfnetlink_queue.h)."""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from cluster.netfilter import nfnetlink
from cluster.netfilter.netlink import attribute

POSTROUTING = 4
"""The hook."""
MOST_PACKETS = 10_000
"""The kernel drops what comes while so many wait."""
_PACKET, _VERDICT, _CONFIGURE = 0x300, 0x301, 0x302
_COMMAND, _PARAMETERS, _LONGEST = 1, 2, 3
_PACKET_HEADER, _VERDICT_HEADER, _PAYLOAD = 1, 2, 10
_BIND, _COPY_PACKET, _IP_HEADER_BYTES = 1, 2, 40
_SOL_NETLINK, _NO_ENOBUFS, _SO_RCVBUFFORCE = 270, 5, 33
_BUFFER_BYTES = 8 << 20


class Packet(NamedTuple):
    """Addresses are packed."""

    id: int
    hook: int
    source: bytes
    destination: bytes
    size_bytes: int


def target(number: int) -> str:
    """For a rule of iptables. Packets pass while nobody has the queue open."""
    return f"-j NFQUEUE --queue-num {number} --queue-bypass"


class PacketQueue:
    """Of this thread's network. Raises OSError, also if another has this number."""

    def __init__(self, number: int) -> None:
        self._number, self._socket = number, nfnetlink.Socket()
        try:
            self._bind()
        except OSError:
            self._socket.close()
            raise

    def _bind(self) -> None:
        self._socket.setsockopt(_SOL_NETLINK, _NO_ENOBUFS, 1)
        for option in (socket.SO_RCVBUF, _SO_RCVBUFFORCE):
            with contextlib.suppress(PermissionError):  # the second is for the machine's root
                self._socket.setsockopt(socket.SOL_SOCKET, option, _BUFFER_BYTES)
        body = attribute(_COMMAND, struct.pack("!BxH", _BIND, 0))
        body += attribute(_PARAMETERS, struct.pack("!IB", _IP_HEADER_BYTES, _COPY_PACKET))
        body += attribute(_LONGEST, struct.pack("!I", MOST_PACKETS))
        self._socket.ask(_CONFIGURE, 0, body, number=self._number)
        self._socket.setblocking(False)
        for packet in self.packets(1):  # a refusal is there at once
            self.decide(packet.id, passes=True)

    def fileno(self) -> int:
        return self._socket.fileno()

    def packets(self, most: int) -> Iterator[Packet]:
        """Those that have come."""
        with contextlib.suppress(BlockingIOError):
            for _ in range(most):
                yield from self._read()

    def _read(self) -> Iterator[Packet]:
        for kind, body in self._socket.messages():
            if kind == _PACKET:
                yield _packet(nfnetlink.content(body))
            elif kind == nfnetlink.ERROR:
                nfnetlink.check(body, errno.ENOENT)  # the packet went with its link

    def decide(self, packet_id: int, *, passes: bool) -> None:
        body = attribute(_VERDICT_HEADER, struct.pack("!II", passes, packet_id))
        self._socket.ask(_VERDICT, 0, body, number=self._number)

    def close(self) -> None:
        """Packets without a verdict are dropped."""
        self._socket.close()


def _packet(parts: dict[int, bytes]) -> Packet:
    packet_id, hook = struct.unpack_from("!I2xB", parts[_PACKET_HEADER])
    header = parts[_PAYLOAD]
    if header[0] >> 4 == 4:
        size_bytes, source, destination = struct.unpack_from("!2xH8x4s4s", header)
        return Packet(packet_id, hook, source, destination, size_bytes)
    size_bytes, source, destination = struct.unpack_from("!4xH2x16s16s", header)
    return Packet(packet_id, hook, source, destination, _IP_HEADER_BYTES + size_bytes)
