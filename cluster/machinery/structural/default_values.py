"""Checks that a schema's default values are valid under that schema."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

from cluster.machinery.structural import pruning, values
from cluster.machinery.structural.embedded import validate_embedded, validate_resource
from cluster.machinery.structural.schema import ROOT_FIELDS, Structural, join
from cluster.machinery.validators.field import ErrorList

Surround = Callable[[Any], Any]
"""Wraps a default for apiVersion, kind or metadata in its enclosing resource."""


def check(node: Structural, path: str, errors: ErrorList, surround: Surround | None = None) -> None:
    """Validate all defaults in the schema at `path`."""
    if not node.has_defaults:
        return
    if node.has_default:
        _default(node, f"{path}.default", errors, surround)
    for name, child in node.properties.items():
        check(child, f"{path}.properties[{name}]", errors, _below(node, name, surround))
    if node.items is not None:
        check(node.items, f"{path}.items", errors, surround and (lambda item: surround([item])))


def _below(node: Structural, name: str, surround: Surround | None) -> Surround | None:
    if node.is_resource:
        about = {"apiVersion": "validation/v1", "kind": "Validation"}
        return (lambda value: about | {name: value}) if name in ROOT_FIELDS else None
    return surround and (lambda value: surround({name: value}))


def _default(node: Structural, path: str, errors: ErrorList, surround: Surround | None) -> None:
    value, found = node.raw["default"], ErrorList()
    if surround is not None:
        validate_resource(surround(value), "", found)
        if found:
            why = ", ".join(str(cause) for cause in found)
            errors.invalid(path, value, f"must result in valid metadata: {why}")
    else:
        _refuse_unknown(value, node, path, errors)
        validate_embedded(value, node, found)
        errors.extend(_inside(found, path))
    if not found:
        values.validate(value, node, found)
        errors.extend(_inside(found, path))


def _refuse_unknown(value: Any, node: Structural, path: str, errors: ErrorList) -> None:
    pruned = copy.deepcopy(value)
    if isinstance(pruned, dict):
        pruning.prune(pruned, node, metadata=False)
    if pruned != value:
        errors.invalid(path, value, "must not have unknown fields")


def _inside(found: ErrorList, path: str) -> ErrorList:
    """Prefix the errors' fields with `path`."""
    return ErrorList(
        type(cause)(cause.reason, cause.message, join(path, cause.field).replace(".[", "["))
        if cause.field
        else type(cause)(cause.reason, cause.message, path)
        for cause in found
    )
