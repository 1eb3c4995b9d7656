"""Checks that an `openAPIV3Schema` is structural (KEP-1979), with upstream's error messages."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from cluster.machinery import regex
from cluster.machinery.structural.schema import ROOT_FIELDS, Raw
from cluster.machinery.validators.field import ErrorList

MAX_DEPTH = 100
MAX_JUNCTORS = 30
"""Maximum nesting of logical junctors. Upstream limits it only by the request size."""
TYPES = ("array", "boolean", "integer", "number", "object", "string")
UNSUPPORTED = {
    "id": "id is not supported",
    "additionalItems": "additionalItems is not supported",
    "patternProperties": "patternProperties is not supported",
    "definitions": "definitions is not supported",
    "dependencies": "dependencies is not supported",
    "$ref": "$ref is not supported",
    "$schema": "$schema is not supported",
}
JUNCTORS = ("allOf", "anyOf", "oneOf")
STRUCTURE_ONLY = {
    "type": "empty", "title": "empty", "description": "empty", "nullable": "false",
    "default": "undefined", "additionalProperties": "undefined",
    "x-kubernetes-preserve-unknown-fields": "false", "x-kubernetes-embedded-resource": "false",
    "x-kubernetes-int-or-string": "false", "x-kubernetes-list-map-keys": "empty",
    "x-kubernetes-list-type": "undefined", "x-kubernetes-map-type": "undefined",
    "x-kubernetes-validations": "empty",
}  # fmt: skip
"""Keywords that are forbidden inside junctors, with the value that the message requires."""
INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]


def check(raw: Raw, path: str, errors: ErrorList) -> None:
    """Append every reason to reject the schema. `path` is the path of the schema itself."""
    _node(raw, path, errors, _NodeContext(root=True, level="root"))


@dataclass(frozen=True, slots=True)
class _NodeContext:
    """The position of a schema node, as far as it affects validation.

    It records the node's depth, the wording of the error for a missing type, whether the node
    describes a resource's apiVersion, kind or metadata, and the reason if defaults are forbidden
    there.
    """

    level: str
    root: bool = False
    depth: int = 0
    inside_meta: bool = False
    no_defaults: str = ""

    def below(self, level: str, **changes: Any) -> _NodeContext:
        return replace(self, level=level, root=False, depth=self.depth + 1, **changes)

    def property(self, raw: Raw, name: str) -> _NodeContext:
        """Return the context of a property of the object that `raw` describes."""
        resource = self.root or raw.get("x-kubernetes-embedded-resource")
        if not resource or name not in ROOT_FIELDS:
            return self.below("object fields")
        reason = f"in top-level {name}" if self.root else self.no_defaults
        return self.below("object fields", inside_meta=True, no_defaults=reason)

    def value(self) -> _NodeContext:
        """Return the context of a map's values. Inside metadata, they cannot have defaults."""
        if not self.inside_meta:
            return self.below("object fields")
        reason = "inside additionalProperties applying to object metadata"
        return self.below("object fields", no_defaults=reason)


def _node(raw: Any, path: str, errors: ErrorList, place: _NodeContext) -> None:
    if not isinstance(raw, Mapping):
        errors.invalid(path, raw, "must be a schema object")
        return
    if place.depth > MAX_DEPTH:
        errors.invalid(path, "", f"must not be nested more than {MAX_DEPTH} levels deep")
        return
    _keywords(raw, path, errors)
    if place.no_defaults and raw.get("default") is not None:
        errors.forbidden(f"{path}.default", f"must not be set {place.no_defaults}")
    _type(raw, path, errors, place)
    _extensions(raw, path, errors, place)
    _resource_fields(raw, path, errors, place)
    _list(raw, path, errors)
    _children(raw, path, errors, place)
    _values(raw, path, errors, raw if place.root else None, path)


