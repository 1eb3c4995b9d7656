"""Maps the addresses that pods use to the real addresses of their sockets, without I/O.

A node reserves a few consecutive ports of its host, one for each `Scope`. The pod's number and port
are encoded in the IP address: port 80 of the pod 127.16.1.5 is at 127.5.0.80. The mapping therefore
needs no table, and a closed port of a pod never leads to another program's listener.
"""

from __future__ import annotations

from enum import Enum, IntEnum, auto
from functools import lru_cache
from typing import NamedTuple

Address = tuple[str, int]

LOCALHOST, ANY = "127.0.0.1", "0.0.0.0"
DNS_PORT, FIRST_UNPRIVILEGED_PORT = 53, 1024
_NODE_NUMBER = 1


class Scope(IntEnum):
    """The purpose of a reserved port, as an offset from the node's first port."""

    POD = 0
    """Sockets that are bound to the pod's address or to all addresses."""
    LOOPBACK = 1
    IPV6 = 2
    """Sockets for IPv6 only. A pod's only IPv6 address is ::1."""
    ALIAS = 3
    """Listeners that forward to an address outside the node."""


class Kind(Enum):
    POD = auto()
    SERVICE = auto()
    NODE = auto()
    """The first address of a pod CIDR."""
    LOOPBACK = auto()
    REAL = auto()


@lru_cache(maxsize=1024)  # Each connect classifies its destination several times.
def kind_of(host: str, network: int) -> Kind:
    """Classify a host in the cluster whose addresses are 127.`network`.0.0/15."""
    if host in (ANY, "::", "::1"):
        return Kind.LOOPBACK
    octets = host.split(".")
    if octets[0] != "127" or len(octets) != 4 or not all(map(str.isdecimal, octets)):
        return Kind.REAL
    _, second, third, fourth = map(int, octets)
    if second != network:
        return Kind.SERVICE if second == network + 1 else Kind.LOOPBACK
    if third == 0:  # The control plane of a single-host cluster.
        return Kind.REAL
    return Kind.NODE if fourth == _NODE_NUMBER else Kind.POD


def is_privileged_node_port(address: Address, network: int) -> bool:
    """Check for a node's port that needs root. Published ports reach it through the relay."""
    return kind_of(address[0], network) is Kind.NODE and address[1] < FIRST_UNPRIVILEGED_PORT


def subnet_of(host: str) -> str:
    """Return the first three octets of a pod's address or CIDR, which identify the node."""
    return host.rpartition(".")[0]


class NodeMap(NamedTuple):
    """The address mapping of one node."""

    subnet: str
    node_ip: str
    dns: str
    first_port: int
    translates: bool = True
    """False if pods bind real addresses, and the node only relays between hosts."""
    relay_port: int = 0

    @property
    def gateway(self) -> str:
        """The source address that pods see for clients that are not pods."""
        return f"{self.subnet}.{_NODE_NUMBER}"

    @property
    def relay(self) -> Address:
        return self.node_ip, self.relay_port

    @property
    def network(self) -> int:
        return int(self.subnet.split(".")[1])

    def kind_of(self, host: str) -> Kind:
        """Classify a host. The result is NODE only for addresses that may be on another host."""
        kind = kind_of(host, self.network)
        is_local = self.gateway in (host, self.node_ip)
        return Kind.REAL if kind is Kind.NODE and is_local else kind

    def serves(self, address: Address) -> bool:
        """Check whether an address belongs to a pod of this node or to its DNS server."""
        subnet, _, number = address[0].rpartition(".")
        is_pod = subnet == self.subnet and number.isdecimal() and _NODE_NUMBER < int(number) < 255
        return is_pod or address == (self.dns, DNS_PORT)

    def is_proxied(self, address: Address) -> bool:
        """Check whether this node's Service proxy chooses the backend for an address."""
        if address[0] == self.gateway:
            return is_privileged_node_port(address, self.network)
        return self.kind_of(address[0]) is Kind.SERVICE and not self.serves(address)

    def to_real(self, address: Address, scope: Scope = Scope.POD) -> Address:
        """Return the real address for an address that this node serves."""
        if not self.translates:
            return address
        host, port = address
        number = _NODE_NUMBER if host == self.dns else host.rpartition(".")[2]
        return f"127.{number}.{port >> 8}.{port & 0xFF}", self.first_port + scope

    def from_real(self, real: Address) -> Address:
        """Reverse `to_real`. Other addresses are returned unchanged."""
        scope = real[1] - self.first_port
        if not Scope.POD <= scope <= Scope.IPV6 or not real[0].startswith("127."):
            return real
        _, number, high, low = map(int, real[0].split("."))
        host = self.dns if number == _NODE_NUMBER else f"{self.subnet}.{number}"
        return (host, LOCALHOST, "::1")[scope], high << 8 | low

    def inbox(self, real: Address) -> Address:
        """Return the UDP address at which a listener learns of its clients: see `accepted`."""
        _, number, _, low = real[0].split(".")
        return f"127.255.{number}.{low}", self.first_port + Scope.ALIAS  # No alias is that high.

    def alias(self, number: int) -> Address:
        """Return the address of the alias with this serial number."""
        host = f"127.{1 + (number >> 16) % 254}.{number >> 8 & 0xFF}.{number & 0xFF}"
        return host, self.first_port + Scope.ALIAS
