"""Function declarations: signature, implementation and cost."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.machinery.cel import types
from cluster.machinery.cel.errors import EvaluationError
from cluster.machinery.cel.types import Type
from cluster.machinery.cel.values import (
    Duration,
    OptionalValue,
    Timestamp,
    TypeValue,
    UInt,
)

Cost = Callable[[Sequence[float]], float]
"""Maps the argument sizes, target first, to cost units. It must be monotonic, because it is also
used for estimates.
"""
TRAVERSAL = 0.1
"""Cost per character or byte (cel-go's StringTraversalCostFactor)."""
REGEX = 0.25
"""Cost per character of a pattern (cel-go's RegexStringLengthCostFactor)."""

_SIGNATURE = re.compile(r"(?:(?P<target>.+)->)?(?P<name>[^(]+)\((?P<args>.*)\): (?P<result>.+)")


@dataclass(frozen=True, slots=True)
class Overload:
    """One overload of a function. `size` gives the maximum size of the result, if it is known."""

    function: str
    member: bool
    params: tuple[Type, ...]
    result: Type
    call: Callable[..., Any]
    cost: Cost | None = None
    size: Cost | None = None
    per_result: float = 0
    """The additional cost at run time, per character or item of the result."""


def declare(
    signature: str,
    call: Callable[..., Any],
    cost: Cost | None = None,
    size: Cost | None = None,
    *,
    per_result: float = 0,
) -> Overload:
    """Declare an overload such as `string->startsWith(string): bool` or `size(list(A)): int`."""
    match = _SIGNATURE.fullmatch(signature)
    assert match is not None, signature
    args = [types.parse(text) for text in _split(match["args"])]
    target = match["target"]
    params = ([types.parse(target)] if target else []) + args
    result = types.parse(match["result"])
    return Overload(
        match["name"], bool(target), tuple(params), result, call, cost, size, per_result
    )


def _split(text: str) -> list[str]:
    """Split at the commas outside parentheses."""
    parts, depth, start = [], 0, 0
    for at, char in enumerate(text):
        depth += {"(": 1, ")": -1}.get(char, 0)
        if char == "," and not depth:
            parts.append(text[start:at])
            start = at + 1
    return [part for part in [*parts, text[start:]] if part.strip()]


class Library:
    """Overloads, indexed by name and by whether they are methods."""

    def __init__(self, overloads: Iterable[Overload], *, has_bindings: bool = False) -> None:
        self.has_bindings = has_bindings
        """Whether the macro `cel.bind` is available."""
        self._found: dict[tuple[str, bool], list[Overload]] = {}
        for each in overloads:
            self._found.setdefault((each.function, each.member), []).append(each)

    def extended(self, more: Iterable[Overload], *, has_bindings: bool = False) -> Library:
        """Return a copy of this library with additional overloads."""
        return Library(
            [*(each for forms in self._found.values() for each in forms), *more],
            has_bindings=has_bindings,
        )

    def overloads(self, name: str, member: bool) -> Sequence[Overload]:
        return self._found.get((name, member), ())

    def knows(self, name: str) -> bool:
        return (name, True) in self._found or (name, False) in self._found


def succeeds(parse: Callable[..., object]) -> Callable[..., bool]:
    """Return a predicate that reports whether `parse` accepts its arguments."""

    def call(*args: Any) -> bool:
        try:
            parse(*args)
        except EvaluationError:
            return False
        return True

    return call


def traverse(at: int = 0) -> Cost:
    """Return the cost of traversing one argument: a tenth of its size."""
    return lambda sizes: sizes[at] * TRAVERSAL


def match_cost(text: int = 0, pattern: int = 1) -> Cost:
    """Return the cost of matching a pattern against a string."""

    def cost(sizes: Sequence[float]) -> float:
        return math.ceil((sizes[text] + 1) * TRAVERSAL) * math.ceil(sizes[pattern] * REGEX)

    return cost


_PLAIN: dict[str, type] = {
    "bool": bool, "double": float, "string": str, "bytes": bytes, "null_type": type(None),
    "google.protobuf.Timestamp": Timestamp, "google.protobuf.Duration": Duration,
    "list": list, "map": dict, "type": TypeValue, "optional_type": OptionalValue,
}  # fmt: skip


def accepts(param: Type) -> Callable[[Any], bool] | None:
    """Return a predicate that tests values against a parameter type, or None for any type."""
    if param.is_dyn or param.is_param:
        return None
    if param.name == "int":
        return lambda value: type(value) is int
    if param.name == "uint":
        return lambda value: type(value) is UInt
    plain = _PLAIN.get(param.name)
    if plain is not None:
        return lambda value: isinstance(value, plain)
    return lambda value: getattr(value, "type_name", "") == param.name
