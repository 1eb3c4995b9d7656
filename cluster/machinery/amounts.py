"""Normalizes the quantities and base64 values in an object.

The Go API server re-encodes both types: `0.5` becomes "500m", and wrapped base64 becomes one line.
"1Gi" and "1073741824" are both left unchanged, although they are equal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import Any

from cluster.machinery import quantity, schema
from cluster.machinery.codec import base64_codec
from cluster.machinery.meta import Object

BYTES = "string:byte"


@dataclass(slots=True)
class _Struct:
    """The fields of a struct that contain a given scalar type. Most structs have no such fields.

    `single` lists the scalar fields, and `many` lists the fields that are lists or maps of scalars.
    `below` lists the nested structs, each with its container: "", "[]" or "{}".
    """

    single: tuple[str, ...] = ()
    many: tuple[str, ...] = ()
    below: tuple[tuple[str, str, _Struct], ...] = ()
    rounds: bool = False
    """Whether its maps are resource lists, which upstream rounds up to thousandths."""


@cache
def _struct(type_name: str, scalar: str = schema.QUANTITY) -> _Struct:
    fields = schema.definition(type_name).fields
    having = {name: field for name, field in fields.items() if _has(field.element, scalar)}
    amounts = {name for name, field in having.items() if field.element == scalar}
    return _Struct(
        tuple(name for name in amounts if having[name].type == scalar),
        tuple(name for name in amounts if having[name].type != scalar),
        tuple(
            (name, field.type.removesuffix(field.element), _struct(field.element, scalar))
            for name, field in having.items()
            if name not in amounts
        ),
        rounds=scalar == schema.QUANTITY and type_name.startswith("k8s.io.api.core."),
    )


@cache
def _has(type_name: str, scalar: str) -> bool:
    fields = (field for each in schema.reachable(type_name) for field in each.fields.values())
    return type_name == scalar or any(field.element == scalar for field in fields)


def rewrite(obj: Object, type_name: str, by: Callable[[Any], Any] = quantity.canonical) -> None:
    """Apply the function `by` to each quantity in an object, in place.

    The object's field types must already have been checked.
    """
    _rewrite(obj, _struct(type_name), by)


def unwrap(obj: Object, type_name: str) -> None:
    """Remove the line breaks from byte values, in place."""
    _rewrite(obj, _struct(type_name, BYTES), base64_codec.unwrap)


def _rewrite(obj: Object, struct: _Struct, by: Callable[[Any], Any]) -> None:
    for name in struct.single:
        if name in obj:
            obj[name] = by(obj[name])
    for name in struct.many:
        if name in obj:
            amounts = obj[name]
            for key in _places(amounts):
                amounts[key] = by(_rounded(amounts[key]) if struct.rounds else amounts[key])
    for name, container, inner in struct.below:
        if name in obj:
            value = obj[name]
            if not container:
                _rewrite(value, inner, by)
                continue
            for item in value if container == "[]" else value.values():
                _rewrite(item, inner, by)


@lru_cache(maxsize=4096)
def _rounded(amount: str | int | float) -> str | int | float:
    nano = quantity.milli(amount) * 10**6
    return amount if nano == quantity.parse(amount) else quantity.format(nano)


def respell(old: Object, new: Object, type_name: str) -> None:
    """Rewrite each quantity in `old` in the notation of `new` if the two amounts are equal."""
    _respell(old, new, _struct(type_name))


def _respell(old: Object, new: Object, struct: _Struct) -> None:
    _take_over(old, new, [name for name in struct.single if name in old and name in new])
    for name in struct.many:
        before, after = old.get(name) or {}, new.get(name) or {}
        _take_over(before, after, _shared(before, after))
    for name, container, inner in struct.below:
        before, after = old.get(name), new.get(name)
        if not before or not after or before == after:
            continue
        for one, other in _pairs(before, after, container):
            _respell(one, other, inner)


def _take_over(old: Any, new: Any, keys: Iterable[Any]) -> None:
    for key in keys:
        if quantity.parse(old[key]) == quantity.parse(new[key]):
            old[key] = new[key]


def _pairs(before: Any, after: Any, container: str) -> Iterable[tuple[Object, Object]]:
    """Pair up the old and new structs that have the same list index or map key."""
    if not container:
        return [(before, after)]
    return [(before[key], after[key]) for key in _shared(before, after)]


def _shared(before: Any, after: Any) -> Iterable[Any]:
    """Return the indexes or keys that two lists or maps have in common."""
    return [place for place in _places(before) if place in _places(after)]


def _places(value: Any) -> Any:
    """Return the indexes of a list or the keys of a map."""
    return range(len(value)) if isinstance(value, list) else value
