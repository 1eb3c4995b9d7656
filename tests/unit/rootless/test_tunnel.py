"""The relay of a node's overlay, between UDP sockets on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Iterator

import pytest
from patience import seconds

from cluster.kubelet.network import overlay
from cluster.rootless import tunnel
from cluster.rootless.tunnel import Tunnel

ANY_PORT = ("127.0.0.1", 0)
SO_NO_CHECK = 11
SIZES = [116, 90, 200, *[1472] * 8, 1300, 60, 9000, 9000, 116]


def packets_for(mac: bytes, sizes: list[int]) -> list[bytes]:
    return [(bytes(8) + mac).ljust(size, bytes([n])) for n, size in enumerate(sizes, start=1)]


@contextlib.contextmanager
def udp_socket() -> Iterator[socket.socket]:
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind(ANY_PORT)
        sock.setblocking(False)
        yield sock


async def receive(sock: socket.socket, count: int) -> list[bytes]:
    """Return the next packets without their padding."""
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(seconds(10)):
        return [(await loop.sock_recv(sock, 1 << 16)).rstrip(b"\0") for _ in range(count)]


def test_a_batch_fits_a_datagram_and_has_packets_of_similar_size() -> None:
    batches = tunnel.batches(packets_for(b"node-b", [90, 116, *[1472] * 50, 65_507]))
    counts = [(len(batch) / size, size) for batch, size in batches]
    assert counts == [(2, 116), (44, 1472), (6, 1472), (1, 65_507)]


@pytest.mark.parametrize("offload", ["supported", "refused by the route", "unknown to the kernel"])
def test_packets_reach_their_peers_in_order(offload: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The plain socket receives packets in the same way as the relay of an earlier release."""
    monkeypatch.setattr(overlay, "RELAY", ANY_PORT)
    if offload == "unknown to the kernel":
        monkeypatch.setattr(tunnel, "_UDP_GRO", 9999)

    async def relay(link: socket.socket, plain: socket.socket) -> None:
        own, other = (Tunnel(ANY_PORT, socket.socket(type=socket.SOCK_DGRAM)) for _ in range(2))
        with contextlib.closing(own), contextlib.closing(other):
            own.set_peers({b"node-b": other._outer.getsockname(), b"node-c": plain.getsockname()})
            other.set_peers({b"node-a": own._outer.getsockname()})
            if offload == "refused by the route":
                own._outer.setsockopt(socket.SOL_SOCKET, SO_NO_CHECK, 1)
            plain.sendto(b"not from a peer", other._outer.getsockname())
            flows = [packets_for(mac, SIZES) for mac in (b"node-b", b"node-c", b"absent")]
            for interleaved in zip(*flows, strict=True):
                for packet in interleaved:
                    link.sendto(packet, own._inner.getsockname())
            assert await receive(link, len(SIZES)) == flows[0]
            assert await receive(plain, len(SIZES)) == flows[1]
            link.sendto(flows[0][0], own._inner.getsockname())
            assert await receive(link, 1) == flows[0][:1]

    with udp_socket() as link, udp_socket() as plain:
        monkeypatch.setattr(overlay, "RELAYED_LINK", link.getsockname())
        asyncio.run(relay(link, plain))
