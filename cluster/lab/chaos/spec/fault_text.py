"""Describes the settings of a fault in the user's own terms. This module does no I/O."""

from __future__ import annotations

import errno
from typing import Any

from cluster.machinery.meta import Object

VALUE_CHARACTERS_MAX = 80
_SHOWN_ELSEWHERE = ("action", "target", "name", "after", "every", "times", "for", "group")


def settings(fault: Object) -> str:
    """Format a fault as written, without its target and times: `delay: 5s, methods: [fsync]`."""
    fields: Object = {}
    for name, value in fault.items():
        if name.lower() == fault["action"].lower() and isinstance(value, dict):
            fields |= value
        elif name not in _SHOWN_ELSEWHERE:
            fields[name] = value
    if fields.get("errno") in errno.errorcode:
        fields["errno"] = f"{fields['errno']} ({errno.errorcode[fields['errno']]})"
    return _format(fields)[1:-1]


def _format(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name}: {_format(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_format, value))}]"
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return text[:VALUE_CHARACTERS_MAX] + "..." * (len(text) > VALUE_CHARACTERS_MAX)
