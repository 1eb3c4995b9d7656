"""Adds and removes the fields that Go serializes as null if they are unset.

Clients index such fields, for example an Event's `lastTimestamp`, so every object that leaves the
API server has them. The store and the write path omit them: "unset" then has one representation,
and the servers of an earlier release can share the store during an upgrade.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from typing import Any

from cluster.machinery import schema
from cluster.machinery.meta import Object

_MISSING = object()
_ALWAYS_SET = ("k8s.io.api.core.v1.GRPCAction", "k8s.io.api.discovery.v1.Endpoint")
"""Their nullable fields have a default or are required, so containers and endpoints are skipped."""


@dataclass(frozen=True, slots=True)
class NullFields:
    """The nullable fields of a struct type, and the fields that lead to more of them.

    The methods skip values of an unexpected type, because an earlier release may have stored them.
    """

    names: tuple[str, ...]
    collections: tuple[str, ...]
    """The lists and maps among `names`."""
    below: dict[str, NullFields]
    maps: frozenset[str]
    """The fields of `below` that are maps of structs."""

    def added(self, obj: Object, is_stored: bool = True) -> Object:
        """Return an object with its nulls. Unchanged parts are shared, and `obj` is not modified.

        Upstream stores objects as protobuf, which has no empty lists. If `is_stored` is set, an
        empty list therefore becomes null too.
        """
        result = obj
        for name in self.collections:
            if is_stored and not obj.get(name, _MISSING):
                # The null goes last, so that an empty and a missing list give the same bytes.
                result = {key: value for key, value in result.items() if key != name}
        for name in self.names:
            if name not in result:
                result = {**result, name: None}
        for name in self.below:
            if name not in obj:
                continue
            value = result[name]
            inner = self.below[name]
            filled: Any
            if type(value) is list:
                filled = inner._added_to_items(value, is_stored)
            elif type(value) is not dict:
                continue
            elif name in self.maps:
                items = inner._added_to_items(list(value.values()), is_stored)
                filled = dict(zip(value, items, strict=True))
            else:
                filled = inner.added(value, is_stored)
            if filled is not value:
                result = {**result, name: filled}
        return result

    def _added_to_items(self, items: list[Any], is_stored: bool) -> list[Any]:
        result = items
        for index, item in enumerate(items):
            if type(item) is dict and (filled := self.added(item, is_stored)) is not item:
                if result is items:
                    result = items.copy()
                result[index] = filled
        return result

    def remove(self, obj: Object) -> None:
        """Remove the nulls that `added` adds, in place."""
        for name in self.names:
            if obj.get(name, _MISSING) is None:
                del obj[name]
        for name in self.below:
            if name not in obj:
                continue
            value = obj[name]
            inner = self.below[name]
            if type(value) is dict and name in self.maps:
                value = list(value.values())
            if type(value) is dict:
                inner.remove(value)
            elif type(value) is list:
                for item in value:
                    if type(item) is dict:
                        inner.remove(item)


NONE = NullFields((), (), {}, frozenset())


@cache
def of_type(type_name: str) -> NullFields:
    """Return the nullable fields of an API type, or `NONE` if it has none at any depth."""
    if not _reaches_null(type_name):
        return NONE
    definition = schema.definition(type_name)
    fields = definition.fields
    below = {name: of_type(f.element) for name, f in fields.items() if _reaches_null(f.element)}
    return NullFields(
        definition.nullable,
        tuple(name for name in definition.nullable if fields[name].is_list or fields[name].is_map),
        below,
        frozenset(name for name in below if fields[name].is_map),
    )


@cache
def _reaches_null(type_name: str) -> bool:
    return any(
        each.nullable and each.name not in _ALWAYS_SET for each in schema.reachable(type_name)
    )


def of_kind(api_version: str, kind: str) -> NullFields:
    """Return the nullable fields of a built-in kind, or `NONE` for any other kind."""
    type_name = schema.type_for(api_version, kind)
    return NONE if type_name is None else of_type(type_name)


def _of_object(obj: Object) -> NullFields:
    return of_kind(str(obj.get("apiVersion")), str(obj.get("kind")))


def added(obj: Object, *, is_stored: bool = True) -> Object:
    """Return an object of any kind with its nulls. See `NullFields.added`."""
    return _of_object(obj).added(obj, is_stored)


def remove(obj: Object) -> None:
    """Remove the nulls that `added` adds to an object of any kind, in place."""
    _of_object(obj).remove(obj)


def with_empty_lists(obj: Object) -> Object:
    """Return an object with `[]` for each nullable list that is unset, except inside lists."""
    return _with_empty_lists(obj, _of_object(obj))


def _with_empty_lists(obj: Object, fields: NullFields) -> Object:
    result: Object = {name: [] for name in fields.collections} | obj
    for name, inner in fields.below.items():
        if isinstance(obj.get(name), dict) and name not in fields.maps:
            result[name] = _with_empty_lists(obj[name], inner)
    return result
