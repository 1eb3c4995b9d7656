"""Relays the VXLAN packets of a node's network namespace through a UDP socket on the host.

Only root can give the kernel's VXLAN link a socket on the host. The link therefore sends every
packet to this relay, which finds the other node's host by the frame's destination MAC address.

The relay accepts only the senders in the annotation `raykube.dev/tunnel-endpoint`. slirp4netns
would need `/dev/net/tun`, and would accept any sender.

Most of a packet's cost is its path through the kernel. Packets that are waiting together therefore
take that path as one batch, with UDP segmentation offload. On the wire they remain single packets.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
import sys
from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter

from cluster.engine.sandboxes.pod_networks import gateway
from cluster.kubelet.host.node_object import TUNNEL_ENDPOINT
from cluster.kubelet.network import overlay
from cluster.machinery.meta import Object

Endpoint = tuple[str, int]
_destination = itemgetter(slice(8, 14))
"""Returns the destination MAC address of a VXLAN packet."""
_PACKET_BYTES_MAX = 1 << 16
_BUFFER_BYTES = 4 << 20
_BURST_MAX = 64
"""The limit for one turn of the event loop. It is also the kernel's limit of packets in a batch."""
_BATCH_BYTES_MAX = 65_507
_SIZE_CLASS_BYTES = 256
_UDP_SEGMENT, _UDP_GRO = 103, 104
_ANCILLARY_BYTES = socket.CMSG_SPACE(4)


def parse_endpoint(text: str) -> Endpoint:
    """Parse `ADDRESS:PORT`. Raises ValueError or OSError."""
    host, _, port = text.rpartition(":")
    socket.inet_pton(socket.AF_INET, host)
    if not 0 < int(port) < 1 << 16:
        raise ValueError(f"invalid port {port}")
    return host, int(port)


def peers_of(nodes: Iterable[Object]) -> dict[bytes, Endpoint]:
    """Map the overlay MAC address of each node to its relay. Other nodes are left out."""
    peers = {}
    for node in nodes:
        try:
            endpoint = parse_endpoint(node["metadata"]["annotations"][TUNNEL_ENDPOINT])
            peers[overlay.hardware_address(gateway(node["spec"]["podCIDR"]))] = endpoint
        except (KeyError, ValueError, OSError):
            continue
    return peers


def batches(packets: Iterable[bytes]) -> Iterator[tuple[bytes, int]]:
    """Join consecutive packets of similar size. Yield each batch with the size of its packets.

    The kernel splits a batch into equal parts, so shorter packets are padded, as Ethernet allows.
    """
    for _, group in groupby(packets, lambda packet: len(packet) // _SIZE_CLASS_BYTES):
        similar = list(group)
        size = max(map(len, similar))
        count = _BATCH_BYTES_MAX // size
        for start in range(0, len(similar), count):
            padded = [packet.ljust(size, b"\0") for packet in similar[start : start + count]]
            yield b"".join(padded), size


def _enable_offload(sock: socket.socket) -> bool:
    """Let a socket receive batches, and return whether the kernel supports them (Linux 5.0)."""
    try:
        sock.setsockopt(socket.SOL_UDP, _UDP_GRO, 1)
    except OSError:
        return False
    return True


class Tunnel:
    """Like a router, the relay drops a packet that it cannot send at once."""

    def __init__(self, endpoint: Endpoint, inner: socket.socket) -> None:
        """Listen at `endpoint`. `inner` is a new UDP socket in the namespace. Raises OSError."""
        self.endpoint, self._inner = endpoint, inner
        self._outer = socket.socket(type=socket.SOCK_DGRAM)
        self.set_peers({})
        try:
            self._outer.bind(endpoint)
            inner.bind(overlay.RELAY)
        except OSError as error:
            self.close()
            text = f"failed to listen for pod traffic on UDP port {endpoint[1]}: {error.strerror}"
            raise OSError(error.errno, text) from None
        self._has_offload = _enable_offload(self._outer)
        # Polling costs less than a read that raises an exception.
        self._incoming, self._outgoing = select.poll(), select.poll()
        self._incoming.register(self._outer, select.POLLIN)
        self._outgoing.register(inner, select.POLLIN)
        for side, relay in ((inner, self._send), (self._outer, self._deliver)):
            side.setblocking(False)
            side.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
            asyncio.get_running_loop().add_reader(side.fileno(), relay)

    def set_peers(self, peers: dict[bytes, Endpoint]) -> None:
        self._peers, self._senders = peers, set(peers.values())

    def _send(self) -> None:
        try:
            packet = self._inner.recv(_PACKET_BYTES_MAX)
            if self._outgoing.poll(0):
                self._send_burst([packet])
            elif peer := self._peers.get(_destination(packet)):
                self._outer.sendto(packet, peer)
        except OSError:
            return

    def _send_burst(self, packets: list[bytes]) -> None:
        """Send these packets together with the packets that are waiting."""
        with contextlib.suppress(BlockingIOError):
            while len(packets) < _BURST_MAX:
                packets.append(self._inner.recv(_PACKET_BYTES_MAX))
        packets.sort(key=_destination)  # The sort is stable, so no flow is reordered.
        for destination, group in groupby(packets, _destination):
            if peer := self._peers.get(destination):
                for batch, size in batches(group):
                    self._send_batch(self._outer, batch, size, peer)

    def _deliver(self) -> None:
        """Accept packets only from other relays, so that no pod or other user can inject any."""
        try:
            for _ in range(_BURST_MAX):
                data, options, _, sender = self._outer.recvmsg(_PACKET_BYTES_MAX, _ANCILLARY_BYTES)
                if sender not in self._senders:
                    continue
                if options:
                    size = int.from_bytes(options[0][2], sys.byteorder)
                    self._send_batch(self._inner, data, size, overlay.RELAYED_LINK)
                else:
                    self._inner.sendto(data, overlay.RELAYED_LINK)
                if not self._incoming.poll(0):
                    return
        except OSError:
            return

    def _send_batch(self, side: socket.socket, batch: bytes, size: int, to: Endpoint) -> None:
        if self._has_offload and len(batch) > size:
            option = (socket.SOL_UDP, _UDP_SEGMENT, size.to_bytes(2, sys.byteorder))
            # This fails on a route with a smaller MTU, or without checksum offload.
            with contextlib.suppress(OSError):
                side.sendmsg([batch], [option], 0, to)
                return
        with contextlib.suppress(OSError):
            for start in range(0, len(batch), size):
                side.sendto(batch[start : start + size], to)

    def close(self) -> None:
        for side in (self._inner, self._outer):
            asyncio.get_running_loop().remove_reader(side.fileno())
            side.close()
