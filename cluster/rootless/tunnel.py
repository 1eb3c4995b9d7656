"""Relays the VXLAN packets of a node's network namespace through a UDP socket on the host.

Only root can give the kernel's VXLAN link a socket on the host. The link therefore sends every
packet to this relay, which finds the other node's host by the frame's destination MAC address.

The relay accepts only the senders in the annotation `raykube.dev/tunnel-endpoint`. slirp4netns
would need `/dev/net/tun`, and would accept any sender.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterable

from cluster.kubelet.host.node_object import TUNNEL_ENDPOINT
from cluster.kubelet.network import overlay
from cluster.kubelet.network.pod_networks import gateway
from cluster.machinery.meta import Object

Endpoint = tuple[str, int]
_DESTINATION_MAC = slice(8, 14)
_PACKET_BYTES_MAX = 1 << 16
_BUFFER_BYTES = 4 << 20
_BATCH = range(64)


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
        for side, relay in ((inner, self._send), (self._outer, self._deliver)):
            side.setblocking(False)
            side.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
            asyncio.get_running_loop().add_reader(side.fileno(), relay)

    def set_peers(self, peers: dict[bytes, Endpoint]) -> None:
        self._peers, self._senders = peers, set(peers.values())

    def _send(self) -> None:
        try:
            for _ in _BATCH:
                packet = self._inner.recv(_PACKET_BYTES_MAX)
                if peer := self._peers.get(packet[_DESTINATION_MAC]):
                    self._outer.sendto(packet, peer)
        except OSError:
            return

    def _deliver(self) -> None:
        """Accept packets only from other relays, so that no pod or other user can inject any."""
        try:
            for _ in _BATCH:
                packet, sender = self._outer.recvfrom(_PACKET_BYTES_MAX)
                if sender in self._senders:
                    self._inner.sendto(packet, overlay.RELAYED_LINK)
        except OSError:
            return

    def close(self) -> None:
        for side in (self._inner, self._outer):
            asyncio.get_running_loop().remove_reader(side.fileno())
            side.close()
