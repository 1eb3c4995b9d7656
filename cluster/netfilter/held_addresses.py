"""Addresses of Services that no machine has: a link of a node holds them, so that it answers there.

The link is named after the range of the node's pods, so that whoever ends the node finds it.
"""

from __future__ import annotations

import errno
import logging
import os
import socket
from collections.abc import Set

from cluster.netfilter import interfaces
from cluster.netfilter.netlink import Netlink

log = logging.getLogger(__name__)

_PREFIX = "rkip"
_OWN = "/proc/thread-self/ns/net"
_MTU = 1500


def is_holder(link: str) -> bool:
    return link.startswith(_PREFIX)


def link_name(pods: str) -> str:
    return _PREFIX + socket.inet_aton(pods.partition("/")[0]).hex()


def release(pods: str) -> None:
    """All of a node that ends."""
    with Netlink() as own:
        own.remove_link(link_name(pods))


class HeldAddresses:
    """Of the node whose pods have this range. Its link is made when there is one to hold."""

    def __init__(self, pods: str) -> None:
        self._name = link_name(pods)
        self._held: set[str] | None = None
        self._known: Set[str] = frozenset()

    def keep(self, wanted: Set[str]) -> None:
        """Hold the given addresses that the host lacks, and no others. Raises OSError.

        An address that the kernel rejects is skipped, and tried again by the next call.
        """
        if self._held is None:  # the node may have been here before
            there = [*interfaces.addresses(), *interfaces.addresses_ipv6()]
            self._held = {address for name, address in there if name == self._name}
        gone = self._held - wanted
        new = _missing(wanted - self._known - self._held)
        rejected = self._change(gone, new) if gone or new else set()
        self._held, self._known = self._held - gone | new - rejected, wanted - rejected

    def _change(self, gone: Set[str], new: Set[str]) -> set[str]:
        """Return the new addresses that the kernel rejects."""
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
    """Those at which nobody can listen. With IPv6 a route that makes the machine answer is not
    enough, and what another node holds goes with that."""
    ipv6 = {each for each in addresses if ":" in each}
    if ipv6:
        ipv6 -= {each for name, each in interfaces.addresses_ipv6() if not is_holder(name)}
    return ipv6 | {each for each in addresses if ":" not in each and not _is_here(each)}


def _is_here(address: str) -> bool:
    """Whether this machine has it, or a route that makes it answer."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
        try:
            trial.bind((address, 0))
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return False
            raise
    return True


def _made(own: Netlink, name: str) -> int:
    """The link's index. It is never up: addresses need that not."""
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
    """Not every kernel has dummies, but all that run pods have these."""
    here = os.open(_OWN, os.O_RDONLY | os.O_CLOEXEC)
    try:
        own.add_pair(name, f"{name}-", here, _MTU)
    finally:
        os.close(here)
