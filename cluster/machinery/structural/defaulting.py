"""Applies the defaults of a structural schema to an object, as apiextensions does."""

from __future__ import annotations

import copy
from typing import Any

from cluster.machinery import limits
from cluster.machinery.errors import TooLarge
from cluster.machinery.structural.schema import Structural


def apply(value: Any, node: Structural) -> None:
    """Fill in defaults in place, including defaults nested inside default values.

    Raises TooLarge as soon as the defaults alone exceed the limits of a stored object.
    """
    if node.has_defaults:
        _Defaulter().apply(value, node)


class _Defaulter:
    def __init__(self) -> None:
        self._added_bytes = 0

    def apply(self, value: Any, node: Structural) -> None:
        if not node.has_defaults:
            return
        if isinstance(value, dict):
            self._object(value, node)
        elif isinstance(value, list) and node.items is not None:
            for item in value:
                self.apply(item, node.items)

    def _object(self, value: dict[str, Any], node: Structural) -> None:
        for name, child in node.defaulted:
            if child.default_bytes and (name not in value or _null(value[name], child)):
                value[name] = self._default(name, child)
            if name in value:
                self.apply(value[name], child)
        if node.additional is None or not node.additional.has_defaults:
            return
        for name, item in value.items():
            if name in node.properties:
                continue
            if _null(item, node.additional) and node.additional.has_default:
                value[name] = self._default(name, node.additional)
            self.apply(value[name], node.additional)

    def _default(self, name: str, node: Structural) -> Any:
        self._added_bytes += len(name) + node.default_bytes
        if self._added_bytes > limits.MAX_OBJECT_BYTES:
            raise TooLarge(
                f"the schema's defaults add more than {limits.MAX_OBJECT_BYTES} bytes or "
                f"{limits.MAX_VALUES} values to the object; split it or use smaller defaults"
            )
        return copy.deepcopy(node.raw["default"])


def _null(value: Any, node: Structural) -> bool:
    return value is None and not node.nullable


def drop_nulls(value: Any, node: Structural, *, typed: bool = True) -> None:
    """Remove nulls from fields that are neither nullable nor defaulted, in place.

    If `typed` is false, nulls in fields with a declared type are kept, so that validation rejects
    them.
    """
    if isinstance(value, list):
        for item in value if node.items is not None else ():
            drop_nulls(item, node.items, typed=typed)  # type: ignore[arg-type]
    elif isinstance(value, dict):
        for name in list(value):
            child = node.properties.get(name) or node.additional
            if child is None:
                continue
            is_typed = child.raw.get("type") or child.raw.get("x-kubernetes-int-or-string")
            if _null(value[name], child) and not child.has_default and (typed or not is_typed):
                del value[name]
            else:
                drop_nulls(value[name], child, typed=typed)
