"""Compares the kernel's IPVS virtual servers with the desired ones and plans changes.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple


class Virtual(NamedTuple):
    """A virtual server: the address that clients connect to."""

    host: str
    port: int
    protocol: str


class Real(NamedTuple):
    """A real server: a backend of a virtual server."""

    host: str
    port: int


class Use(NamedTuple):
    """The state of a real server. With weight 0 it keeps its connections but gets no new ones."""

    weight: int
    connections: int


class Step(NamedTuple):
    """One change to the IPVS table.

    `verb` is "add", "del", or "set" to change the weight. `real` is None if the change applies to
    the virtual server itself.
    """

    verb: str
    virtual: Virtual
    real: Real | None = None
    weight: int = 1


Table = dict[Virtual, dict[Real, Use]]


def parse(listed: str) -> Table:
    """Parse the IPv4 entries of /proc/net/ip_vs."""
    table: Table = {}
    reals: dict[Real, Use] = {}
    for words in map(str.split, listed.splitlines()):
        if words[0] in ("TCP", "UDP", "SCTP"):
            reals = {}
            if not words[1].startswith("["):
                table[Virtual(*_address(words[1]), words[0])] = reals
        elif words[0] == "->" and len(words) == 6 and words[1][0] not in "[R":
            weight, *connections = map(int, words[3:])
            reals[Real(*_address(words[1]))] = Use(weight, sum(connections))
    return table


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.partition(":")
    return str(IPv4Address(int(host, 16))), int(port, 16)


def leading_to(pods: str, table: Table) -> Table:
    """Return the virtual servers whose real servers are all inside this pod CIDR."""
    ours = IPv4Network(pods)
    return {
        virtual: reals
        for virtual, reals in table.items()
        if all(IPv4Address(real.host) in ours for real in reals)
    }


def steps(there: Table, wanted: Mapping[Virtual, Collection[Real]]) -> Iterator[Step]:
    for virtual, reals in wanted.items():
        known = there.get(virtual)
        if known is None:
            yield Step("add", virtual)
        for real in reals:
            if known is None or real not in known:
                yield Step("add", virtual, real)
            elif not known[real].weight:
                yield Step("set", virtual, real)
        yield from _retire(virtual, {r: use for r, use in (known or {}).items() if r not in reals})
    for virtual in there.keys() - wanted.keys():
        leaving = list(_retire(virtual, there[virtual]))
        ends = sum(step.verb == "del" for step in leaving) == len(there[virtual])
        yield from [Step("del", virtual)] if ends else leaving


def _retire(virtual: Virtual, reals: Mapping[Real, Use]) -> Iterator[Step]:
    """Yield the steps that remove real servers gracefully.

    A TCP server gets weight 0 until its connections have drained, and a UDP server is removed
    immediately.
    """
    for real, use in reals.items():
        if virtual.protocol == "UDP" or not use.connections:
            yield Step("del", virtual, real)
        elif use.weight:
            yield Step("set", virtual, real, 0)
