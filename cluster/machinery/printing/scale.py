"""The printer of the `/scale` subresource."""

from __future__ import annotations

from cluster.machinery import meta
from cluster.machinery.printing.columns import AGE, NAME, Cells, Column, Printer
from cluster.machinery.printing.duration import age


def _scale(obj: meta.Object, now_s: float) -> Cells:
    wanted = (obj.get("spec") or {}).get("replicas", 0)
    return [
        obj["metadata"]["name"],
        wanted,
        (obj.get("status") or {}).get("replicas", 0),
        age(obj, now_s),
    ]


SCALE = Printer((NAME, Column("Desired", "integer"), Column("Available", "integer"), AGE), _scale)
"""Used for the Scale of every kind."""
