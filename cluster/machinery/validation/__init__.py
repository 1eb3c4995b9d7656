"""Upstream's validation: whether an object may be stored, and in its place of an older one.

Belongs here: applying the rules, and those that many kinds share (metadata, pods' specs, formats).
Those of a kind are in its file in `cluster.machinery.builtin`. All are rules on objects that are
decoded, type-checked and defaulted; what needs other objects or the request is admission. Field
paths, reasons and messages are upstream's.

One rule is left out on purpose: upstream forbids loopback addresses in endpoints and external IPs,
and here pods and nodes can have them.
"""

from __future__ import annotations

from cluster.machinery import builtin
from cluster.machinery.status import Cause
from cluster.machinery.validation import metadata
from cluster.machinery.validation.field import ErrorList, Object

__all__ = ["Cause", "validate_create", "validate_update"]


def validate_create(obj: Object) -> list[Cause]:
    """Every reason why the object may not be created; none: it may."""
    errors = ErrorList()
    metadata.validate(obj, errors)
    kind = builtin.find(obj)
    rule = kind.validate_new or kind.validate
    if rule is not None:
        rule(obj, errors)
    return errors


def validate_update(new: Object, old: Object, *, subresource: str = "") -> list[Cause]:
    """Every reason why `new` may not take the place of `old`, which was stored.

    Through a `subresource` other fields may change: a pod's spec through ephemeralcontainers,
    resize and binding.
    """
    errors = ErrorList()
    errors.made_worse(metadata.validate_changed, new, old)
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
