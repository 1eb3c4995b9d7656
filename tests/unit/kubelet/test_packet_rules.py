"""The decisions of the fault `pod-links` about single packets."""

from __future__ import annotations

from collections import defaultdict
from itertools import pairwise
from typing import Any

import pytest

from actors.seams.randomness import seeded_randomness
from cluster.kubelet.network import packet_rules
from cluster.kubelet.network.packet_rules import LONGEST_BACKLOG_S, PacketRule, PodLinksSettings
from cluster.netfilter import ip_packets
from cluster.netfilter.packet_queue import INPUT, Packet

SEED, LINK = 1, 7


def departures(count: int, **settings: Any) -> list[float | None]:
    """Return when each of `count` simultaneous packets leaves, or None if it is dropped."""
    print("seed", SEED)
    rule = PacketRule(PodLinksSettings(pods=[], **settings), {b"pod": LINK}, defaultdict(int))
    packet = Packet(1, INPUT, LINK, ip_packets.Header(b"pod", b"peer", 500))
    randomness = seeded_randomness(SEED)
    verdicts = [packet_rules.decide([rule], packet, 0.0, randomness) for _ in range(count)]
    return [verdict and verdict.at_s for verdict in verdicts]


def test_limited_bandwidth_drops_packets_that_would_wait_too_long() -> None:
    times = departures(4, bytes_per_s=1000 / LONGEST_BACKLOG_S)
    assert times == [*(share * LONGEST_BACKLOG_S for share in (0.5, 1.0, 1.5)), None]


def test_a_reorder_gap_lets_every_third_packet_skip_the_delay() -> None:
    assert departures(6, delay_s=1.0, reorder=1.0, reorder_gap=3) == [1, 1, 0, 1, 1, 0]


@pytest.mark.parametrize(("correlation", "after_a_loss"), [(0.0, 0.1), (0.8, 0.82)])
def test_correlated_losses_come_in_bursts_and_keep_their_share(
    correlation: float, after_a_loss: float
) -> None:
    lost = [at is None for at in departures(20_000, loss=0.1, correlation={"loss": correlation})]
    assert sum(lost) / len(lost) == pytest.approx(0.1, abs=0.02)
    repeated = sum(first and second for first, second in pairwise(lost))
    assert repeated / sum(lost) == pytest.approx(after_a_loss, abs=0.05)


@pytest.mark.parametrize(("fragment", "ports"), [(b"\0\1", (1, 53)), (b"\0\x10", ())])
def test_only_the_first_ipv6_fragment_has_ports(fragment: bytes, ports: tuple[int, ...]) -> None:
    fixed = b"\x60\0\0\0\0\x10\x2c\x40" + bytes(32)
    header = ip_packets.parse(fixed + b"\x11\0" + fragment + bytes(4) + b"\0\1\0\x35" + bytes(4))
    assert (header.protocol, header.ports) == (17, ports)
