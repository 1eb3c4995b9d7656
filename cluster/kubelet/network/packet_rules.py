"""When a packet of a pod with a broken link arrives, if at all. Pure."""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import dataclass, field

from actors.injection.impairment import Impairment
from cluster.netfilter.packet_queue import POSTROUTING, Packet

LONGEST_BACKLOG_S = 1.0
"""A narrow link drops what would wait longer, so that senders slow down."""
Lane = tuple[bytes, bool]
"""A pod's address, and whether it is the direction towards it."""


@dataclass(frozen=True, eq=False)
class PacketRule(Impairment):
    """For packets between `pods` and `peers`, which are packed addresses; no peers: anybody."""

    pods: frozenset[bytes]
    peers: frozenset[bytes] = frozenset()
    one_way: bool = False
    """Only those that the pods send."""
    reorder: float = 0.0
    """The share of packets that skip the delay, as with netem. The others keep their order."""
    _last_s: dict[Lane, float] = field(default_factory=dict, init=False)

    def lane(self, packet: Packet) -> Lane | None:
        """None if this rule is not for it."""
        inward = packet.hook == POSTROUTING
        pod, peer = packet.source, packet.destination
        if inward:
            pod, peer = peer, pod
        fits = pod in self.pods and (not self.peers or peer in self.peers)
        return (pod, inward) if fits and not (inward and self.one_way) else None

    def drops(self, lane: Lane, now_s: float, randomness: random.Random) -> bool:
        is_full = self.backlog_s(lane, now_s) > LONGEST_BACKLOG_S
        return self.cut or is_full or randomness.random() < self.loss

    def leaves_s(self, lane: Lane, size: int, now_s: float, randomness: random.Random) -> float:
        """When a packet of `size` bytes has passed."""
        sent_s = now_s + self.queue(size, lane, now_s)
        if randomness.random() < self.reorder:
            return sent_s
        self._last_s[lane] = max(sent_s + self.latency_s(randomness), self._last_s.get(lane, 0.0))
        return self._last_s[lane]


def arrival_s(
    rules: Iterable[PacketRule], packet: Packet, now_s: float, randomness: random.Random
) -> float | None:
    """None: it is dropped. The delays of several rules add up."""
    fitting = [(rule, lane) for rule in rules if (lane := rule.lane(packet))]
    if any(rule.drops(lane, now_s, randomness) for rule, lane in fitting):
        return None
    for rule, lane in fitting:
        now_s = rule.leaves_s(lane, packet.size_bytes, now_s, randomness)
    return now_s
