"""Validates the apiVersion, kind and metadata of embedded resources."""

from __future__ import annotations

from typing import Any

from cluster.machinery import schema, typecheck
from cluster.machinery.structural.schema import Structural, join
from cluster.machinery.validators import formats, metadata
from cluster.machinery.validators.field import ErrorList

MIXED_CASE = "may have mixed case, but should otherwise match: "


def validate_embedded(value: Any, node: Structural, errors: ErrorList, path: str = "") -> None:
    """Validate every embedded resource in an object."""
    if not node.has_embedded:
        return
    if isinstance(value, list):
        for at, item in enumerate(value if node.items is not None else ()):
            validate_embedded(item, node.items, errors, f"{path}[{at}]")  # type: ignore[arg-type]
        return
    if not isinstance(value, dict):
        return
    if node.embedded:
        validate_resource(value, path, errors)
    for name, item in value.items():
        child = node.properties.get(name) or node.additional
        if child is not None and not (node.is_resource and name == "metadata"):
            validate_embedded(item, child, errors, join(path, name))


def validate_resource(value: dict[str, Any], path: str, errors: ErrorList) -> None:
    """Validate the apiVersion, kind and metadata of one resource."""
    for name, check in (("apiVersion", _group_version), ("kind", _kind)):
        if name in value:
            _type_name(value[name], join(path, name), check, errors)
        else:
            errors.required(join(path, name))
    if value.get("metadata") is not None:
        _metadata(value["metadata"], join(path, "metadata"), errors)


def _type_name(found: Any, path: str, check: Any, errors: ErrorList) -> None:
    if not isinstance(found, str):
        errors.invalid(path, found, "must be a string")
    elif not found:
        errors.invalid(path, found, "must not be empty")
    else:
        errors.all_invalid(path, found, check(found))


def _group_version(text: str) -> list[str]:
    return [f"unexpected GroupVersion string: {text}"] if text.count("/") > 1 else []


def _kind(text: str) -> list[str]:
    return [MIXED_CASE + wrong for wrong in formats.label_1035(text.lower())]


def _metadata(found: Any, path: str, errors: ErrorList) -> None:
    """Validate metadata. The kind is unknown, so any valid path segment is a valid name."""
    wrong = typecheck.check_types(found, schema.OBJECT_META)
    if wrong:
        errors.invalid(path, found, wrong[0])
        return
    name, below = found.get("name") or "unnamed", ErrorList()
    errors.all_invalid(join(path, "name"), name, formats.path_segment(name))
    metadata.validate_changed({"metadata": found | {"name": "unnamed"}}, below)
    errors.extend(
        type(cause)(cause.reason, cause.message, path + cause.field.removeprefix("metadata"))
        for cause in below
    )
