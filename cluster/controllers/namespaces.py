"""Checks whether a namespace still accepts new objects."""

from __future__ import annotations

from typing import Any

from cluster.machinery.status import ApiError


def is_active(namespace: dict[str, Any] | None) -> bool:
    """Whether the namespace exists and is not terminating."""
    return namespace is not None and not namespace["metadata"].get("deletionTimestamp")


def is_ending(error: ApiError) -> bool:
    """Whether an error says that the namespace is terminating or gone."""
    return error.has_cause("NamespaceTerminating") or error.code == 404
