"""Normalizes an object as if it had been decoded into upstream's Go structs and re-encoded.

Empty fields with `omitempty` are dropped, so `labels: {}`, `hostNetwork: false` and `value: ""` are
not stored and do not count as changes. Fields that Go always serializes are added with their zero
values, so that a JSON patch finds `metadata` in every pod template. Timestamps are converted to
UTC. The fields that Go serializes as null stay absent until `null_fields` adds them.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import dataclass
from functools import cache
from itertools import zip_longest
from typing import Any

from cluster.machinery import meta, schema

_PLAIN = frozenset(
    {"string", "string:byte", "boolean", "integer:int32", "integer:int64", "number:double"}
)
_NOT_FILLED = {
    "k8s.io.api.core.v1.ISCSIVolumeSource": "lun",
    "k8s.io.api.core.v1.ResourceFieldSelector": "divisor",
}
"""Stored pod templates lack these fields. During a rolling upgrade, the controllers of an earlier
release would take an added zero for a new template, and replace all pods. Go clients add the zeros
to every object that they write back, so `equality` treats a zero like a missing field."""
_INVALID_IF_EMPTY = {
    "k8s.io.api.autoscaling.v2.HPAScalingRules": ("policies",),
    "k8s.io.api.core.v1.EphemeralContainer": ("ports", "resizePolicy", "restartPolicyRules"),
}
"""Upstream's validation rejects these lists if they are present but empty."""
_ZEROS: dict[str, Any] = {
    "string": "", "boolean": False, "integer:int32": 0, "integer:int64": 0,
    schema.QUANTITY: "0", schema.INT_OR_STRING: 0,
}  # fmt: skip
_TIME_LENGTHS = {schema.TIME: 20, schema.MICRO_TIME: 27}


@dataclass(slots=True)
class _Struct:
    omitted: frozenset[str]
    """The fields that are dropped if they are empty."""
    zeros: dict[str, Any]
    """The fields that are added if they are missing."""
    below: dict[str, tuple[str, str]]
    """The container ("[]", "{}" or "") and the type name of each field that holds structs."""
    times: tuple[tuple[str, int], ...]
    """The timestamp fields, with the length of their canonical text."""


@cache
def _struct(type_name: str) -> _Struct:
    definition = schema.definition(type_name)
    fields = definition.fields
    # Until it is stored, an empty list differs from null for field ownership and webhooks.
    lists = (n for n in definition.nullable if definition.gvks or n in definition.required)
    kept = {
        *definition.written,
        *lists,
        *schema.pointers(type_name),
        *_INVALID_IF_EMPTY.get(type_name, ()),
    }
    return _Struct(
        frozenset(
            name
            for name, entry in fields.items()
            if name not in kept and (entry.is_list or entry.is_map or entry.type in _PLAIN)
        ),
        {n: zero for n, zero in zeros(type_name).items() if n != _NOT_FILLED.get(type_name)},
        {
            name: (entry.type.removesuffix(entry.element), entry.element)
            for name, entry in fields.items()
            if (inner := schema.find(entry.element)) is not None and not inner.scalar
        },
        tuple((n, size) for n, f in fields.items() if (size := _TIME_LENGTHS.get(f.element))),
    )


def zeros(type_name: str) -> dict[str, Any]:
    """Return the zero value of each field that Go always serializes. Structs give `{}`."""
    definition = schema.definition(type_name)
    return {name: _ZEROS.get(definition.fields[name].type, {}) for name in definition.written}


def zero_status(obj: dict[str, Any]) -> dict[str, Any]:
    """Return the empty status that upstream gives a new object of this kind."""
    status: dict[str, Any] = {}
    type_name = schema.type_for(obj.get("apiVersion", ""), obj.get("kind", ""))
    if type_name is not None and "status" in _struct(type_name).below:
        drop(status, _struct(type_name).below["status"][1])
    return status


def drop(
    obj: dict[str, Any],
    type_name: str,
    only: Container[str] | None = None,
    normal: dict[str, Any] | None = None,
) -> None:
    """Normalize an object in place. Its field types must already have been checked.

    If `obj` is a partial object, `only` names the fields to consider. Parts that equal those of
    the normalized object `normal` are skipped.
    """
    struct = _struct(type_name)
    if not all(obj.values()):
        for name in [name for name, value in obj.items() if not value and name in struct.omitted]:
            del obj[name]
    for name in struct.zeros:
        if name not in obj and (only is None or name in only):
            obj[name] = {} if name in struct.below else struct.zeros[name]
    for name, length in struct.times:
        if isinstance(found := obj.get(name), dict):
            obj[name] = {key: _in_utc(text, length) for key, text in found.items()}
        elif found and len(found) != length:
            obj[name] = _in_utc(found, length)
    below = struct.below
    for name, value in obj.items():
        if name in below and value is not None:
            container, inner = below[name]
            other = normal.get(name) if normal else None
            if value == other:
                continue
            if not container:
                drop(value, inner, None, other)
                continue
            for item in value if container == "[]" else value.values():
                if item is not None:
                    drop(item, inner)


def unfilled_fields(
    obj: meta.Object, other: meta.Object, type_name: str
) -> Iterator[tuple[meta.Object, meta.Object, meta.Object]]:
    """Find the fields that Go always serializes but `drop` does not add, where two objects differ.

    Yields the struct of `obj`, its counterpart in `other` or `{}`, and the field with its zero.
    """
    if name := _NOT_FILLED.get(type_name):
        yield obj, other, {name: zeros(type_name)[name]}
    for name, container, inner in _paths_to_unfilled(type_name):
        value = obj.get(name)
        if not value or value == other.get(name):
            continue
        if not container:
            yield from unfilled_fields(value, other.get(name) or {}, inner)
            continue
        for item, counterpart in zip_longest(value, other.get(name) or ()):
            if item and item != counterpart:
                yield from unfilled_fields(item, counterpart or {}, inner)


@cache
def _paths_to_unfilled(type_name: str) -> list[tuple[str, str, str]]:
    return [
        (name, container, inner)
        for name, (container, inner) in _struct(type_name).below.items()
        if any(each.name in _NOT_FILLED for each in schema.reachable(inner))
    ]


def _in_utc(text: str, length: int) -> str:
    try:
        seconds, micros = divmod(meta.parse_micros(text), 10**6)
        return f"{meta.format_time(seconds)[:-1]}.{micros:06d}"[: length - 1] + "Z"
    except (ValueError, OverflowError, TypeError):  # The year is out of range in UTC, or null.
        return text
