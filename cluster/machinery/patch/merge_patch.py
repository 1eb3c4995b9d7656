"""JSON merge patch, RFC 7396."""

from __future__ import annotations

from typing import Any

from cluster.machinery.patch import copied


def apply(doc: Any, patch: Any) -> Any:
    """Apply a merge patch: maps are merged, null deletes a key, and other values are replaced."""
    return _merge(copied(doc), copied(patch))


def _merge(doc: Any, patch: Any) -> Any:
    if isinstance(patch, list) and not isinstance(doc, dict):
        return [_merge(None, item) for item in patch]  # Upstream also drops nulls in list items.
    if not isinstance(patch, dict):
        return patch
    out = doc if isinstance(doc, dict) else {}
    for key, value in patch.items():
        if value is None:
            out.pop(key, None)
        else:
            out[key] = _merge(out.get(key), value)
    return out
