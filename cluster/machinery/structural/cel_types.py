"""Converts structural schemas to CEL types, and objects to CEL values.

This follows `apiserver/pkg/cel`. Field names that are not valid CEL identifiers are escaped.
Expressions can access only the fields that the schema declares. Sizes are bounded by the schema or
by the maximum request size.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Mapping
from typing import Any

from cluster.machinery.cel import clock, types
from cluster.machinery.cel.errors import EvaluationError
from cluster.machinery.cel.estimate import MAX_REQUEST_BYTES
from cluster.machinery.cel.types import Type
from cluster.machinery.cel.values import MapList, SetList, Struct
from cluster.machinery.structural.formats import go_duration
from cluster.machinery.structural.schema import Structural

_RESERVED = frozenset(
    ("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function",
     "if", "import", "let", "loop", "package", "namespace", "return", "var", "void", "while")
)  # fmt: skip
_REACHABLE = re.compile(r"[A-Za-z_.\-/][A-Za-z0-9_.\-/]*")
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPED = re.compile("__|[.]|-|/")
_FORMATS = {"byte": types.BYTES, "date": types.TIMESTAMP, "date-time": types.TIMESTAMP,
            "datetime": types.TIMESTAMP, "duration": types.DURATION}  # fmt: skip
_LEAST_BYTES = {"int": 1, "double": 1, "bool": 4, "string": 2, "bytes": 2, "list": 2, "map": 2,
                "dyn": 1, types.TIMESTAMP.name: 21, types.DURATION.name: 3}  # fmt: skip
_KEY = Type("string", max_size=0)
"""The type of map keys. Upstream estimates them as empty, and public CRDs rely on that."""
_NAMES = ("name", "generateName")
SELF_TYPE = "selfType"


def escape(name: str) -> str | None:
    """Return a field's escaped name in CEL, or None if CEL cannot refer to the field."""
    if name in _RESERVED:
        return f"__{name}__"
    if not _REACHABLE.fullmatch(name):
        return None
    return _ESCAPED.sub(lambda match: _ESCAPES[match.group()], name)


def type_of(node: Structural) -> Type | None:
    """Return a node's CEL type, or None if CEL cannot access the node."""
    found: Type | None = node.cel_type or named_type(node, SELF_TYPE)
    node.cel_type = found
    return found


def named_type(node: Structural, name: str) -> Type | None:
    """Return a node's CEL type, using `name` as the type's name in error messages."""
    if node.int_or_string:
        return Type("dyn", max_size=_string_bytes(node.raw.get("maxLength")))
    if node.type == "string":
        return _string(node)
    if node.type in ("integer", "number", "boolean"):
        return {"integer": types.INT, "number": types.DOUBLE, "boolean": types.BOOL}[node.type]
    if node.type == "array":
        return _list(node, name)
    return _object(node, name) if node.type == "object" else None


def _string(node: Structural) -> Type:
    found = _FORMATS.get(node.raw.get("format") or "")
    most = node.raw.get("maxLength")
    if found is types.TIMESTAMP or found is types.DURATION:
        date = node.raw.get("format") == "date"
        size = 12 if date else 32
        return Type(found.name, max_size=size)
    if found is types.BYTES:
        return Type("bytes", max_size=MAX_REQUEST_BYTES - 2 if most is None else int(most))
    allowed = node.raw.get("enum")
    if allowed and most is None:
        return Type("string", max_size=max(len(str(each).encode()) for each in allowed))
    return Type("string", max_size=_string_bytes(most))


def _string_bytes(characters: float | None) -> int:
    return MAX_REQUEST_BYTES - 2 if characters is None else int(characters) * 4


def _list(node: Structural, name: str) -> Type | None:
    element = named_type(node.items, f"{name}.@idx") if node.items is not None else None
    if element is None:
        return None
    return types.list_of(element, max_items(node))


def max_items(node: Structural) -> int:
    """Return the maximum number of items or entries at a node."""
    key, overhead = ("maxItems", 1) if node.type == "array" else ("maxProperties", 6)
    most = node.raw.get(key)
    child = node.items if node.type == "array" else node.additional
    if most is not None or child is None:
        return int(most or 0)
    return (MAX_REQUEST_BYTES - 2) // (least_bytes(child) + overhead)


