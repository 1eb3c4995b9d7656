"""Converts floats such as 2.0 to integers where a schema expects integers.

Upstream accepts such values and stores them without ".0". Otherwise one object would keep a Go
client from decoding the whole list.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any

from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.machinery.structural.schema import Structural

_WHOLE_FLOAT = re.compile(rb"\.0[,}\]]")


def convert(obj: Object, root: Structural) -> None:
    """Convert the whole floats in an object's integer fields, in place."""
    with contextlib.suppress(TypeError):  # YAML can hold values that JSON cannot.
        if not _WHOLE_FLOAT.search(json_codec.encode(obj)):
            return
    _converted(obj, root)


def _converted(value: Any, node: Structural | None) -> Any:
    if node is None:
        return value
    if isinstance(value, list):
        value[:] = [_converted(item, node.items) for item in value]
    elif isinstance(value, dict):
        for name, item in value.items():
            value[name] = _converted(item, node.properties.get(name) or node.additional)
    elif type(value) is float and (node.type == "integer" or node.int_or_string):
        return int(value) if value.is_integer() and abs(value) < 2**63 else value
    return value
