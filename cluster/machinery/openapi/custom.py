"""Converts the schemas of custom resources for OpenAPI documents.

OpenAPI v3 accepts structural schemas almost unchanged. OpenAPI v2 has no `nullable`, logical
junctors or union types, and kubectl rejects fields that a schema's properties do not list. As in
upstream's `controller/openapi/builder`, any part that v2 cannot express is left unconstrained.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.machinery import schema
from cluster.machinery.openapi import schemas
from cluster.machinery.resources import Resource

Document = dict[str, Any]
Names = Mapping[tuple[str, str], str]
"""Schema names of custom kinds, by (apiVersion, kind)."""

LIST_META = schema.LIST_META
PRESERVE, EMBEDDED = "x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"
_TYPE_META = {
    "apiVersion": "APIVersion defines the versioned schema of this representation of an object.",
    "kind": "Kind is a string value representing the REST resource this object represents.",
}
_METADATA = "Standard object's metadata."
_V2_KEPT = (
    "description", "type", "format", "title", "default", "maximum", "exclusiveMaximum", "minimum",
    "exclusiveMinimum", "maxLength", "minLength", "pattern", "maxItems", "minItems", "multipleOf",
    "enum", "maxProperties", "minProperties", "required", "items", "properties",
    "additionalProperties", "example",
)  # fmt: skip
_ANYTHING = ("default", "example", "items", "additionalProperties")
"""Keywords whose empty value is significant."""
_EITHER = [{"type": "integer"}, {"type": "string"}]


@dataclass(frozen=True, slots=True)
class CustomSchema:
    """One version of a CRD, with its `openAPIV3Schema`."""

    resource: Resource
    raw: Mapping[str, Any]
    selectable: Sequence[str] = ()


def name_of(resource: Resource, kind: str = "") -> str:
    """Return a name such as `com.example.stable.v1.CronTab`: reversed group, version and kind."""
    turned = ".".join(reversed(resource.group.split(".")))
    return f"{turned}.{resource.version}.{kind or resource.kind}"


def names(custom: Sequence[CustomSchema]) -> Names:
    """Return the schema names of the kinds and their lists."""
    found = {}
    for each in custom:
        resource = each.resource
        for kind in (resource.kind, resource.list_kind):
            found[resource.api_version, kind] = name_of(resource, kind)
    return found


def refer(kind: tuple[str, str], named: Names, reference: schemas.Reference) -> Document:
    """Return a reference to the schema of `kind`, a built-in or custom (apiVersion, kind)."""
    if kind in named:
        return {"$ref": reference(named[kind])}
    found = schema.type_for(*kind)
    return {"$ref": reference(schemas.public_name(found))} if found else {"type": "object"}


def definitions(
    custom: Sequence[CustomSchema], reference: schemas.Reference, version_2: bool = False
) -> Document:
    """Return the schemas of each kind and its list, by name."""
    found: Document = {}
    for each in custom:
        resource = each.resource
        paths = [{"fieldPath": path} for path in each.selectable]
        selectable = {"x-kubernetes-selectable-fields": paths} if paths else {}
        found[name_of(resource)] = _kind(each, reference, version_2) | selectable
        found[name_of(resource, resource.list_kind)] = (
            _list(resource, reference, version_2) | selectable
        )
    return found


def _kind(custom: CustomSchema, reference: schemas.Reference, version_2: bool) -> Document:
    resource, raw = custom.resource, custom.raw
    gvk = schemas.gvk(resource.group, resource.version, resource.kind)
    body: Document = {"type": "object"}
    if not (version_2 and raw.get(PRESERVE)):
        body = _node(raw, reference, version_2)
        body["properties"] = {**body.get("properties", {}), **_resource(reference, version_2)}
    return {**body, "x-kubernetes-group-version-kind": [gvk]}


def _resource(
    reference: schemas.Reference, version_2: bool, metadata: str = schema.OBJECT_META
) -> Document:
    """Return the apiVersion, kind and metadata properties."""
    fields: Document = {n: {"type": "string", "description": t} for n, t in _TYPE_META.items()}
    pointer = {"$ref": reference(schemas.public_name(metadata))}
    beside = pointer if version_2 else {"allOf": [pointer]}  # in v3, $ref cannot have siblings
    return {**fields, "metadata": {"description": _METADATA, **beside}}


def _list(resource: Resource, reference: schemas.Reference, version_2: bool) -> Document:
    gvk = schemas.gvk(resource.group, resource.version, resource.list_kind)
    items = {"type": "array", "items": {"$ref": reference(name_of(resource))}}
    return {
        "description": f"{resource.list_kind} is a list of {resource.kind}",
        "type": "object",
        "required": ["items"],
        "properties": {
            **_resource(reference, version_2, LIST_META),
            "items": {"description": f"List of {resource.plural}.", **items},
        },
        "x-kubernetes-group-version-kind": [gvk],
    }


def _node(raw: Mapping[str, Any], reference: schemas.Reference, version_2: bool) -> Document:
    """Convert a schema recursively."""
    found = _v2(raw) if version_2 else _v3(raw)
    if "properties" in found:
        properties = found["properties"].items()
        found["properties"] = {n: _node(each, reference, version_2) for n, each in properties}
    for name in ("items", "additionalProperties"):
        if isinstance(found.get(name), Mapping):
            found[name] = _node(found[name], reference, version_2)
    if raw.get(EMBEDDED) and not (version_2 and raw.get(PRESERVE)):
        found["properties"] = {**found.get("properties", {}), **_resource(reference, version_2)}
        named = found.get("required") or []
        found["required"] = [*named, *(n for n in ("kind", "apiVersion") if n not in named)]
    return found


def _v3(raw: Mapping[str, Any]) -> Document:
    """Drop empty values, which Go clients would omit when they write the schema back."""
    found = {n: value for n, value in raw.items() if n in _ANYTHING or value not in ([], {}, "")}
    if raw.get("x-kubernetes-int-or-string"):
        if "anyOf" not in found:
            found["anyOf"] = _EITHER
        elif found["anyOf"] != _EITHER:
            found["allOf"] = [{"anyOf": _EITHER}, *found.get("allOf", ())]
    return found


def _v2(raw: Mapping[str, Any]) -> Document:
    """Remove the parts of a schema that OpenAPI v2 cannot express."""
    found = {k: v for k, v in raw.items() if k in _V2_KEPT or k.startswith("x-kubernetes-")}
    if raw.get("nullable") or raw.get(PRESERVE):
        found.pop("items", None)
        found.pop("properties", None)
    if raw.get("nullable") or (found.get("type") == "array" and "items" not in found):
        found.pop("type", None)
    if raw.get(PRESERVE) and found.get("type") == "object":
        del found["type"]
    if found.get("additionalProperties") is True:
        found["additionalProperties"] = {}
    below = found.get("properties") or {}
    needed = [n for n in found.pop("required", ()) if not (below.get(n) or {}).get("nullable")]
    return {**found, "required": needed} if needed else found