def _keywords(raw: Raw, path: str, errors: ErrorList) -> None:
    for name, text in UNSUPPORTED.items():
        if raw.get(name):
            errors.forbidden(f"{path}.{name}", text)
    if raw.get("uniqueItems"):
        text = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        errors.forbidden(f"{path}.uniqueItems", text)
    if isinstance(raw.get("items"), list) and (raw["items"] or raw.get("type") == "array"):
        errors.forbidden(f"{path}.items", "items must be a schema object and not an array")
    if raw.get("pattern"):
        try:
            regex.compile(raw["pattern"])
        except regex.RegexError as error:
            text = f"must be a valid regular expression, but isn't: {error}"
            errors.invalid(f"{path}.pattern", raw["pattern"], text)


def _type(raw: Raw, path: str, errors: ErrorList, place: _NodeContext) -> None:
    type_ = raw.get("type") or ""
    if type_ == "null":
        errors.forbidden(
            f"{path}.type", "type cannot be set to null, use nullable as an alternative"
        )
    elif type_ and type_ not in TYPES:
        errors.not_supported(f"{path}.type", type_, TYPES)
    free = any(
        raw.get(f"x-kubernetes-{name}")
        for name in ("int-or-string", "preserve-unknown-fields", "embedded-resource")
    )
    if place.root:
        if type_ != "object" and (type_ or not free):
            _root_type(type_, path, errors)
        if raw.get("nullable"):
            errors.forbidden(f"{path}.nullable", "nullable cannot be true at the root")
        return
    if not type_ and not free:
        errors.required(f"{path}.type", f"must not be empty for specified {place.level}")


def _root_type(type_: str, path: str, errors: ErrorList) -> None:
    if not type_:
        errors.required(f"{path}.type", "must not be empty at the root")
    else:
        errors.invalid(f"{path}.type", type_, "must be object at the root")


def _extensions(raw: Raw, path: str, errors: ErrorList, place: _NodeContext) -> None:
    if raw.get("x-kubernetes-preserve-unknown-fields") is False:
        name = "x-kubernetes-preserve-unknown-fields"
        errors.invalid(f"{path}.{name}", False, "must be true or undefined")
    if raw.get("x-kubernetes-int-or-string"):
        _int_or_string(raw, path, errors)
    if raw.get("x-kubernetes-embedded-resource"):
        _embedded(raw, path, errors, place)


def _int_or_string(raw: Raw, path: str, errors: ErrorList) -> None:
    if raw.get("x-kubernetes-preserve-unknown-fields"):
        name = "x-kubernetes-preserve-unknown-fields"
        errors.invalid(
            f"{path}.{name}", True, "must be false if x-kubernetes-int-or-string is true"
        )


def _embedded(raw: Raw, path: str, errors: ErrorList, place: _NodeContext) -> None:
    name = "x-kubernetes-embedded-resource"
    if place.inside_meta:
        errors.forbidden(f"{path}.{name}", "must not be used inside of resource meta")
    if raw.get("x-kubernetes-int-or-string"):
        text = "must be false if x-kubernetes-int-or-string is true"
        errors.invalid(f"{path}.{name}", True, text)
    if raw.get("type") not in ("object", None, ""):
        errors.invalid(f"{path}.type", raw["type"], f"must be object if {name} is true")
    elif not raw.get("type"):
        errors.required(f"{path}.type", f"must be object if {name} is true")
    if raw.get("additionalProperties") is not None:
        text = f"must not be used if {name} is set"
        errors.forbidden(f"{path}.additionalProperties", text)
    if not raw.get("properties") and not raw.get("x-kubernetes-preserve-unknown-fields"):
        text = f"must not be empty if {name} is true without x-kubernetes-preserve-unknown-fields"
        errors.required(f"{path}.properties", text)


def _resource_fields(raw: Raw, path: str, errors: ErrorList, place: _NodeContext) -> None:
    """Check the restrictions on apiVersion, kind and metadata in a resource's schema."""
    if not place.root and not raw.get("x-kubernetes-embedded-resource"):
        return
    for name in ROOT_FIELDS:
        found = (raw.get("properties") or {}).get(name)
        at = f"{path}.properties[{name}]"
        if not isinstance(found, Mapping):
            continue
        wanted = "object" if name == "metadata" else "string"
        if found.get("type") != wanted:
            errors.invalid(f"{at}.type", found.get("type") or "", f"must be {wanted}")
        if name == "metadata" and place.root:
            _root_metadata(found, at, errors)


