"""Translates request matches to HAProxy conditions. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.ingress import patterns
from cluster.ingress.quoting import token, word
from cluster.ingress.routes import Match

NORMALIZATION = (
    "http-request set-var(txn.normal) path,url_dec,regsub(/+,/,g)",
    "http-request set-var(txn.normal_slash) var(txn.normal),concat(/)",
    "http-request set-var(txn.ambiguous) bool(1) if !{ var(txn.normal) -m found }"
    " || { var(txn.normal_slash) -m sub /../ /./ }",
)
"""The lines that a frontend needs for matches that are `normalized` or `ambiguous`."""


def of(match: Match) -> Iterator[str]:
    """Yield the HAProxy conditions for a match. Raises UnusableText.

    All conditions must hold. A leading "!" negates a condition.
    """
    yield from _host(match)
    yield from _path(match)
    if match.method:
        yield f"method -m str -- {word(match.method)}"
    for name, value in match.headers:
        yield f"req.fhdr({token(name)}) -m str -- {word(value)}"
    for name, value in match.parameters:
        yield f"url_param({token(name)}),url_dec -m str -- {word(value)}"


def _host(match: Match) -> Iterator[str]:
    """Yield the HAProxy condition that matches the request's host name.

    A wildcard matches exactly one DNS label, or several if `match.deep` is set.
    """
    host = match.host.lower()
    if host.startswith("*.") and match.deep:
        yield f"var(txn.host) -m end -- {word(host[1:])}"
    elif host.startswith("*."):
        yield f"var(txn.host),field(2,.,0) -m str -- {word(host[2:])}"
    elif host:
        yield f"var(txn.host) -m str -- {word(host)}"


def _path(match: Match) -> Iterator[str]:
    """Match the path by whole segments: /a matches /a and /a/b, but not /ab."""
    whole = "var(txn.normal)" if match.normalized else "path"
    with_slash = "var(txn.normal_slash)" if match.normalized else "var(txn.path)"
    if match.ambiguous:
        yield "var(txn.ambiguous) -m found"
    elif match.pattern and patterns.is_literal(match.pattern):
        yield f"{whole} -i -m beg -- {word(match.pattern)}"
    elif match.pattern:
        yield f"!{whole} -m reg -- {patterns.mismatching(match.pattern)}"
    elif match.exact:
        yield f"{whole} -m str -- {word(match.path)}"
    elif beginning := match.path.rstrip("/"):
        yield f"{with_slash} -m beg -- {word(f'{beginning}/')}"
