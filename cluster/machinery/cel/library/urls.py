"""The Kubernetes CEL URL library, which parses URLs like Go's net/url."""

from __future__ import annotations

import re
from dataclasses import dataclass
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlsplit

from cluster.machinery.cel.errors import EvaluationError
from cluster.machinery.cel.functions import Overload, declare, succeeds, traverse

_SAFE_PATH = "/$&+,;=:@!*'()-_.~%"
_HOST = re.compile(r"(?:\[.*\]|[^ :]*)(?::[0-9]*)?")
_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")


@dataclass(frozen=True, slots=True)
class Url:
    """A parsed absolute URI or path."""

    text: str
    parts: SplitResult
    type_name = "kubernetes.URL"


def parse(text: str) -> Url:
    """Parse an absolute URI or an absolute path, like Go's url.ParseRequestURI."""
    try:
        if not text or any(ord(c) < 0x20 or ord(c) == 0x7F for c in text):
            raise ValueError("invalid control character in URL")
        parts = urlsplit(text)
        if text[0] == " " or not _HOST.fullmatch(parts.netloc.rpartition("@")[2]):
            raise ValueError("invalid host or port")
        if _BAD_ESCAPE.search(parts.path):
            raise ValueError("invalid URL escape")
        if not parts.scheme and not text.startswith("/"):
            raise ValueError("invalid URI for request")
    except ValueError as error:
        raise EvaluationError(f'URL parse error during conversion from string: parse "{text}": '
                              f"{error}") from None  # fmt: skip
    return Url(text, parts)


def _host(url: Url) -> str:
    return url.parts.netloc.rpartition("@")[2]


def _hostname(url: Url) -> str:
    host = _host(url)
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.partition(":")[0]


def _port(url: Url) -> str:
    return _host(url).rpartition("]")[2].partition(":")[2]


def _escaped_path(url: Url) -> str:
    if quote(url.parts.path, safe=_SAFE_PATH) == url.parts.path:
        return url.parts.path
    return quote(unquote(url.parts.path), safe=_SAFE_PATH.replace("%", ""))


def _query(url: Url) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    valid = [p for p in url.parts.query.split("&") if ";" not in p and not _BAD_ESCAPE.search(p)]
    for name, value in parse_qsl("&".join(valid), keep_blank_values=True):
        found.setdefault(name, []).append(value)
    return found


_U = "kubernetes.URL"
_T = traverse()

OVERLOADS: list[Overload] = [
    declare(f"url(string): {_U}", parse, _T, lambda sizes: sizes[0]),
    declare("isURL(string): bool", succeeds(parse), _T),
    declare(f"{_U}->getScheme(): string", lambda u: u.parts.scheme),
    declare(f"{_U}->getHost(): string", _host),
    declare(f"{_U}->getHostname(): string", _hostname),
    declare(f"{_U}->getPort(): string", _port),
    declare(f"{_U}->getEscapedPath(): string", _escaped_path),
    declare(f"{_U}->getQuery(): map(string, list(string))", _query),
]
