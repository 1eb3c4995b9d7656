"""Matches users' regular expressions with RE2, which takes linear time.

Patterns in schemas and CEL are untrusted, and Python's engine can be made to backtrack for hours.
RE2's syntax is also Go's.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any

import re2

_OPTIONS = re2.Options()
_OPTIONS.log_errors = False
_OPTIONS.max_mem = 8 << 20


class RegexError(ValueError):
    """The pattern is not a valid RE2 expression. The message gives the reason."""


@lru_cache(maxsize=512)
def compile(pattern: str) -> Any:
    """Compile a pattern. Raises RegexError if it is invalid."""
    try:
        return re2.compile(pattern, options=_OPTIONS)
    except re2.error as error:
        text = error.args[0] if error.args else "invalid"
        shown = text.decode("utf-8", "replace") if isinstance(text, bytes) else str(text)
        raise RegexError(f"error parsing regexp: {shown}") from None


def search(pattern: str, text: str) -> bool:
    """Return whether the pattern matches anywhere in the text."""
    return compile(pattern).search(text) is not None
