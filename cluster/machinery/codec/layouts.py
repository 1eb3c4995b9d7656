"""Maps the protobuf field numbers of API types to JSON names, using the schema tables.

An embedded Go struct, such as a Volume's volumeSource, is a separate message in protobuf but part
of its parent in JSON. Its slot is `inline`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import cache

from cluster.machinery import schema
from cluster.machinery.codec.wire import BYTES

VERBS = "k8s.io.apimachinery.pkg.apis.meta.v1.Verbs"
"""A message that is a list in JSON."""
SPECIAL = frozenset(
    {
        schema.TIME,
        schema.MICRO_TIME,
        schema.QUANTITY,
        schema.INT_OR_STRING,
        schema.RAW_EXTENSION,
        schema.FIELDS_V1,
        "k8s.io.apimachinery.pkg.apis.meta.v1.Duration",
        VERBS,
        "k8s.io.api.authentication.v1.ExtraValue",
        "k8s.io.api.authorization.v1.ExtraValue",
        "k8s.io.api.certificates.v1.ExtraValue",
    }
    | {
        f"k8s.io.apiextensions_apiserver.pkg.apis.apiextensions.v1.{name}"
        for name in (
            "JSON",
            "JSONSchemaPropsOrArray",
            "JSONSchemaPropsOrBool",
            "JSONSchemaPropsOrStringArray",
        )
    }
)
"""Messages whose JSON form is not an object of their fields."""

SCALARS = frozenset({"string", "bytes", "bool", "int32", "int64", "double"})


@dataclass(frozen=True, slots=True)
class Slot:
    """One field of a protobuf message, with its JSON name and wire type.

    `keep_zero` says whether "", 0 and false are significant. Go encodes the zero value of every
    non-pointer field, so there it means unset. In a pointer field, a zero value was set explicitly.
    """

    name: str
    number: int
    wire: str
    label: str
    inline: bool = False
    keep_zero: bool = False


@dataclass(frozen=True, slots=True)
class MessageLayout:
    """The fields of a protobuf message, by field number. Inline fields are encoded last."""

    slots: dict[int, Slot]
    strings: dict[int, str]
    """The names of the strings that are unset if empty and have a one-byte tag, by that tag."""

    @classmethod
    def of(cls, slots: dict[int, Slot]) -> MessageLayout:
        strings = {
            number << 3 | BYTES: slot.name
            for number, slot in slots.items()
            if number < 16
            and (slot.wire, slot.label, slot.keep_zero) == ("string", "optional", False)
        }
        return cls(slots, strings)


def _label(field: schema.Field) -> str:
    if field.wire.startswith("map<"):
        return "map"
    return "repeated" if field.is_list and field.wire != VERBS else "optional"


def _keeps_zero(definition: schema.Definition, name: str, wire: str) -> bool:
    pointer = name in schema.pointers(definition.name)
    return pointer or (name in definition.written and wire not in ("string", "bytes"))


def _json_name(name: str, definition: schema.Definition) -> str | None:
    """Find the JSON name of a protobuf field.

    The names differ in JSONSchemaProps, where `ref` is `$ref` and `xKubernetesListType` is
    `x-kubernetes-list-type`.
    """
    dashed = re.sub(r"(?<=[a-z])(?=[A-Z])", "-", name).lower()
    return next((n for n in (name, f"${name}", dashed) if n in definition.fields), None)


@cache
def layout(type_name: str) -> MessageLayout:
    """Return a type's layout. Raises KeyError if the type is not in the tables."""
    definition = schema.definition(type_name)
    slots = {
        field.number: Slot(
            name,
            field.number,
            field.wire,
            _label(field),
            keep_zero=_keeps_zero(definition, name, field.wire),
        )
        for name, field in definition.fields.items()
        if field.number
    }
    for name, extra in definition.wire_only.items():
        slot = _wire_only_slot(name, extra, definition)
        if slot:
            slots[slot.number] = slot
    return MessageLayout.of(slots)


def _wire_only_slot(
    name: str, extra: schema.WireField, definition: schema.Definition
) -> Slot | None:
    """Return the slot for a protobuf field that has no number in the schema tables.

    Returns None if the field is newer than the schema. As in Kubernetes, such fields are skipped.
    """
    json_name = _json_name(name, definition)
    if json_name is not None:
        return Slot(json_name, extra.number, extra.wire, extra.label)
    if extra.label == "optional" and _is_inlined(extra.wire, definition):
        return Slot(name, extra.number, extra.wire, "optional", inline=True)
    return None


def _is_inlined(wire: str, definition: schema.Definition) -> bool:
    """Return whether the message's fields appear directly in the parent's JSON."""
    names = _all_names(wire)
    here = {name for name, field in definition.fields.items() if not field.number}
    return bool(names) and bool(names & here)


def _all_names(wire: str) -> set[str]:
    found = schema.find(wire)
    message = schema.message(wire)
    return set(found.fields) if found else set(message) if message else set()


@cache
def inline_layout(parent: str, wire: str) -> MessageLayout:
    """Return the layout of an embedded message, which uses its parent's JSON names and types."""
    if schema.find(wire) is not None:
        return layout(wire)
    definition = schema.definition(parent)
    message = schema.message(wire) or {}
    slots = {}
    for name, extra in message.items():
        if name in definition.fields:
            keep = _keeps_zero(definition, name, extra.wire)
            slots[extra.number] = Slot(name, extra.number, extra.wire, extra.label, keep_zero=keep)
    return MessageLayout.of(slots)
