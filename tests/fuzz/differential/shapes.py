"""One description of built-in and custom types, from the schema tables or an OpenAPI schema."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, cached_property
from typing import Any

from cluster.machinery import schema

_SCALARS = {
    schema.QUANTITY: "quantity",
    schema.TIME: "time",
    schema.MICRO_TIME: "microtime",
    schema.INT_OR_STRING: "int-or-string",
    "string:byte": "bytes",
}
_CLIENT_METADATA = ("labels", "annotations", "finalizers", "ownerReferences", "generateName")


@dataclass(frozen=True)
class Shape:
    """`kind` is struct, map, list, any, or the name of a scalar type."""

    kind: str
    load_fields: Callable[[], dict[str, Shape]] = dict  # Lazy, because types are recursive.
    element: Shape | None = None
    required: tuple[str, ...] = ()
    enum: tuple[Any, ...] = ()
    merge_key: str = ""

    @cached_property
    def fields(self) -> dict[str, Shape]:
        return self.load_fields()


ANY = Shape("any")


@cache
def of_type(type_: str, enum: tuple[str, ...] = (), merge_key: str = "") -> Shape:
    """Return the shape of a type of the schema tables."""
    if type_[:2] in ("[]", "{}"):
        kind = "list" if type_[:2] == "[]" else "map"
        return Shape(kind, element=of_type(type_[2:], enum), merge_key=merge_key)
    if type_ in _SCALARS:
        return Shape(_SCALARS[type_])
    definition = schema.find(type_)
    if definition is None:
        return Shape(type_.partition(":")[0], enum=enum)
    if type_.endswith((".JSONSchemaPropsOrArray", ".JSONSchemaPropsOrBool")):
        return of_type(type_.rpartition("Or")[0])
    if definition.scalar:
        return Shape("map", element=ANY) if definition.scalar == "object" else ANY
    names = _CLIENT_METADATA if type_ == schema.OBJECT_META else sorted(definition.fields)
    if definition.gvks:
        names = [name for name in names if name not in ("apiVersion", "kind")]

    def load_fields() -> dict[str, Shape]:
        fields = {name: definition.fields[name] for name in names}
        return {n: of_type(f.type, f.enum, f.patch_merge_key) for n, f in fields.items()}

    return Shape("struct", load_fields, required=definition.required)


def of_schema(node: dict[str, Any], *, is_root: bool = False) -> Shape:
    """Return the shape of a custom resource's schema."""
    if "properties" in node:
        fields = {name: of_schema(below) for name, below in node["properties"].items()}
        if is_root or node.get("x-kubernetes-embedded-resource"):
            fields["metadata"] = of_type(schema.OBJECT_META)
        return Shape("struct", lambda: fields, required=tuple(node.get("required", ())))
    if "items" in node:
        return Shape("list", element=of_schema(node["items"]))
    if node.get("type") == "object":
        return Shape("map", element=of_schema(node.get("additionalProperties", {})))
    if node.get("x-kubernetes-int-or-string"):
        return Shape("int-or-string")
    kind = {"date-time": "time", "byte": "bytes"}.get(node.get("format", ""), node.get("type"))
    return Shape(kind, enum=tuple(node.get("enum", ()))) if kind else ANY
