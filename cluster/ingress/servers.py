"""Assigns endpoints to HAProxy server slots, which can change without a reload.

This module performs no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from cluster.ingress.routes import ServicePort
from cluster.machinery import isolation
from cluster.machinery.endpoints import Backend as Endpoint
from cluster.machinery.ip_families import host_port

Places = tuple[Endpoint | None, ...]
"""The server slots of a Service port. Free slots are None."""
_FEWEST = 4
SERVERS_MAX = 20_000
"""Per namespace. Each backend has its own copy of its Service's endpoints."""


def placed(known: Places, wanted: Sequence[Endpoint]) -> Places:
    """Assign endpoints to HAProxy server slots.

    Existing endpoints keep their slots, and more slots are added if needed.
    """
    before, after = set(known), set(wanted)
    new = iter([each for each in wanted if each not in before])
    kept = [each if each in after else next(new, None) for each in known]
    kept += new
    size = max(_FEWEST, len(known))
    while size < len(kept):
        size *= 2
    return (*kept, *[None] * (size - len(kept)))


def within_limit(
    found: Mapping[ServicePort, Sequence[Endpoint]], backends: Mapping[ServicePort, int]
) -> dict[ServicePort, Sequence[Endpoint]]:
    """Truncate the longest endpoint lists in any namespace that exceeds `SERVERS_MAX` servers.

    `backends` holds the number of HAProxy backends that use each Service port.
    """
    demands: dict[str, list[int]] = defaultdict(list)
    for port, endpoints in found.items():
        demands[port.namespace] += [len(endpoints)] * backends[port]
    shares = {name: isolation.fair_share(each, SERVERS_MAX) for name, each in demands.items()}
    return {port: each[: max(_FEWEST, shares[port.namespace])] for port, each in found.items()}


def all_placed(
    known: Mapping[ServicePort, Places], wanted: Mapping[ServicePort, Sequence[Endpoint]]
) -> dict[ServicePort, Places]:
    return {port: placed(known.get(port, ()), found) for port, found in wanted.items()}


def emptied(known: Mapping[ServicePort, Places]) -> dict[ServicePort, Places]:
    """Return a copy of the HAProxy server slots in which every slot is empty.

    Comparing two such copies shows whether the number of slots has changed, which requires a
    reload.
    """
    return {port: (None,) * len(places) for port, places in known.items()}


def changes(backend: str, old: Places, new: Places) -> Iterator[str]:
    """Yield the HAProxy runtime API commands that change a backend's servers from `old` to
    `new`.

    A removed endpoint is put into maintenance mode, so that it gets no new requests.
    """
    for number, (before, after) in enumerate(zip(old, new, strict=True), 1):
        server = f"set server {backend}/{name(number)}"
        if after is None and before is not None:
            yield f"{server} state maint"
        elif after is not None and after != before:
            yield f"{server} addr {after.host} port {after.port}"
            yield f"{server} state ready"


def lines(places: Places) -> Iterator[str]:
    """Yield the `server` lines of the configuration."""
    for number, endpoint in enumerate(places, 1):
        where = host_port(endpoint.host, endpoint.port) if endpoint else "0.0.0.0:0 disabled"
        yield f"server {name(number)} {where}"


def name(number: int) -> str:
    return f"s{number}"
