"""Planted bugs. Each breaks one rule, and the simulation must detect it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from actors.simulation.patching import Patch
from raftstore.simulation.planted import consensus, data, durability, leases, members

PLANTED: dict[str, Patch] = {
    **consensus.PLANTED,
    **durability.PLANTED,
    **data.PLANTED,
    **leases.PLANTED,
    **members.PLANTED,
}


@contextlib.contextmanager
def planted(name: str) -> Iterator[None]:
    """Plant a bug for the duration of the context."""
    with PLANTED[name]():
        yield
