"""The host ports that pods occupy on their node."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from cluster.machinery.meta import Object

ANY = "0.0.0.0"


@dataclass(frozen=True, slots=True)
class Port:
    """A host port. The address 0.0.0.0 means all addresses."""

    address: str
    protocol: str
    number: int

    def excludes(self, other: Port) -> bool:
        """Return whether the two ports conflict on one node."""
        if (self.protocol, self.number) != (other.protocol, other.number):
            return False
        return self.address == other.address or ANY in (self.address, other.address)


def of_pod(spec: Object) -> Iterable[Port]:
    """Return the host ports of the pod's containers and sidecars."""
    sidecars = [c for c in spec.get("initContainers") or () if c.get("restartPolicy") == "Always"]
    for container in (*(spec.get("containers") or ()), *sidecars):
        for port in container.get("ports") or ():
            if port.get("hostPort"):
                address = port.get("hostIP") or ANY
                yield Port(address, port.get("protocol") or "TCP", int(port["hostPort"]))
