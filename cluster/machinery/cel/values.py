"""CEL's runtime values, and their equality and ordering.

int, double, string, bytes, bool, null, list and map use Python's built-in types, and an unsigned
int is a `UInt`. Boolean map keys are wrapped in `BoolKey`, because Python treats True and 1 as the
same key.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import orjson

from cluster.machinery.cel.errors import EvaluationError, NoOverload

MAX_INT, MIN_INT = 2**63 - 1, -(2**63)
MAX_UINT = 2**64 - 1


class UInt(int):
    """An unsigned 64-bit integer."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"{int(self)}u"


@dataclass(frozen=True, slots=True)
class Timestamp:
    """Nanoseconds since the epoch, between the years 1 and 9999."""

    ns: int


@dataclass(frozen=True, slots=True)
class Duration:
    """A duration in nanoseconds, within the range of int64."""

    ns: int

    @property
    def seconds(self) -> float:
        return self.ns / 1e9


@dataclass(frozen=True, slots=True)
class TypeValue:
    """The result of `type(x)`."""

    name: str


@dataclass(frozen=True, slots=True)
class OptionalValue:
    """An optional value: `optional.of(value)`, or `optional.none()` if `present` is false."""

    value: Any = None
    present: bool = False


NONE = OptionalValue()


@dataclass(frozen=True, slots=True)
class BoolKey:
    """A boolean map key, wrapped so that it differs from the integers 0 and 1."""

    value: bool


class Struct(dict[str, Any]):
    """An object with declared fields. `type_name` is the name of its CEL type."""

    type_name = "object"


class SetList(list[Any]):
    """A list with `x-kubernetes-list-type: set`. Equality ignores order, and `+` is the union."""


class MapList(list[Any]):
    """A list with `x-kubernetes-list-type: map`, whose items are identified by their keys."""

    keys: tuple[str, ...] = ()

    def key_of(self, item: Any) -> Any:
        return orjson.dumps([_jsonable(item.get(k)) for k in self.keys])


def _jsonable(value: Any) -> Any:
    return str(value) if isinstance(value, UInt | Timestamp | Duration | bytes) else value


def to_key(value: Any) -> Any:
    """Return the dict key for a CEL map key. Raises EvaluationError for invalid key types."""
    if isinstance(value, bool):
        return BoolKey(value)
    if isinstance(value, str | int | float):
        return value
    raise EvaluationError(f"unsupported key type: {type_name(value)}")


def keys_of(value: dict[Any, Any]) -> Iterator[Any]:
    """Iterate over the keys of a CEL map as CEL values."""
    return (key.value if isinstance(key, BoolKey) else key for key in value)


_NAMES: dict[type, str] = {
    bool: "bool",
    int: "int",
    UInt: "uint",
    float: "double",
    str: "string",
    bytes: "bytes",
    type(None): "null_type",
    Timestamp: "google.protobuf.Timestamp",
    Duration: "google.protobuf.Duration",
    TypeValue: "type",
    OptionalValue: "optional_type",
    dict: "map",
    list: "list",
    SetList: "list",
    MapList: "list",
}


def type_name(value: Any) -> str:
    """Return the name of a value's CEL type, as `type(x)` reports it."""
    found = _NAMES.get(type(value))
    return found if found is not None else str(getattr(value, "type_name", "dyn"))


def is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


MAX_STEPS = 1_000_000
"""Limit per comparison. Lists that share items can be far larger than their memory."""


class Walk:
    """Compares nested values in a bounded number of steps."""

    def __init__(self) -> None:
        self._left = MAX_STEPS

    def _step(self) -> None:
        self._left -= 1
        if self._left < 0:
            raise EvaluationError("the values are too large to compare")

    def equal(self, a: Any, b: Any) -> bool:
        if is_number(a) and is_number(b):
            return bool(a == b)
        self._step()
        if isinstance(a, list) and isinstance(b, list):
            return self._lists(a, b)
        if isinstance(a, dict) and isinstance(b, dict):
            same = len(a) == len(b)
            return same and all(k in b and self.equal(a[k], b[k]) for k in a)
        if isinstance(a, OptionalValue) and isinstance(b, OptionalValue):
            both = a.present and b.present
            return self.equal(a.value, b.value) if both else a.present == b.present
        return type(a) is type(b) and bool(a == b)

    def _lists(self, a: list[Any], b: list[Any]) -> bool:
        if len(a) != len(b):
            return False
        if isinstance(a, SetList) and isinstance(b, SetList):
            return set(map(self.fingerprint, a)) == set(map(self.fingerprint, b))
        if isinstance(a, MapList) and isinstance(b, MapList):
            others = {b.key_of(item): item for item in b}
            pairs = ((item, others.get(a.key_of(item))) for item in a)
            return all(other is not None and self.equal(item, other) for item, other in pairs)
        return all(map(self.equal, a, b))

    def fingerprint(self, value: Any) -> Any:
        """Return a hashable key that is equal only for equal values."""
        self._step()
        if isinstance(value, list):
            return ("list", *map(self.fingerprint, value))
        if isinstance(value, dict):
            return frozenset((k, self.fingerprint(value[k])) for k in value)
        if isinstance(value, OptionalValue):
            return "optional", value.present, self.fingerprint(value.value)
        return value if is_number(value) or isinstance(value, str) else (type(value), value)


def equal(a: Any, b: Any) -> bool:
    """Implement CEL's `==`.

    Numbers are compared across numeric types. Other values of different types are unequal.
    """
    return Walk().equal(a, b)


def compare(a: Any, b: Any) -> int:
    """Compare two values, and return a negative number, zero or a positive number.

    Raises EvaluationError if their types have no ordering.
    """
    if isinstance(a, Timestamp) and isinstance(b, Timestamp):
        return _sign(a.ns, b.ns)
    if isinstance(a, Duration) and isinstance(b, Duration):
        return _sign(a.ns, b.ns)
    same = type(a) is type(b) and isinstance(a, str | bytes | bool)
    if same or (is_number(a) and is_number(b)):
        if (isinstance(a, float) and math.isnan(a)) or (isinstance(b, float) and math.isnan(b)):
            raise EvaluationError("NaN values cannot be ordered")
        return _sign(a, b)
    if hasattr(a, "compare_to") and type(a) is type(b):
        return int(a.compare_to(b))
    raise NoOverload()


def _sign(a: Any, b: Any) -> int:
    return int(a > b) - int(a < b)


def size_of(value: Any) -> int:
    """Return the cost of traversing a value: its length, or 1."""
    return len(value) if isinstance(value, str | bytes | list | dict) else 1
