"""Deliberate bugs for testing the simulation. Each breaks one rule, and must be detected."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from campaigns.patching import Patch
from campaigns.simulations.store_bugs import consensus, data, durability, leases, members

PLANTED: dict[str, Patch] = {
    **consensus.PLANTED,
    **durability.PLANTED,
    **data.PLANTED,
    **leases.PLANTED,
    **members.PLANTED,
}


@contextlib.contextmanager
def planted(name: str) -> Iterator[None]:
    """Inject the named bug for the duration of the `with` block."""
    with PLANTED[name]():
        yield
