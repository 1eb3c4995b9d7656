"""The list extension of CEL, version 3: functions that build a new list."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cmp_to_key
from typing import Any

from cluster.machinery.cel import types
from cluster.machinery.cel.errors import CostExceeded, EvaluationError
from cluster.machinery.cel.functions import TRAVERSAL, Cost, Overload, declare
from cluster.machinery.cel.values import Walk, compare, type_name

ORDERED = ("int", "uint", "double", "bool", "duration", "timestamp", "string", "bytes")
MAX_ITEMS = 1_000_000
"""A longer result would exceed the cost limit of every expression."""


def new_list_cost(units: float) -> float:
    """Add the cost of the call and of allocating its result."""
    return units + 11


def sort_cost(element: types.Type) -> Cost:
    """Return the cost of comparing all pairs of a list's elements."""
    factor = 2 + TRAVERSAL * (element in (types.STRING, types.BYTES, types.DYN))
    return lambda sizes: new_list_cost(factor * sizes[0] ** 2)


def sorted_by(items: list[Any], keys: list[Any]) -> list[Any]:
    """Sort items by the keys at the same positions."""
    if len(set(map(type_name, keys))) > 1:
        raise EvaluationError("list elements must have the same type")
    ranks = [*map(cmp_to_key(compare), keys)]
    return [items[at] for at in sorted(range(len(items)), key=ranks.__getitem__)]


def _slice(items: list[Any], start: int, end: int) -> list[Any]:
    if min(start, end) < 0:
        cause = "negative indexes not supported"
    elif start > end:
        cause = "start index must be less than or equal to end index"
    elif end > len(items):
        cause = f"list is length {len(items)}"
    else:
        return items[start:end]
    raise EvaluationError(f"cannot slice({start}, {end}), {cause}")


def _flatten(items: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise EvaluationError("level must be non-negative")
    while depth and any(isinstance(item, list) for item in items):
        parts = [item if isinstance(item, list) else [item] for item in items]
        if sum(map(len, parts)) > MAX_ITEMS:
            raise CostExceeded
        items, depth = [item for part in parts for item in part], depth - 1
    return list(items)


def _range(count: int) -> list[int]:
    if count > MAX_ITEMS:
        raise CostExceeded
    return list(range(count))


def _distinct(items: list[Any]) -> list[Any]:
    walk, first = Walk(), dict[Any, Any]()
    for item in items:
        first.setdefault(walk.fingerprint(item), item)
    return list(first.values())


def _linear(sizes: Sequence[float]) -> float:
    return new_list_cost(sizes[0])


def _same(sizes: Sequence[float]) -> float:
    return sizes[0]


def _squared(sizes: Sequence[float]) -> float:
    """Return the number of pairs, which upstream also estimates as the length of the result."""
    return sizes[0] ** 2


def _sort(kind: str) -> Overload:
    signature, cost = f"list({kind})->sort(): list({kind})", sort_cost(types.parse(kind))
    return declare(signature, lambda items: sorted_by(items, items), cost, _squared)


OVERLOADS: list[Overload] = [
    declare("list(A)->slice(int,int): list(A)", _slice, per_result=1),
    declare("list(list(A))->flatten(): list(A)", _flatten, _linear, _same, per_result=TRAVERSAL),
    declare("list(dyn)->flatten(int): list(dyn)", _flatten, _linear, _same, per_result=TRAVERSAL),
    declare("lists.range(int): list(int)", _range, per_result=1),
    declare("list(A)->reverse(): list(A)", lambda items: items[::-1], _linear, _same),
    declare("list(A)->distinct(): list(A)", _distinct, sort_cost(types.INT), _squared),
    *map(_sort, ORDERED),
]
