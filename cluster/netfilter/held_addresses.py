"""Adds Service addresses to a network interface, so that the node can bind to them.

Only addresses that the host does not already have are added. The interface is named after the
node's pod CIDR, so that node cleanup can find it.
"""

from __future__ import annotations

import errno
import logging
import os
import socket
from collections.abc import Set

from cluster.netfilter import interfaces
from cluster.netfilter.rtnetlink import Netlink

log = logging.getLogger(__name__)

_PREFIX = "rkip"
_OWN = "/proc/thread-self/ns/net"
_MTU = 1500


def is_holder(link: str) -> bool:
    return link.startswith(_PREFIX)


def link_name(pods: str) -> str:
    return _PREFIX + socket.inet_aton(pods.partition("/")[0]).hex()


def release(pods: str) -> None:
    """Release all addresses of a node that is stopping."""
    with Netlink() as own:
        own.remove_link(link_name(pods))


class HeldAddresses:
    """The Service addresses that one node has added to its interface.

    The node is identified by its pod CIDR, and the interface is created on first use.
    """

    def __init__(self, pods: str) -> None:
        self._name = link_name(pods)
        self._held: set[str] | None = None
        self._known: Set[str] = frozenset()

    def keep(self, wanted: Set[str]) -> None:
        """Add the `wanted` addresses that the host lacks, and remove those no longer wanted.

        An address that the kernel rejects is skipped, and retried on the next call. Raises OSError.
        """
        if self._held is None:  # A previous run of the node may have left addresses.
            there = [*interfaces.addresses(), *interfaces.addresses_ipv6()]
            self._held = {address for name, address in there if name == self._name}
        gone = self._held - wanted
        new = _missing(wanted - self._known - self._held)
        rejected = self._change(gone, new) if gone or new else set()
        self._held, self._known = self._held - gone | new - rejected, wanted - rejected

    def _change(self, gone: Set[str], new: Set[str]) -> set[str]:
        """Remove and add addresses, and return the new addresses that the kernel rejected."""
        rejected = set()
        with Netlink() as own:
            index = _made(own, self._name)
            for address in gone:
                own.remove_address(address, index)
            for address in new:
                try:
                    own.add_address(address, index)
                except OSError as error:
                    log.warning("failed to add address %s to %s: %s", address, self._name, error)
                    rejected.add(address)
        return rejected


def _missing(addresses: Set[str]) -> set[str]:
    """Return the addresses that this node must add before it can bind to them.

    For IPv6, a local route is not enough. An IPv6 address that another node has added also counts
    as missing, because it disappears with that node.
    """
    ipv6 = {each for each in addresses if ":" in each}
    if ipv6:
        ipv6 -= {each for name, each in interfaces.addresses_ipv6() if not is_holder(name)}
    return ipv6 | {each for each in addresses if ":" not in each and not _is_here(each)}


def _is_here(address: str) -> bool:
    """Whether this host has the address, or a local route for it."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
        try:
            trial.bind((address, 0))
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return False
            raise
    return True


def _made(own: Netlink, name: str) -> int:
    """Create the interface if needed and return its index. It need not be brought up."""
    try:
        return own.index(name)
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise
    try:
        own.add_dummy(name)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        _add_cable(own, name)
    return own.index(name)


def _add_cable(own: Netlink, name: str) -> None:
    """Add a veth pair as a substitute for a dummy interface, which some kernels lack."""
    here = os.open(_OWN, os.O_RDONLY | os.O_CLOEXEC)
    try:
        own.add_pair(name, f"{name}-", here, _MTU)
    finally:
        os.close(here)
