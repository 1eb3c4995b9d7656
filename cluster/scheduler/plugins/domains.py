"""Aggregates per-node values by topology domain.

A topology domain is a set of nodes that have the same value for a label. This module performs no
I/O.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from cluster.scheduler.columns import Numbers

Domain = NDArray[np.int32]
"""Each node's domain ID, or 0 if it has none."""


def per_domain(domain: Domain, counts: Numbers) -> Numbers:
    """Sum `counts` by domain ID. Entry 0 is always 0."""
    nodes = np.flatnonzero(counts)
    sums = np.bincount(domain[nodes], weights=counts[nodes], minlength=_size(domain))
    result: Numbers = sums.astype(np.int64)
    result[0] = 0
    return result


def present(domain: Domain, nodes: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return a mask, indexed by domain ID, of the domains that contain any of the given nodes."""
    result = np.zeros(_size(domain), np.bool_)
    result[domain[nodes]] = True
    result[0] = False
    return result


def spread_out(sums: Numbers, domain: Domain) -> Numbers:
    """Convert per-domain values to per-node values, giving each node its domain's value."""
    return sums[domain]


def _size(domain: Domain) -> int:
    return int(domain.max(initial=0)) + 1
