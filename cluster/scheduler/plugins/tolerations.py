"""Matches a pod's tolerations against taints. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.machinery.meta import Object
from cluster.scheduler.columns.columns import Taint


def tolerated(tolerations: Iterable[Object], taint: Taint) -> bool:
    return any(_covers(toleration, taint) for toleration in tolerations)


def _covers(toleration: Object, taint: Taint) -> bool:
    """Whether a toleration matches. An empty key or effect matches every key or effect."""
    key, value, effect = taint
    if toleration.get("effect") and toleration["effect"] != effect:
        return False
    if toleration.get("key") and toleration["key"] != key:
        return False
    if (toleration.get("operator") or "Equal") == "Exists":
        return True
    return bool(toleration.get("key")) and (toleration.get("value") or "") == value
