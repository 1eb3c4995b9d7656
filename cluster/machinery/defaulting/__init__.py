"""Applies upstream's defaults to objects.

This package has the defaults of pod specs. Each kind's own defaults are in its module in
`cluster.machinery.builtin`. The API server sets values that depend on the cluster (addresses,
service accounts, limit ranges) or on the request (names, UIDs, times).
"""

from __future__ import annotations

from cluster.machinery import builtin
from cluster.machinery.meta import Object


def apply(obj: Object) -> None:
    """Set the defaults of the object's kind in place. This is idempotent."""
    apply_defaults = builtin.find(obj).apply_defaults
    if apply_defaults is not None:
        apply_defaults(obj)
