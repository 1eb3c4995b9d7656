"""The seams: replaceable interfaces to the clock, randomness, the network, the disk and Ray.

A component accesses these sources of nondeterminism only through the `Seams` that it is started
with. The same faults can therefore be injected in simulated, local and distributed runs.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from actors.seams.clock import Clock, SystemClock
from actors.seams.disk import Disk, SystemDisk
from actors.seams.hosts import Hosts, NoHosts
from actors.seams.network import Network, SystemNetwork
from actors.seams.randomness import Randomness, system_randomness


@dataclass(frozen=True)
class Seams:
    """The interfaces through which a component does all its I/O."""

    clock: Clock
    randomness: Randomness
    network: Network
    disk: Disk
    hosts: Hosts = field(default_factory=NoHosts)

    def on_host(self) -> Seams:
        """Return seams that connect as the host's own programs do, with its resolver and loopback.

        They differ only for a component in a network namespace, whose network has a `host`.
        """
        return replace(self, network=getattr(self.network, "host", self.network))


def system_seams() -> Seams:
    """Return the real clock, entropy source, sockets and files of this host."""
    return Seams(SystemClock(), system_randomness(), SystemNetwork(), SystemDisk())


__all__ = ["Clock", "Disk", "Hosts", "Network", "Randomness", "Seams", "system_seams"]
