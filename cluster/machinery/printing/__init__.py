"""Builds the Tables that `kubectl get` prints, with one row per object.

The columns of each kind match those of kube-apiserver 1.36 and are defined in the kind's module in
`cluster.machinery.builtin`. The API server negotiates and encodes the response.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from cluster.machinery import builtin, meta
from cluster.machinery.printing.columns import NAME, Cells, Column, Printer
from cluster.machinery.printing.scale import SCALE
from cluster.machinery.resources import Resource

__all__ = ["SCALE", "Column", "Printer", "printer", "table"]


def _generic(obj: meta.Object, _now_s: float) -> Cells:
    return [obj["metadata"]["name"], obj["metadata"].get("creationTimestamp")]


GENERIC = Printer((NAME, Column("Created At", "date")), _generic)


def printer(resource: Resource) -> Printer:
    """Return a built-in kind's printer, or one that shows the name and the creation time."""
    kind = builtin.find({"apiVersion": resource.api_version, "kind": resource.kind})
    return kind.printer or GENERIC


def table(
    resource: Resource,
    objects: Iterable[meta.Object],
    now_s: float,
    *,
    include_object: str = "Metadata",
    list_meta: dict[str, Any] | None = None,
    api_version: str = "meta.k8s.io/v1",
    columns_included: bool = True,
    found: Printer | None = None,
) -> dict[str, Any]:
    """Build a Table. `include_object` is None, Metadata or Object, and applies to each row.

    Set `columns_included` to false to omit the column definitions, which a watch sends only in its
    first event. Pass a printer as `found` for kinds that are not built in.
    """
    found = found or printer(resource)
    rows = [_row(found, obj, now_s, include_object, api_version) for obj in objects]
    return {
        "kind": "Table",
        "apiVersion": api_version,
        "metadata": list_meta or {},
        "columnDefinitions": [column.definition() for column in found.columns]
        if columns_included
        else None,
        "rows": rows,
    }


def _row(
    found: Printer, obj: meta.Object, now_s: float, include_object: str, api_version: str
) -> dict[str, Any]:
    row: dict[str, Any] = {"cells": found.row(obj, now_s), "object": None}
    if include_object == "Object":
        row["object"] = obj
    elif include_object == "Metadata":
        row["object"] = {
            "kind": "PartialObjectMetadata",
            "apiVersion": api_version,
            "metadata": obj["metadata"],
        }
    return row
