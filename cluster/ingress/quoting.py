"""Quotes user text for HAProxy's configuration, so that it is never interpreted.

This module performs no I/O.
"""

from __future__ import annotations

import re

_MAX = 1024
_HOST = re.compile(r"(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*")
_TOKEN = re.compile(r"[A-Za-z0-9_.-]+")


class UnusableText(ValueError):
    """User-supplied text cannot be used in the HAProxy configuration. The user sees the message."""


def word(text: str) -> str:
    """Quote text as one word. Raises UnusableText if it is empty, too long or not printable."""
    if not text or len(text) > _MAX:
        raise UnusableText(f"expected a string of 1 to {_MAX} characters, found {len(text)}")
    if not text.isprintable():
        raise UnusableText(f"{text!r} has characters that cannot be printed")
    return "'" + text.replace("'", "'\\''") + "'"


def template(text: str, more: str = "") -> str:
    """Quote text for a log-format context, escaping %. `more` is appended unescaped."""
    if not text:
        return f"'{more}'"
    return word(text.replace("%", "%%")) + (f"'{more}'" if more else "")


def token(text: str) -> str:
    """Validate a name, such as a header name, for use as an HAProxy function argument.

    Raises UnusableText.
    """
    if not _TOKEN.fullmatch(text) or len(text) > _MAX:
        raise UnusableText(f"{text!r} may have letters, digits, '.', '_' and '-' only")
    return text


def is_host(text: str) -> bool:
    """Whether the text is a valid host name. Names in certificates can be arbitrary strings."""
    return len(text) < 256 and _HOST.fullmatch(text) is not None
