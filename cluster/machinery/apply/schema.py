"""The schema for field management: which values are atomic, and how lists and maps merge.

`builtin` derives it from the schema tables, and `custom` from structural schemas.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

Object = dict[str, Any]


class Leaf:
    """A scalar, or an atomic list, map or struct."""


@dataclass(slots=True)
class ListType:
    """A list whose items are owned individually, identified by `keys` or else by value."""

    item: Type
    keys: tuple[str, ...] = ()
    defaults: Mapping[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class MapType:
    """A struct with `fields`, a map whose values are `rest`, or both. `rest` None: no others.

    `zeros` has the fields that Go always serializes, each with the value that it has when it is
    unset: a zero, `{}` or None. Such a field is never added or removed; it only changes.
    """

    fields: dict[str, Type] = field(default_factory=dict)
    rest: Type | None = None
    zeros: Mapping[str, Any] = field(default_factory=dict)
    untyped: bool = False
    """Whether a value in it can have any type, so that `true` must be distinguished from 1."""

    def below(self, name: str) -> Type:
        """Return a field's type. The type of an unknown field is deduced from its value."""
        return self.fields.get(name) or self.rest or ANY


class Any_:
    """Upstream's deduced type: maps are granular, and everything else is a leaf."""


Type = Leaf | ListType | MapType | Any_

LEAF = Leaf()
ANY = Any_()
OPEN = MapType(rest=ANY, untyped=True)


def resolve(kind: Type, value: Any) -> Type:
    """Return the type with which to descend into a value, or LEAF if it is atomic."""
    if isinstance(kind, MapType):
        return kind if isinstance(value, dict) else LEAF
    if isinstance(kind, ListType):
        return kind if isinstance(value, list) else LEAF
    if isinstance(kind, Any_):
        return OPEN if isinstance(value, dict) else LEAF
    return kind


class Versions(Protocol):
    """The versions of one kind. Managers may have written through any of them."""

    def type_of(self, api_version: str, kind: str) -> MapType | None:
        """Return the type in a version, or None if the version is no longer served."""
        ...

    def convert(self, obj: Object, api_version: str) -> Object:
        """Convert the object to another version that `type_of` knows."""
        ...
