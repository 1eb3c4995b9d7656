"""Validates and builds the regular expressions for paths, with a bounded matching cost.

HAProxy matches with PCRE, which backtracks. To bound the cost, patterns must use RE2 syntax, and
both backtracking and the path length are limited. This module performs no I/O.
"""

from __future__ import annotations

import re

from cluster.ingress.quoting import UnusableText, word
from cluster.machinery import regex

PATH_MAX = 2048
_LIMIT = "(*LIMIT_MATCH=1000)"
_LITERAL = re.compile(r"[^\\.^$|?*+()\[\]{}]*")


def validate(pattern: str) -> None:
    """Raise UnusableText unless a pattern is valid RE2 and can be embedded in a larger
    expression.
    """
    word(pattern)
    if "\\Q" in pattern or "\\C" in pattern:
        raise UnusableText("\\Q and \\C are not supported; escape single characters instead")
    try:
        regex.compile(pattern)
    except regex.RegexError as error:
        raise UnusableText(f"{error}; use RE2 syntax") from None


def matching(pattern: str) -> str:
    """Return the expression that matches a path from its start, ignoring case."""
    return word(f"{_LIMIT}(?i)^(?:{pattern})")


def mismatching(pattern: str) -> str:
    """Return an expression that matches only the paths that definitely do not match `pattern`.

    HAProxy treats an exceeded backtracking limit as "no match". Because this expression is negated,
    such a request goes to the pattern's backend, which rejects it. It cannot fall through to a less
    protected route.
    """
    return word(f"{_LIMIT}(?i)^(?!.{{{PATH_MAX + 1}}}|(?:{pattern}))")


def literal_prefix(pattern: str) -> str:
    """Return the literal text with which every match of a regular expression must start."""
    found = _LITERAL.match(pattern)
    prefix = found[0] if found and "|" not in re.sub(r"\([^()]*\)", "", pattern) else ""
    is_optional = pattern[len(prefix) : len(prefix) + 1] in ("?", "*", "{")
    return (prefix[:-1] if is_optional else prefix) or "/"


def is_literal(pattern: str) -> bool:
    return _LITERAL.fullmatch(pattern) is not None
