"""ServiceAccount: an identity for pods."""

from __future__ import annotations

from cluster.machinery import meta
from cluster.machinery.builtin.kind import BuiltIn
from cluster.machinery.printing.columns import AGE, NAME, Cells, Printer
from cluster.machinery.printing.duration import age
from cluster.machinery.strategy import ReturnedWhenDeleted


def row(obj: meta.Object, now_s: float) -> Cells:
    return [obj["metadata"]["name"], age(obj, now_s)]


KINDS = {
    "v1/serviceaccounts": BuiltIn(
        strategy=ReturnedWhenDeleted(),
        printer=Printer((NAME, AGE), row),
    ),
}