def _root_metadata(found: Raw, path: str, errors: ErrorList) -> None:
    allowed = {"name", "generateName"}
    others = {"type", "default", "properties"}
    if set(found.get("properties") or ()) - allowed or set(found) - others:
        text = (
            "must not specify anything other than name and generateName, but metadata is "
            "implicitly specified"
        )
        errors.forbidden(path, text)


def _list(raw: Raw, path: str, errors: ErrorList) -> None:
    list_type = raw.get("x-kubernetes-list-type")
    keys = raw.get("x-kubernetes-list-map-keys") or ()
    at = f"{path}.x-kubernetes-list-type"
    map_type = raw.get("x-kubernetes-map-type")
    if map_type is not None and map_type not in ("granular", "atomic"):
        errors.not_supported(f"{path}.x-kubernetes-map-type", map_type, ("atomic", "granular"))
    if map_type is not None and raw.get("type") != "object":
        _wrong_type(raw, path, "must be object if x-kubernetes-map-type is specified", errors)
    if list_type is None:
        if keys:
            errors.required(at, "must be map if x-kubernetes-list-map-keys is non-empty")
        return
    if list_type not in ("atomic", "set", "map"):
        errors.not_supported(at, list_type, ("atomic", "set", "map"))
    if raw.get("type") != "array":
        _wrong_type(raw, path, "must be array if x-kubernetes-list-type is specified", errors)
    if keys and list_type != "map":
        errors.invalid(at, list_type, "must be map if x-kubernetes-list-map-keys is non-empty")
    items = raw.get("items")
    if list_type in ("set", "map") and not isinstance(items, Mapping):
        errors.required(
            f"{path}.items", f"must not be empty if x-kubernetes-list-type is {list_type}"
        )
    elif list_type == "set":
        _set_items(items or {}, f"{path}.items", errors)
    elif list_type == "map":
        _map_items(items or {}, tuple(keys), path, errors)


def _wrong_type(raw: Raw, path: str, text: str, errors: ErrorList) -> None:
    if raw.get("type"):
        errors.invalid(f"{path}.type", raw["type"], text)
    else:
        errors.required(f"{path}.type", text)


def _set_items(items: Raw, path: str, errors: ErrorList) -> None:
    if items.get("nullable"):
        errors.forbidden(
            f"{path}.nullable", "cannot be nullable when x-kubernetes-list-type is set"
        )
    atomic_map = items.get("x-kubernetes-map-type") == "atomic"
    atomic_list = items.get("x-kubernetes-list-type") in (None, "atomic")
    if items.get("type") == "object" and not atomic_map:
        text = "must be atomic as item of a list with x-kubernetes-list-type=set"
        errors.invalid(f"{path}.x-kubernetes-map-type", items.get("x-kubernetes-map-type"), text)
    if items.get("type") == "array" and not atomic_list:
        text = "must be atomic as item of a list with x-kubernetes-list-type=set"
        errors.invalid(f"{path}.x-kubernetes-list-type", items["x-kubernetes-list-type"], text)


def _map_items(items: Raw, keys: tuple[str, ...], path: str, errors: ErrorList) -> None:
    at = f"{path}.x-kubernetes-list-map-keys"
    if items.get("type") != "object":
        text = "must be object if parent array's x-kubernetes-list-type is map"
        errors.invalid(f"{path}.items.type", items.get("type") or "", text)
    if not keys:
        errors.required(at, "must not be empty if x-kubernetes-list-type is map")
    for place, key in enumerate(keys):
        prop = (items.get("properties") or {}).get(key)
        if prop is None:
            errors.invalid(f"{at}[{place}]", key, "must be a property in items.properties")
            continue
        if prop.get("type") in ("object", "array"):
            errors.invalid(
                f"{path}.items.properties[{key}].type",
                prop["type"],
                "must be a scalar type if parent array's x-kubernetes-list-type is map",
            )
        if key not in (items.get("required") or ()) and prop.get("default") is None:
            text = (
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be "
                "a required property"
            )
            errors.required(f"{path}.items.properties[{key}].default", text)
        if prop.get("nullable"):
            text = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable"
            errors.forbidden(f"{path}.items.properties[{key}].nullable", text)
    for place, key in enumerate(keys):
        if key in keys[:place]:
            errors.duplicate(f"{at}[{place}]", key)


