"""Applies JSON patches, merge patches and strategic merge patches.

The result is a new object; the document and the patch are never modified. Server-side apply and
validation of the result happen elsewhere.
"""

from __future__ import annotations

from typing import Any

from cluster.machinery.codec import json_codec


def copied(value: Any) -> Any:
    """Return a deep copy of a JSON value, several times faster than `copy.deepcopy`."""
    return json_codec.loads(json_codec.encode(value))