def least_bytes(node: Structural) -> int:
    """Return the size of the smallest JSON value that is valid at a node."""
    if node.type != "object" or node.additional is not None:
        if node.raw.get("format") == "date":
            return 12
        declared = type_of(node)
        return _LEAST_BYTES.get(declared.name if declared is not None else "dyn", 1)
    total = 2
    for name in node.raw.get("required") or ():
        child = node.properties.get(name)
        if child is not None and not child.has_default and type_of(child) is not None:
            total += len(name) + 4 + least_bytes(child)
    return total


def _object(node: Structural, name: str) -> Type | None:
    if node.additional is not None:
        value = named_type(node.additional, f"{name}.@elem")
        if value is None:
            return None
        return types.map_of(_KEY, value, max_items(node))
    fields: dict[str, Type] = {}
    for own, (escaped, child) in _cel_fields(node).items():
        if (found := named_type(child, f"{name}.{own}")) is not None:
            fields[escaped] = found
    if node.is_resource and not _declares_resource_fields(node):
        fields |= _resource_fields(name)
    return types.object_type(name, fields)


def _declares_resource_fields(node: Structural) -> bool:
    """Return whether the schema's limits for these fields count. Upstream needs all of them."""
    names = node.properties["metadata"].properties if "metadata" in node.properties else {}
    return node.properties.keys() >= {"apiVersion", "kind"} and names.keys() >= set(_NAMES)


def _resource_fields(name: str) -> dict[str, Type]:
    plain = Type("string", max_size=_string_bytes(None))
    metadata = types.object_type(f"{name}.metadata", dict.fromkeys(_NAMES, plain))
    return {"apiVersion": plain, "kind": plain, "metadata": metadata}


# -- values ------------------------------------------------------------------------------------


def value_of(value: Any, node: Structural) -> Any:
    """Convert a JSON value to the CEL value that its schema describes."""
    if value is None or node.int_or_string:
        return value
    if isinstance(value, dict):
        return _object_value(value, node)
    if isinstance(value, str):
        form = node.raw.get("format")
        return _text(value, form) if form and node.type == "string" else value
    if isinstance(value, list):
        return _list_value(value, node)
    if isinstance(value, bool):
        return value
    return float(value) if node.type == "number" else int(value)


def _text(value: str, form: str) -> Any:
    try:
        if form == "byte":
            return base64.b64decode(value, validate=True)
        if form in ("date-time", "datetime"):
            return clock.parse_timestamp(value)
        if form == "date":
            return clock.parse_timestamp(f"{value}T00:00:00Z")
        if form == "duration":
            return clock.parse_duration(go_duration(value))
    except (EvaluationError, binascii.Error, ValueError):
        return value  # schema validation reports the error
    return value


def _list_value(value: list[Any], node: Structural) -> list[Any]:
    items = value if node.items is None else [value_of(item, node.items) for item in value]
    if node.list_type == "set":
        return SetList(items)
    if node.list_type != "map":
        return list(items)
    found = MapList(items)
    fields = {} if node.items is None else _cel_fields(node.items)
    found.keys = tuple([fields[key][0] if key in fields else key for key in node.list_map_keys])
    return found


def _cel_fields(node: Structural) -> Mapping[str, tuple[str, Structural]]:
    if node.cel_fields is None:
        named = ((name, escape(name), child) for name, child in node.properties.items())
        node.cel_fields = {name: (escaped, child) for name, escaped, child in named if escaped}
    return node.cel_fields


def _object_value(value: dict[str, Any], node: Structural) -> dict[str, Any]:
    if node.additional is not None:
        return {name: value_of(item, node.additional) for name, item in value.items()}
    found, fields = Struct(), _cel_fields(node)
    for name, item in value.items():
        if name in fields:
            escaped, child = fields[name]
            is_plain = type(item) is str and "format" not in child.raw
            found[escaped] = item if is_plain else value_of(item, child)
    if node.is_resource:
        for name in ("apiVersion", "kind"):
            if name in value:
                found[name] = value[name]
        metadata = value.get("metadata") or {}
        names = {k: metadata[k] for k in _NAMES if k in metadata}
        found["metadata"] = Struct(found.get("metadata") or {}, **names)
    return found
