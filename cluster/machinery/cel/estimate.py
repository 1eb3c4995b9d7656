"""Estimates an expression's maximum cost. The result must equal that of Kubernetes.

A CRD is accepted or rejected by this number, and published CRDs depend on the places where upstream
estimates too low. Sizes come from the schema's maxLength, maxItems and maxProperties.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from cluster.machinery.cel import comprehensions as steps
from cluster.machinery.cel import types
from cluster.machinery.cel.ast import Call, Comprehension, Constant, ListNode, MapNode, Node, Select
from cluster.machinery.cel.checker import CheckResult
from cluster.machinery.cel.functions import TRAVERSAL, Overload
from cluster.machinery.cel.library.lists import new_list_cost, sort_cost
from cluster.machinery.cel.program import CALL_COST, LIST_COST, MAP_COST, STRUCT_COST
from cluster.machinery.cel.types import Type
from cluster.machinery.cel.values import size_of

MAX_REQUEST_BYTES = 3 * 1024 * 1024
MAX_COST = UNKNOWN = float(2**64 - 1)
_SCALARS = (types.BOOL, types.INT, types.UINT, types.DOUBLE, types.TIMESTAMP, types.DURATION)
_UNDECLARED = types.ERROR
_KEYS, _ELEMENTS = "@keys", "@elements"
_LOOPS: dict[str, tuple[int, int]] = {
    "all": (0, steps.ALL_STEP),
    "exists": (0, steps.EXISTS_STEP),
    "exists_one": (1, steps.COUNT_STEP),
    "filter": (steps.LIST, steps.APPEND_STEP + 1),
    "map": (steps.LIST, steps.APPEND_STEP),
    "sortBy": (2 * steps.LIST + 2, steps.APPEND_STEP),
    "transformList": (steps.LIST, steps.APPEND_STEP),
    "transformMap": (steps.MAP, steps.INSERT_STEP),
    "transformMapEntry": (steps.MAP, steps.INSERT_STEP - 1),
}
"""The fixed cost of each macro, and its cost per item."""
_EQUALITY_COSTS = {"net.IP": 1, "net.CIDR": 1, "kubernetes.Quantity": 1, "kubernetes.Semver": 1,
                   "kubernetes.NamedFormat": 7}  # fmt: skip


@dataclass(frozen=True, slots=True)
class _Bound:
    """What is known about a subexpression and its value."""

    type: Type
    cost: float
    size: float
    declared: Type | None = None
    """The value's type in the schema, or None if no path leads to the value."""
    entries: tuple[float, float] | None = None
    """The largest key and element of a list or map that the expression builds."""
    literal: Any = None


def estimate(checked: CheckResult, root: Type, *, selects_keys: bool = False) -> float:
    """Estimate the maximum cost of an expression whose variables have the declared type `root`.

    With `selects_keys`, the size of `map.key` is known, and not only that of `map['key']`.
    """
    return _Estimator(checked, root, selects_keys).visit(checked.root, {}).cost


