"""Patterns in which `*` matches any text and `?` one character."""

from __future__ import annotations

from fnmatch import fnmatchcase


def matches(pattern: str, text: str) -> bool:
    """Match the whole text. Brackets have no special meaning."""
    return fnmatchcase(text, pattern.replace("[", "[[]"))
