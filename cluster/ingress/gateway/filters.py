"""Translates HTTPRoute filters to actions. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.ingress.gateway.listeners import Listener
from cluster.ingress.routes import Action, HeaderChange, Redirect, Rewrite
from cluster.machinery.meta import Object


class Unsupported(ValueError):
    """A rule uses an unsupported feature, which the message names."""


def actions(filters: list[Object], prefix: str, listener: Listener) -> list[Action]:
    """Translate HTTPRoute filters to actions, placing redirects last.

    `prefix` is the matched path prefix, if any.
    """
    found = [action for each in filters for action in _of(each, prefix, listener)]
    return sorted(found, key=lambda action: isinstance(action, Redirect))


def _of(given: Object, prefix: str, listener: Listener) -> Iterator[Action]:
    match given["type"]:
        case "RequestHeaderModifier":
            yield from _headers(given["requestHeaderModifier"], response=False)
        case "ResponseHeaderModifier":
            yield from _headers(given["responseHeaderModifier"], response=True)
        case "URLRewrite":
            yield from _rewrite(given["urlRewrite"], prefix)
        case "RequestRedirect":
            yield from _redirect(given["requestRedirect"], prefix, listener)
        case other:
            raise Unsupported(f"the filter {other}")


def _headers(given: Object, *, response: bool) -> Iterator[HeaderChange]:
    for verb in ("set", "add"):
        for each in given.get(verb) or ():
            yield HeaderChange(verb, each["name"], each["value"], response)
    for name in given.get("remove") or ():
        yield HeaderChange("del", name, response=response)


def _rewrite(given: Object, prefix: str) -> Iterator[Rewrite]:
    if host := given.get("hostname"):
        yield Rewrite(host=host)
    path = given.get("path") or {}
    if path.get("type") == "ReplaceFullPath":
        yield Rewrite(path=path.get("replaceFullPath") or "/")
    elif path.get("type") == "ReplacePrefixMatch":
        if not prefix:
            raise Unsupported("ReplacePrefixMatch without a path of the type PathPrefix")
        yield Rewrite(path=path.get("replacePrefixMatch") or "/", prefix=prefix)


def _redirect(given: Object, prefix: str, listener: Listener) -> Iterator[Action]:
    """Translate a RequestRedirect filter.

    If it has no port, the default port of its scheme is used. If it has no scheme either, the
    listener's port is used.
    """
    yield from _rewrite({"path": given.get("path")}, prefix)
    scheme = given.get("scheme") or ("https" if listener.is_secure else "http")
    port = given.get("port") or (0 if given.get("scheme") else listener.entry.port)
    code = given.get("statusCode") or 302
    yield Redirect(code, scheme, given.get("hostname") or "", port)
