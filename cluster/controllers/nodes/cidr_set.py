"""Divides a network into subnets of equal size, and allocates them. This module does no I/O."""

from __future__ import annotations

import ipaddress
from collections import Counter

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
MAX_BITS = 16
"""As in Kubernetes, a network is divided into at most 2^16 subnets."""


class CidrSet:
    """Allocates subnets round-robin, so that a released subnet is reused as late as possible."""

    def __init__(self, network: Network, mask: int) -> None:
        """Create an allocator of /`mask` subnets.

        Raises ValueError if the mask does not fit the network.
        """
        bits = mask - network.prefixlen
        if not 0 <= bits <= MAX_BITS or mask > network.max_prefixlen:
            raise ValueError(
                f"CIDR {network} cannot be divided into /{mask}: the mask must be longer by 0 to "
                f"{MAX_BITS} bits"
            )
        self.network, self.mask = network, mask
        self._count, self._size = 1 << bits, 1 << (network.max_prefixlen - mask)
        self._taken: Counter[int] = Counter()
        self._next = 0

    @property
    def free(self) -> int:
        return self._count - len(self._taken)

    def allocate(self) -> Network | None:
        """Allocate the next free subnet, or return None if all are in use."""
        if not self.free:
            return None
        while self._next in self._taken:
            self._next = (self._next + 1) % self._count
        index, self._next = self._next, (self._next + 1) % self._count
        self._taken[index] += 1
        start = int(self.network.network_address) + index * self._size
        return ipaddress.ip_network((start, self.mask))

    def occupy(self, other: Network) -> None:
        """Mark every subnet that overlaps the network `other` as used.

        `other` may have any size.
        """
        for index in self._parts(other):
            self._taken[index] += 1

    def release(self, other: Network) -> None:
        """Release a subnet. A subnet that was occupied twice must be released twice."""
        for index in self._parts(other):
            self._taken[index] -= 1
            if self._taken[index] <= 0:
                del self._taken[index]

    def _parts(self, other: Network) -> range:
        if other.version != self.network.version or not other.overlaps(self.network):
            return range(0)
        base = int(self.network.network_address)
        first = max(0, (int(other.network_address) - base) // self._size)
        last = min(self._count - 1, (int(other.broadcast_address) - base) // self._size)
        return range(first, last + 1)
