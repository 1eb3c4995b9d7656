"""Parses environment files in volumes, with lines of the form NAME='value'. Pure.

A value is the text between single quotes, and may span several lines.
"""

from __future__ import annotations

import re

_NOTHING = re.compile(r"[ \t]*(#[^\n]*)?(\n|\Z)")
_ASSIGNED = re.compile(
    r"[ \t]*(?P<name>[^=\s]([^=\n]*[^=\s])?)="
    r"([ \t][^\n]*|'(?P<value>[^']*)'[ \t]*(#[^\n]*)?)(\n|\Z)"
)


def value_of(text: str, name: str) -> str:
    """Return a variable's value, or "". Raises ValueError for a malformed line before it."""
    text, at = text.replace("\r\n", "\n"), 0
    while at < len(text):
        found = _NOTHING.match(text, at) or _ASSIGNED.match(text, at)
        if found is None:
            line = text.count("\n", 0, at) + 1
            raise ValueError(f"line {line} is no NAME='value'")
        if found.re is _ASSIGNED and found["name"] == name:
            return found["value"] or ""
        at = found.end()
    return ""
