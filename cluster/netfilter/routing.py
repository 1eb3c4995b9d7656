"""Reads the routes of all tables, manages policy routing rules, and detects changes to both."""

from __future__ import annotations

import errno
import socket
import struct
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network

from cluster.netfilter import netlink
from cluster.netfilter.netlink import attribute, attributes

Network = IPv4Network | IPv6Network
MAIN, LOCAL = 254, 255
"""Table numbers."""
_GET_ROUTE = 26
_NEW_RULE = 32
_DELETE_RULE = 33
_GET_RULE = 34
_CREATE_EXCLUSIVELY = 0x600
_HEADER = struct.Struct("=BBxxBxxBI")
"""The family, prefix length, table, type and flags of both `rtmsg` and `fib_rule_hdr`."""
_NUMBER = struct.Struct("=I")
_DESTINATION = 1
_LINK = 4
_PRIORITY = 6
_TABLE = 15
_RULE_PROTOCOL = 21
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
_KINDS = {1: "unicast", 2: "local", 6: "blackhole", 7: "unreachable", 8: "prohibit"}
_CACHED = 0x200
_INVERTED = 0x2
_LOOKUP = 1
_OWN_PROTOCOL = bytes([114])
"""Marks raykube's rules. No routing daemon has this number in linux/rtnetlink.h."""
_GROUPS = (1, 5, 7, 8, 9, 11, 19, 24, 25)
"""RTNLGRP_LINK, and the groups for the addresses, routes, rules and sysctls of both families."""


@dataclass(frozen=True)
class TableRoute:
    to: Network
    link: str = ""
    table: int = MAIN
    kind: str = "unicast"
    metric: int = 0


@dataclass(frozen=True)
class Rule:
    """A rule that selects a table. Of its conditions, only the destination is known."""

    priority: int
    to: Network
    table: int = MAIN
    is_own: bool = False


def routes() -> list[TableRoute]:
    """Return the routes of both IP families, including a local route for each own address."""
    links = dict(socket.if_nameindex())
    result = []
    for body in _dump(_GET_ROUTE):
        family, length, table, kind, flags = _HEADER.unpack_from(body)
        if kind not in _KINDS or flags & _CACHED:
            continue
        fields = attributes(body[_HEADER.size :])
        to = _network(family, fields.get(_DESTINATION), length)
        link = links.get(_number(fields, _LINK), "")
        table = _number(fields, _TABLE) or table
        result.append(TableRoute(to, link, table, _KINDS[kind], _number(fields, _PRIORITY)))
    return result


def rules() -> list[Rule]:
    """Return the rules that select a table, in the order in which the kernel tries them."""
    result = []
    for body in _dump(_GET_RULE):
        family, length, table, action, flags = _HEADER.unpack_from(body)
        if action != _LOOKUP:
            continue
        fields = attributes(body[_HEADER.size :])
        # An inverted rule can match any destination.
        to = _network(family, fields.get(_DESTINATION), 0 if flags & _INVERTED else length)
        is_own = fields.get(_RULE_PROTOCOL) == _OWN_PROTOCOL
        table = _number(fields, _TABLE) or table
        result.append(Rule(_number(fields, _PRIORITY), to, table, is_own))
    return result


def add_own_rule(priority: int, to: Network) -> None:
    """Make the host use its main table for a destination. Raises OSError."""
    with netlink.Socket(netlink.ROUTE) as kernel:
        kernel.change(_NEW_RULE, _own_rule(priority, to), _CREATE_EXCLUSIVELY, [errno.EEXIST])


def remove_own_rule(priority: int, to: Network) -> None:
    with netlink.Socket(netlink.ROUTE) as kernel:
        kernel.change(_DELETE_RULE, _own_rule(priority, to), ignore=[errno.ENOENT])


def overlap(one: Network, other: Network) -> bool:
    return one.version == other.version and one.overlaps(other)


class Changes:
    """Detects changes to links, addresses, routes, rules and forwarding with one system call."""

    def __init__(self) -> None:
        self._socket = _subscribe()

    def take(self) -> bool:
        """Return whether anything has changed since the previous call."""
        try:
            self._socket.recv(1, socket.MSG_DONTWAIT | socket.MSG_PEEK)
        except BlockingIOError:
            return False
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
        # A new socket discards any number of queued notifications at once.
        with_backlog = self._socket
        self._socket = _subscribe()
        with_backlog.close()
        return True

    def close(self) -> None:
        self._socket.close()


def _subscribe() -> netlink.Socket:
    subscription = netlink.Socket(netlink.ROUTE)
    subscription.bind((0, sum(1 << (group - 1) for group in _GROUPS)))
    return subscription


def _dump(request: int) -> list[bytes]:
    with netlink.Socket(netlink.ROUTE) as kernel:
        # A kernel without policy routing does not know the request for rules.
        bodies = kernel.dump(request, bytes(_HEADER.size), [errno.EOPNOTSUPP])
        return [body for body in bodies if body[0] in _FAMILIES.values()]


def _own_rule(priority: int, to: Network) -> bytes:
    body = _HEADER.pack(_FAMILIES[to.version], to.prefixlen, MAIN, _LOOKUP, 0)
    body += attribute(_DESTINATION, to.network_address.packed)
    body += attribute(_PRIORITY, _NUMBER.pack(priority))
    return body + attribute(_RULE_PROTOCOL, _OWN_PROTOCOL)


def _network(family: int, address: bytes | None, length: int) -> Network:
    network = IPv4Network if family == socket.AF_INET else IPv6Network
    return network((address or 0, length), strict=False)


def _number(fields: dict[int, bytes], key: int) -> int:
    return int(_NUMBER.unpack(fields[key])[0]) if key in fields else 0
