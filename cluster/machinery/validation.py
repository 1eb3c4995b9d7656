"""Validates creates and updates, with upstream's field paths, reasons and messages."""

from __future__ import annotations

from cluster.machinery import builtin
from cluster.machinery.meta import Object
from cluster.machinery.status import Cause

__all__ = ["Cause", "validate_create", "validate_update"]


def validate_create(obj: Object) -> list[Cause]:
    """Return all validation errors of a new object."""
    return builtin.find(obj).create_errors(obj)


def validate_update(new: Object, old: Object, *, subresource: str = "") -> list[Cause]:
    """Return all validation errors of an update from the stored object `old` to `new`.

    Some subresources allow additional changes. For example, ephemeralcontainers, resize and binding
    change a pod's spec.
    """
    return builtin.find(new).update_errors(new, old, subresource)
