"""Matches and changes HTTP messages for the fault `pod-http`. This module performs no I/O."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import quote, unquote, unquote_plus

from actors.injection import Evidence
from actors.settings import read
from cluster.machinery import wildcards
from cluster.machinery.patch import merge_patch

REQUEST, RESPONSE = "Request", "Response"
FRAMING = (b"content-length", b"transfer-encoding")
Headers = list[tuple[bytes, bytes]]
_TOKEN = re.compile(r"[-!#$%&'*+.^_`|~0-9A-Za-z]+")
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_ORIGIN = re.compile(r"^https?://[^/?]*")


@dataclass
class Head:
    """The start line and headers of an HTTP message.

    Requests set `method` and `target`, and responses set `code`.
    """

    headers: Headers
    method: str = ""
    target: str = ""
    code: int = 0

    def values(self, name: bytes) -> list[bytes]:
        return [value for key, value in self.headers if key.lower() == name.lower()]

    def remove(self, *names: bytes) -> None:
        """Remove the headers with these lowercase names."""
        self.headers = [each for each in self.headers if each[0].lower() not in names]

    def set_length(self, size_bytes: int) -> None:
        self.remove(*FRAMING)
        self.headers.append((b"Content-Length", b"%d" % size_bytes))

    def split_target(self) -> tuple[str, list[str]]:
        """Return the path and the query parameters, both still percent-encoded."""
        path, _, query = _ORIGIN.sub("", self.target).partition("?")
        return path or "/", query.split("&") if query else []


@dataclass(frozen=True, kw_only=True)
class Replace:
    path: str = ""
    method: str = ""
    code: int = 0
    body: str | None = None
    """In base64."""
    queries: Mapping[str, str] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Patch:
    body: str = ""
    """A JSON merge patch."""
    queries: Sequence[Sequence[str]] = ()
    headers: Sequence[Sequence[str]] = ()


@dataclass(frozen=True, kw_only=True)
class PodHttpSettings:
    """The settings of the fault `pod-http`."""

    pod: Mapping[str, str]
    addresses: Sequence[str]
    port: int
    phase: str = REQUEST
    method: str = ""
    path: str = "*"
    code: int = 0
    request_headers: Mapping[str, str] = field(default_factory=dict)
    response_headers: Mapping[str, str] = field(default_factory=dict)
    share: float = 1.0
    abort: bool = False
    delay_s: float = 0.0
    replace: Mapping[str, object] = field(default_factory=dict)
    patch: Mapping[str, object] = field(default_factory=dict)


class HttpRule:
    """The rule of one injected HTTP fault. Invalid settings raise ValueError."""

    def __init__(self, settings: Mapping[str, object], observed: Evidence) -> None:
        self.settings, self._observed = read(PodHttpSettings, settings), observed
        self.replace = read(Replace, self.settings.replace)
        self.patch = read(Patch, self.settings.patch)
        _validate(self.settings, self.replace, self.patch)
        _validate_text(self.settings, self.replace, self.patch)
        try:
            body = self.replace.body
            self.body = None if body is None else base64.b64decode(body, validate=True)
        except ValueError as error:
            raise ValueError(f"replace.body is not base64: {error}") from error
        try:
            self._merge_patch = json.loads(self.patch.body or "null")
        except ValueError as error:
            raise ValueError(f"patch.body is not JSON: {error}") from error

    def count(self, effect: str) -> None:
        self._observed[f"{self.settings.phase.lower()}s {effect}"] += 1

    def matches_request(self, request: Head) -> bool:
        settings, path = self.settings, request.split_target()[0]
        return (
            settings.method.upper() in ("", request.method.upper())
            and any(wildcards.matches(settings.path or "*", each) for each in (path, unquote(path)))
            and _has_headers(request, settings.request_headers)
        )

    def matches_response(self, response: Head) -> bool:
        has_code = self.settings.code in (0, response.code)
        return has_code and _has_headers(response, self.settings.response_headers)

    def change_head(self, head: Head) -> bool:
        """Apply the `replace` and then the `patch` settings, and return whether the head
        changed.
        """
        before = head.method, head.target, head.code, [*head.headers]
        replace, patch = self.replace, self.patch
        head.method, head.code = replace.method or head.method, replace.code or head.code
        if replace.path or replace.queries or patch.queries:
            head.target = self._target(head)
        for name, value in (_header(*each) for each in replace.headers.items()):
            if head.values(name) != [value]:
                head.remove(name.lower())
                head.headers.append((name, value))
        head.headers += [_header(*each) for each in patch.headers]
        return before != (head.method, head.target, head.code, head.headers)

    def _target(self, head: Head) -> str:
        (path, parameters), replaced = head.split_target(), self.replace.queries
        parameters = [p for p in parameters if unquote_plus(p.partition("=")[0]) not in replaced]
        for name, value in (*replaced.items(), *self.patch.queries):
            parameters.append(f"{quote(name, safe='')}={quote(value, safe='')}")
        path = quote(self.replace.path, safe="/%:@!$&'()*+,;=") or path
        return f"{path}?{'&'.join(parameters)}" if parameters else path

    def patched(self, body: bytes) -> bytes:
        """Apply the rule's JSON merge patch to a body.

        A body that is not JSON is left unchanged.
        """
        try:
            document = json.loads(body)
            merged = merge_patch.apply(document, self._merge_patch)
            return body if merged == document else json.dumps(merged).encode()
        except (ValueError, RecursionError):
            return body


def _header(name: str, value: str) -> tuple[bytes, bytes]:
    return name.encode(), value.strip(" \t").encode()


def _has_headers(head: Head, headers: Mapping[str, str]) -> bool:
    encoded = (_header(*each) for each in headers.items())
    return all(value in head.values(name) for name, value in encoded)


def _validate(settings: PodHttpSettings, replace: Replace, patch: Patch) -> None:
    if settings.phase not in (REQUEST, RESPONSE):
        raise ValueError(f"phase must be Request or Response, not {settings.phase!r}")
    if not 0 < settings.port < 65536:
        raise ValueError(f"port must be between 1 and 65535, not {settings.port}")
    if not 0 < settings.share <= 1:
        raise ValueError(f"the share of requests must be above 0 and at most 1: {settings.share}")
    only_in: dict[str, dict[str, object]] = {
        REQUEST: {
            "replace.path": replace.path,
            "replace.method": replace.method,
            "replace.queries": replace.queries,
            "patch.queries": patch.queries,
        },
        RESPONSE: {
            "code": settings.code,
            "response_headers": settings.response_headers,
            "replace.code": replace.code,
        },
    }
    other = RESPONSE if settings.phase == REQUEST else REQUEST
    if misplaced := [name for name, value in only_in[other].items() if value]:
        raise ValueError(f"{', '.join(misplaced)} can only be used in the phase {other}")
    for name, code in (("code", settings.code), ("replace.code", replace.code)):
        if code and not 200 <= code <= 999:
            raise ValueError(f"{name} must be between 200 and 999, not {code}")
    changes = replace != Replace() or patch.body or patch.queries or patch.headers
    if not (settings.abort or settings.delay_s > 0 or changes):
        raise ValueError("the fault has no effect: set abort, a delay, replace or patch")


def _validate_text(settings: PodHttpSettings, replace: Replace, patch: Patch) -> None:
    """Reject settings whose text would corrupt the structure of an HTTP message."""
    if any(len(pair) != 2 for pair in (*patch.queries, *patch.headers)):
        raise ValueError("each item of patch.queries and patch.headers must be [name, value]")
    for method in filter(None, (settings.method, replace.method)):
        if not _TOKEN.fullmatch(method):
            raise ValueError(f"{method!r} is not a valid HTTP method")
    if replace.method == "CONNECT":
        raise ValueError("replace.method CONNECT is not supported")
    if settings.path[:1] not in "/*?" or replace.path[:1] not in "/":
        raise ValueError("path and replace.path must start with /")
    written = [*replace.headers.items(), *patch.headers]
    matched = [*settings.request_headers.items(), *settings.response_headers.items()]
    for name, value in (*written, *matched):
        if not _TOKEN.fullmatch(name) or _CONTROL.search(value):
            raise ValueError(f"header {name!r} has an invalid name or a control character")
    for name, _ in written:
        if name.lower().encode() in FRAMING:
            raise ValueError(f"header {name} cannot be changed: it follows from the body")
    if any(name.lower() == "host" for name, _ in patch.headers):
        raise ValueError("patch.headers cannot add a second Host header: use replace.headers")