class _Estimator:
    def __init__(self, checked: CheckResult, root: Type, selects_keys: bool) -> None:
        self._checked, self._root, self._selects_keys = checked, root, selects_keys

    def visit(self, node: Node, scope: dict[str, _Bound]) -> _Bound:
        bound = self._visit(node, self._checked.types[node], scope)
        return replace(bound, cost=min(bound.cost, MAX_COST), size=min(bound.size, UNKNOWN))

    def _visit(self, node: Node, type_: Type, scope: dict[str, _Bound]) -> _Bound:
        if (local := scope.get(self._checked.names.get(node, ""))) is not None:
            size = _size(type_, local.declared, local.size)
            return _Bound(type_, 1, size, local.declared, local.entries)
        if node in self._checked.names or node in self._checked.constants:
            return _Bound(type_, 1, _size(type_, self._root), self._root)
        if isinstance(node, Comprehension):
            return self._macro(node, type_, scope)
        children = [*node.children()][node in self._checked.namespaced :]
        parts = [self.visit(child, scope) for child in children]
        cost, sizes = sum(part.cost for part in parts), [part.size for part in parts]
        match node:
            case Constant():
                return _Bound(type_, 0, size_of(node.value), literal=node.value)
            case Select() if node.test or node.optional:
                return _Bound(type_, cost + (not node.test), _size(type_))
            case Select():
                has_fields = parts[0].type.name == "map" or parts[0].type.fields is not None
                declared = self._below(parts[0], node.field)
                return _Bound(type_, cost + has_fields, _size(type_, declared), declared)
            case ListNode():
                return _Bound(type_, cost + LIST_COST, len(parts), None, (1, max(sizes, default=0)))
            case MapNode() if node.type_name:
                return _Bound(type_, cost + STRUCT_COST, UNKNOWN)
            case MapNode():
                entries = max(sizes[::2], default=0), max(sizes[1::2], default=0)
                return _Bound(type_, cost + MAP_COST, len(node.entries), None, entries)
            case Call():
                return self._call(node, type_, parts, cost)
        raise AssertionError(node)

    def _below(self, parent: _Bound, step: str) -> Type:
        """Follow a path by one step. Upstream takes the first step of any path for the root."""
        if (declared := parent.declared) is None:
            return self._root
        is_map = declared.name == "map"
        if step == _KEYS:
            return declared.params[0] if is_map else _UNDECLARED
        if (step == _ELEMENTS and declared.params) or (is_map and self._selects_keys):
            return declared.params[-1]
        return (declared.fields or {}).get(step, _UNDECLARED)

    def _call(self, node: Call, type_: Type, args: list[_Bound], cost: float) -> _Bound:
        match node.function:
            case "_&&_" | "_||_":
                return _Bound(type_, cost, 1)
            case "_?_:_":
                test, *both = args
                cost = test.cost + max(each.cost for each in both)
                return _Bound(type_, cost, max(each.size for each in both), None, _entries(both))
            case "dyn":
                return _Bound(type_, cost + CALL_COST, args[0].size, None, args[0].entries)
            case "_[_]" if args[0].type.name != "optional_type":
                declared, entries = self._below(args[0], _ELEMENTS), args[0].entries
                size = entries[1] if entries else _size(type_, declared)
                return _Bound(type_, cost + CALL_COST, size, declared)
        overloads = [self._overload(each, args) for each in self._checked.functions[node]]
        sizes = [size for _, size in overloads if size is not None]
        cost += max(math.ceil(own) for own, _ in overloads)
        entries = _entries(args) if node.function == "_+_" else None
        return _Bound(type_, cost, max(sizes, default=_size(type_)), None, entries)

    def _overload(self, overload: Overload, args: list[_Bound]) -> tuple[float, float | None]:
        """Return a function's own cost, and the size of its result if that is known."""
        sizes = [arg.size for arg in args]
        cost = overload.cost(sizes) if overload.cost else CALL_COST
        size = overload.size(sizes) if overload.size else None
        match overload.function, args:
            case "_==_", [left, right] if left.type.name == "kubernetes.URL":
                cost = TRAVERSAL * right.size if right.size < UNKNOWN else 1
            case "_==_", [left, right] if left.type == right.type:
                cost = _EQUALITY_COSTS.get(left.type.name, cost)
            case "_+_", _ if overload.result.name == "list":
                cost = CALL_COST
            case "matches" | "isURL", _ if not overload.member:
                cost = CALL_COST
            case "isSorted" | "sum" | "min" | "max" | "indexOf" | "lastIndexOf", [items, *_]:
                has_texts = items.type.params in ((types.STRING,), (types.BYTES,))
                each = 1 + math.ceil(has_texts * self._element_size(items) * TRAVERSAL)
                cost = items.size * (each if items.type.params else TRAVERSAL)
            case "join", [items, *separator]:
                size = items.size * self._element_size(items) if items.type.params else 0
                size += sum(each.size for each in separator) * max(items.size - 1, 0)
                cost = min(size, UNKNOWN) * TRAVERSAL
            case "replace", [text, old, new, *_]:
                size = _replaced_size(text.size, len(old.literal or ""), new.size)
            case "split", [text, _, limit] if limit.literal is not None:
                size = limit.literal % 2**64
            case "format", _:
                cost = sizes[0] * TRAVERSAL
            case "slice", [items, start, end]:
                length = _number(end, items.size) - _number(start, 0)
                cost = new_list_cost(size := UNKNOWN if length < 0 else length)
            case "lists.range", [count]:
                cost = new_list_cost(size := _number(count, UNKNOWN))
            case "flatten", [items, depth]:
                cost = new_list_cost(items.size * _number(depth, UNKNOWN))
        return cost, size

    def _element_size(self, items: _Bound) -> float:
        return _size(types.DYN, items.declared and self._below(items, _ELEMENTS))

    def _macro(self, node: Comprehension, type_: Type, scope: dict[str, _Bound]) -> _Bound:
        over = self.visit(node.range, scope)
        if node.kind == "bind":
            body = self.visit(node.body, scope | {node.names[0]: over})
            return _Bound(type_, over.cost + steps.LIST + body.cost, body.size, None, body.entries)
        if node.kind not in _LOOPS:  # The expansion of optMap names its target twice.
            body = self.visit(node.body, scope | {node.names[0]: _Bound(types.DYN, 0, UNKNOWN)})
            cost = 2 * (over.cost + CALL_COST) + steps.LIST + body.cost + (node.kind == "optMap")
            return _Bound(type_, cost, _size(type_))
        key_size, element_size = over.entries or (UNKNOWN, UNKNOWN)
        key = _Bound(types.DYN, 0, key_size, self._below(over, _KEYS))
        element = _Bound(types.DYN, 0, element_size, self._below(over, _ELEMENTS))
        variables = (
            [element] if len(node.names) == 1 and over.type.name == "list" else [key, element]
        )
        scope = scope | dict(zip(node.names, variables, strict=False))
        body = self.visit(node.body, scope)
        start, step = _LOOPS[node.kind]
        each = step + body.cost + (self.visit(node.condition, scope).cost if node.condition else 0)
        cost = over.cost + start + over.size * each + steps.RESULT
        if node.kind == "sortBy":
            return _Bound(type_, cost + math.ceil(sort_cost(body.type)([over.size])), over.size**2)
        if type_.name != "list":
            entries = (0, 0) if node.condition else None
            return _Bound(type_, cost, 1 if type_ == types.BOOL else over.size, None, entries)
        kept = _size(type_.params[0], variables[0].declared, variables[0].size)
        return _Bound(
            type_, cost, over.size, None, (1, kept if node.kind == "filter" else body.size)
        )


def _size(type_: Type, declared: Type | None = None, otherwise: float = UNKNOWN) -> float:
    """Return a value's size from its schema, or else from its type."""
    if declared is not None and declared is not _UNDECLARED:
        return declared.max_size or 0
    while type_.name == "optional_type":
        type_ = type_.params[0]
    return 1 if type_ in _SCALARS else otherwise


def _entries(bounds: Sequence[_Bound]) -> tuple[float, float] | None:
    first, second = (each.entries for each in bounds)
    return first and second and (max(first[0], second[0]), max(first[1], second[1]))


def _number(argument: _Bound, otherwise: float) -> float:
    return otherwise if argument.literal is None else max(argument.literal, 0)


def _replaced_size(text: float, shortest_old: int, new: float) -> float:
    if not shortest_old:
        return text + (text + 1) * new
    return text if new <= shortest_old else math.ceil(text / shortest_old) * new
