"""Sums over topology domains, the sets of nodes with the same value of a label. Pure."""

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
    """Return, by domain ID, whether the domain contains one of the nodes."""
    result = np.zeros(_size(domain), np.bool_)
    result[domain[nodes]] = True
    result[0] = False
    return result


def spread_out(sums: Numbers, domain: Domain) -> Numbers:
    """Expand an array by domain to an array by node."""
    return sums[domain]


def _size(domain: Domain) -> int:
    return int(domain.max(initial=0)) + 1
