"""Checks objects against their schema for unknown fields, duplicate keys and wrong types.

Each type is compiled once into a tree of its allowed fields. Scalars need no entry.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

from cluster.machinery import limits, nulls, schema
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest
from cluster.machinery.typecheck import check_types

__all__ = ["check", "check_types", "duplicate_fields", "prune"]


_STEP = re.compile(r"([^.\[]+)|\[([0-9]{1,9})\]")
_EMPTY_STRUCTS = (".CustomResourceSubresourceStatus", ".BasicSchedulingPolicy")
"""The tables list a struct without fields as a free-form object."""


@dataclass(frozen=True, slots=True)
class _Struct:
    """The allowed fields of a type.

    `below` maps each field that holds structs to its container ("[]", "{}" or "") and its type
    name. It stores names instead of `_Struct` objects, because types can be recursive.
    """

    fields: frozenset[str]
    below: dict[str, tuple[str, str]]


def _is_struct(type_name: str) -> bool:
    definition = schema.find(type_name)
    return definition is not None and (not definition.scalar or type_name.endswith(_EMPTY_STRUCTS))


@cache
def _struct(type_name: str) -> _Struct | None:
    """Return the allowed fields of a type, or None if it is a scalar or has arbitrary content."""
    if not _is_struct(type_name):
        return None
    fields = schema.definition(type_name).fields
    below = {
        name: (entry.type[:2] if entry.is_list or entry.is_map else "", entry.element)
        for name, entry in fields.items()
        if _is_struct(entry.element)
    }
    return _Struct(frozenset(fields), below)


def check(obj: Mapping[str, Any], type_name: str) -> list[str]:
    """Return `unknown field "spec.foo"` for each unknown field."""
    found: list[str] = []
    struct = _struct(type_name)
    if struct is not None:
        _find_unknown(obj, struct, "", found, drop=False)
    return [f'unknown field "{path}"' for path in sorted(found)]


def in_document_order(obj: Any, duplicates: list[str], unknown: list[str]) -> list[str]:
    """Merge the findings as Go's JSON decoder reports them. An unknown field is no duplicate."""
    by_path = {text.partition('"')[2][:-1]: text for text in (*duplicates, *unknown)}
    positions: dict[int, dict[str, int]] = {}

    def position(path: str) -> list[int]:
        value, steps = obj, []
        for name, index in _STEP.findall(path):
            if index and isinstance(value, list) and int(index) < len(value):
                steps.append(int(index))
                value = value[int(index)]
            elif isinstance(value, dict) and name in value:
                if id(value) not in positions:
                    positions[id(value)] = {key: at for at, key in enumerate(value)}
                steps.append(positions[id(value)][name])
                value = value[name]
        return steps

    return [by_path[path] for path in sorted(by_path, key=position)]


def prune(obj: dict[str, Any], type_name: str) -> None:
    """Drop unknown fields and resolve nulls as Go does, in place."""
    nulls.resolve(obj, type_name)
    drop_unknown(obj, type_name)


def drop_unknown(obj: dict[str, Any], type_name: str) -> None:
    """Drop unknown fields in place."""
    struct = _struct(type_name)
    if struct is not None:
        _find_unknown(obj, struct, "", [], drop=True)


def _find_unknown(obj: Any, struct: _Struct, path: str, found: list[str], drop: bool) -> None:
    if not isinstance(obj, dict):
        return
    if not obj.keys() <= struct.fields:
        for name in sorted(obj.keys() - struct.fields):
            if len(found) < limits.MAX_CAUSES:
                found.append(path + name)
            if drop:
                del obj[name]
    below = struct.below
    for name, value in obj.items():
        if name in below and value:
            _descend(value, *below[name], path + name, found, drop)


def _descend(
    value: Any, container: str, type_name: str, path: str, found: list[str], drop: bool
) -> None:
    struct = _struct(type_name)
    assert struct is not None
    if container == "[]" and isinstance(value, list):
        for at, item in enumerate(value):
            _find_unknown(item, struct, f"{path}[{at}].", found, drop)
    elif container == "{}" and isinstance(value, dict):
        for key, item in value.items():
            _find_unknown(item, struct, f"{path}.{key}.", found, drop)
    elif not container:
        _find_unknown(value, struct, path + ".", found, drop)


class _DictWithDuplicates(dict[str, Any]):
    """A JSON object that records which keys occurred more than once."""

    repeated: tuple[str, ...]


def _marked(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    obj = _DictWithDuplicates(pairs)
    obj.repeated = ()
    if len(obj) < len(pairs):
        counts = Counter(name for name, _ in pairs)
        obj.repeated = tuple(name for name, count in counts.items() if count > 1)
    return obj


_ESCAPED_COLON = re.compile(rb"\\u003[aA]")


def _lost_no_key(body: bytes, value: Any) -> bool:
    """Return True if `body` certainly has no duplicate keys, given its decoded `value`.

    Each duplicate key that decoding drops takes at least one colon with it. Colons in strings count
    equally in the body and in the re-encoded value, unless the body escapes them.
    """
    if b"\\" in body and _ESCAPED_COLON.search(body):
        return False
    try:
        return json_codec.count(body, b":") == json_codec.count(json_codec.encode(value), b":")
    except TypeError:
        return False


def duplicate_fields(body: bytes, value: Any = None) -> list[str]:
    """Return `duplicate field "spec.y"` for each duplicate key in JSON text.

    `value` is the decoded body, if known. If it has as many keys as the text appears to have, there
    are no duplicates and the text is not parsed again.
    """
    if value is not None and _lost_no_key(body, value):
        return []
    large = len(body) > json_codec.MAX_ORJSON_TOKENS
    decoder: Any = json_codec.python_decoder if large else json.JSONDecoder
    try:
        value = decoder(object_pairs_hook=_marked).decode(body.decode())
    except (ValueError, RecursionError) as error:
        raise BadRequest(f"invalid JSON: {error}") from error
    found: list[str] = []
    _find_repeated(value, "", found)
    return [f'duplicate field "{path}"' for path in found]


def _find_repeated(value: Any, path: str, found: list[str]) -> None:
    if len(found) >= limits.MAX_CAUSES:
        return
    path = limits.shortened(path, limits.MAX_CAUSE_CHARS)
    if isinstance(value, _DictWithDuplicates):
        found.extend(path + name for name in value.repeated[: limits.MAX_CAUSES])
        for name, item in value.items():
            if isinstance(item, dict | list):
                _find_repeated(
                    item, f"{path}{name}." if isinstance(item, dict) else path + name, found
                )
    elif isinstance(value, list):
        for at, item in enumerate(value):
            _find_repeated(item, f"{path}[{at}].", found)
