"""Generates HAProxy configuration for the actions on a request and its response.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from cluster.ingress import passwords, patterns
from cluster.ingress.quoting import template, token, word
from cluster.ingress.routes import (
    Action,
    BasicAuth,
    BodyLimit,
    HeaderChange,
    PatternRewrite,
    Redirect,
    RedirectTo,
    Reply,
    Rewrite,
    SourceRanges,
)


def lines(action: Action) -> Iterator[str]:
    """Yield the HAProxy configuration lines for a route action, such as a redirect or a rewrite.

    Raises UnusableText if the action contains text that cannot be quoted safely.
    """
    match action:
        case Reply(code, text):
            kind = "content-type text/plain string"
            yield f"http-request return status {code} {kind} {word(text)}"
        case Redirect():
            yield f"http-request redirect code {action.code} location {_location(action)}"
        case Rewrite():
            yield from _rewrite(action)
        case HeaderChange():
            yield _header(action)
        case RedirectTo(code, location, keeps_path):
            target = template(location, "%[pathq]" if keeps_path else "")
            yield f"http-request redirect code {code} location {target}"
        case PatternRewrite():
            yield from _pattern_rewrite(action)
        case SourceRanges():
            yield from _source_ranges(action)
        case BasicAuth():
            yield from passwords.lines(action)
        case BodyLimit(size_bytes):
            yield from _body_limit(size_bytes)


_HEADERS_MAX = 12_000
"""Larger headers can fill HAProxy's buffer, which then hides whether a body follows."""


def _body_limit(size_bytes: int) -> Iterator[str]:
    """Yield the HAProxy rules that limit the size of request bodies.

    HAProxy cannot measure a streamed body, so requests that have a body must send Content-Length.
    """
    yield f"http-request deny deny_status 413 if {{ req.hdr_val(content-length) gt {size_bytes} }}"
    yield "acl has-length req.hdr(content-length) -m found"
    text = word("This Ingress limits the size of request bodies; send a Content-Length header.")
    refuse = f"http-request return status 411 content-type text/plain string {text} if !has-length"
    yield f"{refuse} {{ req.hdr(transfer-encoding) -m found }}"
    # In HTTP/2 no header announces a body.
    yield "acl is-http2 fc_http_major ge 2"
    yield f"{refuse} is-http2 {{ req.hdrs,length gt {_HEADERS_MAX} }}"
    yield "http-request wait-for-body time 10s at-least 1 if !has-length is-http2"
    yield f"{refuse} is-http2 {{ req.body_len gt 0 }}"


_RANGES_PER_LINE = 50
"""HAProxy accepts at most 64 words in a line."""


def _source_ranges(action: SourceRanges) -> Iterator[str]:
    if not action.ranges:
        yield from ["http-request deny"] if action.allow else []
        return
    name = "allowed" if action.allow else "denied"
    for at in range(0, len(action.ranges), _RANGES_PER_LINE):
        yield f"acl {name} src {' '.join(map(word, action.ranges[at : at + _RANGES_PER_LINE]))}"
    yield f"http-request deny {'unless' if action.allow else 'if'} {name}"


def _pattern_rewrite(action: PatternRewrite) -> Iterator[str]:
    expression = patterns.matching(action.pattern)
    yield f"http-request return status 414 if {{ path -m len gt {patterns.PATH_MAX} }}"
    yield f"http-request return status 400 unless {{ path -m reg -- {expression} }}"
    if not action.target:
        return
    # The target may have a query of its own. The request's query is appended to that query.
    separator = "&" if "?" in action.target else "?"
    target = re.sub(r"\$([1-9])", r"\\\1", "/" + action.target.removeprefix("/"))
    yield "http-request set-var(txn.query) query"
    yield "http-request set-pathq %[path]"
    yield f"http-request replace-path {expression} {template(target)}"
    if not action.target.startswith("/"):
        yield "http-request set-path %[path,bytes(1)] if { path -m beg // }"
    yield (
        f"http-request set-pathq %[pathq]{separator}%[var(txn.query)]"
        " if { var(txn.query) -m len gt 0 }"
    )


def _location(action: Redirect) -> str:
    """Build a redirect's location, omitting the scheme's default port."""
    scheme = token(action.scheme) if action.scheme else "%[req.hdr(x-forwarded-proto)]"
    port = f":{action.port}" if action.port not in (0, _USUAL.get(action.scheme)) else ""
    host = template(action.host) if action.host else "%[var(txn.host)]"
    return f"{scheme}://{host}{port}%[pathq]"


_USUAL = {"http": 80, "https": 443}


def _header(change: HeaderChange) -> str:
    where = "http-response" if change.response else "http-request"
    value = "" if change.verb == "del" else f" {template(change.value)}"
    return f"{where} {change.verb}-header {token(change.name)}{value}"


def _rewrite(action: Rewrite) -> Iterator[str]:
    if action.host:
        yield f"http-request set-header Host {template(action.host)}"
    if action.path and not action.prefix:
        yield f"http-request set-path {template(action.path)}"
    elif action.prefix:
        yield from _other_prefix(action.prefix.rstrip("/"), action.path.rstrip("/"))


def _other_prefix(old: str, new: str) -> Iterator[str]:
    """Yield the HAProxy rules that replace a path prefix.

    The rest of the path is either empty or starts with a slash.
    """
    yield f"http-request set-var(txn.rest) path,bytes({len(old.encode())})"
    with_rest = template(new, "%[var(txn.rest)]")
    yield f"http-request set-path {with_rest} if {{ var(txn.rest) -m len gt 0 }}"
    yield f"http-request set-path {template(new or '/')} unless {{ var(txn.rest) -m len gt 0 }}"
