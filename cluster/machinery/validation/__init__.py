"""Validates creates and updates, with upstream's field paths, reasons and messages.

This package has the rules that many kinds share: metadata, pod specs and formats. The rules of each
kind are in `cluster.machinery.builtin`. All rules take decoded, type-checked and defaulted objects.
Checks that need other objects or the request belong to admission.

One upstream rule is omitted on purpose: loopback addresses are allowed in endpoints and external
IPs, because raykube's pods and nodes can have such addresses.
"""

from __future__ import annotations

from cluster.machinery import builtin
from cluster.machinery.status import Cause
from cluster.machinery.validation import metadata
from cluster.machinery.validation.field import ErrorList, Object

__all__ = ["Cause", "validate_create", "validate_update"]

_METADATA_LAST = (("policy/v1", "PodDisruptionBudget"), ("v1", "Event"))
"""Upstream checks the metadata of these kinds only if the rest of a new object is valid."""


def validate_create(obj: Object) -> list[Cause]:
    """Return all validation errors of a new object."""
    errors = ErrorList()
    metadata.validate(obj, errors)
    of_metadata = len(errors)
    kind = builtin.find(obj)
    rule = kind.validate_new or kind.validate
    if rule is not None:
        rule(obj, errors)
    if of_metadata and (obj.get("apiVersion"), obj.get("kind")) in _METADATA_LAST:
        return errors[of_metadata:] or errors
    return errors


def validate_update(new: Object, old: Object, *, subresource: str = "") -> list[Cause]:
    """Return all validation errors of an update from the stored object `old` to `new`.

    Some subresources allow additional changes. For example, ephemeralcontainers, resize and binding
    change a pod's spec.
    """
    errors = ErrorList()
    errors.made_worse(metadata.check_of_update(new, old, subresource), new, old)
    metadata.validate_update(new, old, errors)
    kind = builtin.find(new)
    if kind.validate_write is not None:
        kind.validate_write(new, old, errors, subresource)
        return errors
    if kind.validate is not None:
        errors.made_worse(kind.validate, new, old)
    if kind.validate_update is not None:
        kind.validate_update(new, old, errors)
    return errors