def _children(raw: Raw, path: str, errors: ErrorList, place: _NodeContext) -> None:
    for name, child in (raw.get("properties") or {}).items():
        _node(child, f"{path}.properties[{name}]", errors, place.property(raw, name))
    additional, items = raw.get("additionalProperties"), raw.get("items")
    if additional is not None:
        if raw.get("properties") and additional is not True:
            text = "additionalProperties and properties are mutual exclusive"
            errors.forbidden(f"{path}.additionalProperties", text)
        if place.root:
            errors.forbidden(f"{path}.additionalProperties", "must not be used at the root")
    if isinstance(additional, Mapping):
        _node(additional, f"{path}.additionalProperties", errors, place.value())
    if raw.get("type") == "array" and items is None:
        errors.required(f"{path}.items", "must be specified")
    if isinstance(items, Mapping):
        _node(items, f"{path}.items", errors, place.below("array items"))


def _values(
    raw: Raw, path: str, errors: ErrorList, structure: Raw | None, origin: str, depth: int = 0
) -> None:
    """Check that `allOf`, `anyOf`, `oneOf` and `not` add no structure.

    With a `structure`, they may use only its fields. Upstream requires that only at the root.
    """
    for junctor in JUNCTORS:
        for at, each in enumerate(raw.get(junctor) or ()):
            place = f"{path}.{junctor}[{at}]"
            if depth == 0 and _is_int_or_string(raw, junctor, at):
                continue
            _below_junctor(each, place, errors, structure, origin, depth + 1)
    if raw.get("not") is not None:
        _below_junctor(raw["not"], f"{path}.not", errors, structure, origin, depth + 1)


def _is_int_or_string(raw: Raw, junctor: str, at: int) -> bool:
    """Return whether a junctor is the int-or-string pattern that structural schemas allow.

    The pattern is `anyOf: [{type: integer}, {type: string}]`, either directly or as the first item
    of an `allOf`.
    """
    if junctor == "anyOf":
        return list(raw["anyOf"]) == INT_OR_STRING
    first = raw[junctor][0] or {}
    if len(first) > 1 and not raw.get("x-kubernetes-int-or-string"):
        return False
    return junctor == "allOf" and at == 0 and first.get("anyOf") == INT_OR_STRING


def _below_junctor(
    raw: Any, path: str, errors: ErrorList, structure: Raw | None, origin: str, depth: int
) -> None:
    if depth > MAX_JUNCTORS:
        text = f"must not be nested more than {MAX_JUNCTORS} levels deep"
        errors.invalid(path, "", text)
        return
    if not isinstance(raw, Mapping):
        errors.invalid(path, raw, "must be a schema object")
        return
    for name, wanted in STRUCTURE_ONLY.items():
        if raw.get(name) not in (None, "", False, []):
            errors.forbidden(f"{path}.{name}", f"must be {wanted} to be structural")
    _keywords(raw, path, errors)
    known = (structure or {}).get("properties") or {}
    if "metadata" in (raw.get("properties") or ()):
        text = "must not be specified in a nested context"
        errors.forbidden(f"{path}.properties[metadata]", text)
    for name, child in (raw.get("properties") or {}).items():
        place = f"{path}.properties[{name}]"
        if structure is not None and name not in known:
            text = f"because it is defined in {place}"
            errors.required(f"{origin}.properties[{name}]", text)
            continue
        declared = known.get(name)
        _below_junctor(child, place, errors, declared, f"{origin}.properties[{name}]", depth + 1)
    if isinstance(raw.get("items"), Mapping):
        items = (structure or {}).get("items")
        if structure is not None and not isinstance(items, Mapping):
            errors.required(f"{origin}.items", f"because it is defined in {path}.items")
        else:
            _below_junctor(
                raw["items"], f"{path}.items", errors, items, f"{origin}.items", depth + 1
            )
    _values(raw, path, errors, structure, origin, depth)
