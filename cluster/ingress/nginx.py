"""Reads the annotations of ingress-nginx from an Ingress. This module performs no I/O."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_network

from cluster.ingress import actions, passwords
from cluster.ingress.quoting import UnusableText
from cluster.ingress.references import ReferenceTargets
from cluster.ingress.routes import Action, BasicAuth, BodyLimit, RedirectTo, SourceRanges
from cluster.machinery import meta
from cluster.machinery.meta import Object

PREFIX = "nginx.ingress.kubernetes.io/"
SECRET_TYPE = "Opaque"
_ALLOW = ("allowlist-source-range", "whitelist-source-range")
_DENY = "denylist-source-range"
_IMPLEMENTED = {
    *_ALLOW, _DENY, "auth-type", "auth-secret", "auth-secret-type", "auth-realm", "use-regex",
    "rewrite-target", "app-root", "ssl-redirect", "force-ssl-redirect", "permanent-redirect",
    "permanent-redirect-code", "temporal-redirect", "temporal-redirect-code", "proxy-body-size",
    "proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout",
}  # fmt: skip
_CONTROLLERS = re.compile(
    r"(.*\.)?(ingress\.kubernetes\.io|nginx\.(org|com)|haproxy\.(org|com)|konghq\.com"
    r"|haproxy-ingress\.github\.io)/.*"
)
_PROTECTION = re.compile(
    r"auth|jwt|(white|allow|black|deny|block)-?list|source-range|inbound-cidrs|snippet|modsecurity"
    r"|owasp|waf|(^|-)limit-(rp|conn)|rate-limit|ssl-passthrough|proxy-ssl|backend-protocol"
    r"|middlewares|plugins"
)
_OFF = ("", "false", "off", "http", "auto_http")
_SIZE_UNITS = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}


class ClientsHidden(UnusableText):
    """An annotation needs the addresses of clients, which this node does not see."""

    def __init__(self, annotation: str) -> None:
        cause = "the userspace proxy hides client addresses; use --proxy-mode nftables"
        super().__init__(f"{annotation}: {cause}")


@dataclass(frozen=True)
class Options:
    """The settings from an Ingress's ingress-nginx annotations.

    `guards` are access checks, which run before the other `actions`.
    """

    guards: tuple[Action, ...] = ()
    actions: tuple[Action, ...] = ()
    use_regex: bool = False
    rewrite_target: str = ""
    app_root: str = ""
    timeout_s: float = 0.0
    connect_timeout_s: float = 0.0


def own(ingress: Object) -> dict[str, str]:
    """Return an Ingress's ingress-nginx annotations, with the prefix removed from their keys."""
    annotations = ingress["metadata"].get("annotations") or {}
    prefixed = (key for key in annotations if key.startswith(PREFIX))
    return {key.removeprefix(PREFIX): (annotations[key] or "").strip() for key in prefixed}


def is_true(value: str | None) -> bool:
    return (value or "").lower() in ("true", "t", "1")


def uses_regex(given: Mapping[str, str]) -> bool:
    return is_true(given.get("use-regex")) or bool(given.get("rewrite-target"))


def ignored(given: Mapping[str, str]) -> list[str]:
    return [PREFIX + name for name in sorted(given.keys() - _IMPLEMENTED)]


def secret_key(ingress: Object) -> str:
    """Return NAMESPACE/NAME of the Ingress's basic authentication Secret, or "" if it has none."""
    name = own(ingress).get("auth-secret", "")
    return f"{meta.namespace(ingress)}/{name}" if name and "/" not in name else name


def read(ingress: Object, known: ReferenceTargets) -> Options:
    """Parse the ingress-nginx annotations of an Ingress.

    Raises UnusableText if the Ingress cannot be served as they require.
    """
    if unsupported := [*_unsupported_protection(ingress)]:
        names = ", ".join(unsupported)
        raise UnusableText(
            f"{names}: this protection is not implemented; remove it to serve the Ingress"
        )
    given = own(ingress)
    options = Options(
        guards=(*_source_ranges(given, known), *_basic_auth(ingress, given, known)),
        actions=(*_redirects(given), *_body_limit(given)),
        use_regex=uses_regex(given),
        rewrite_target=_text(given, "rewrite-target", r"(/|\$[1-9])([^\s\\$]|\$[1-9])*", "/$1"),
        app_root=_text(given, "app-root", r"/[^\s$]*", "/app"),
        timeout_s=max(_seconds(given, "proxy-read-timeout"), _seconds(given, "proxy-send-timeout")),
        connect_timeout_s=_seconds(given, "proxy-connect-timeout"),
    )
    for action in (*options.guards, *options.actions):
        list(actions.lines(action))
    return options


def _unsupported_protection(ingress: Object) -> Iterator[str]:
    """Yield the security-related annotations of an Ingress that are not supported.

    They are detected by keyword, which also catches misspellings and the annotations of other
    ingress controllers.
    """
    for key, value in sorted((ingress["metadata"].get("annotations") or {}).items()):
        is_protection = _CONTROLLERS.fullmatch(key) and _PROTECTION.search(key.partition("/")[2])
        is_on = (value or "").strip().lower() not in _OFF
        if is_protection and is_on and key.removeprefix(PREFIX) not in _IMPLEMENTED:
            yield key


def _text(given: Mapping[str, str], name: str, form: str, example: str) -> str:
    value = given.get(name, "")
    if value and not (len(value) <= 900 and value.isprintable() and re.fullmatch(form, value)):
        raise UnusableText(
            f"{PREFIX}{name}: expected a value like {example}, found {value[:100]!r}"
        )
    return value


def _seconds(given: Mapping[str, str], name: str) -> float:
    return float(_text(given, name, "[0-9]{1,18}s?", "60").removesuffix("s") or 0)


def _body_limit(given: Mapping[str, str]) -> Iterator[BodyLimit]:
    text = _text(given, "proxy-body-size", "[0-9]{1,18}[kKmMgG]?", "8m").lower()
    number = text.rstrip("kmg")
    if size_bytes := int(number or 0) * _SIZE_UNITS[text.removeprefix(number)]:
        yield BodyLimit(min(size_bytes, 1 << 62))


def _redirects(given: Mapping[str, str]) -> Iterator[RedirectTo]:
    for name, default in (("temporal-redirect", 302), ("permanent-redirect", 301)):
        if url := _text(given, name, r"https?://[^\s$]+(\$request_uri)?", "https://example.com"):
            code = int(_text(given, f"{name}-code", "30[12378]", "308") or default)
            yield RedirectTo(code, url.removesuffix("$request_uri"), url.endswith("$request_uri"))


def _source_ranges(given: Mapping[str, str], known: ReferenceTargets) -> Iterator[SourceRanges]:
    allow = next((name for name in _ALLOW if given.get(name)), _ALLOW[0])
    for name in (_DENY, allow):
        if not given.get(name):
            continue
        if not known.sees_clients:
            raise ClientsHidden(f"{PREFIX}{name}")
        texts = filter(None, map(str.strip, given[name].split(",")))
        try:
            ranges = tuple(str(ip_network(each, strict=False)) for each in texts)
        except ValueError as error:
            raise UnusableText(f"{PREFIX}{name}: {error}; list CIDRs separated by commas") from None
        yield SourceRanges(ranges, allow=name != _DENY)


def _basic_auth(
    ingress: Object, given: Mapping[str, str], known: ReferenceTargets
) -> Iterator[BasicAuth]:
    key = secret_key(ingress)
    if not key and not given.get("auth-type"):
        return
    if given.get("auth-type") != "basic" or not key:
        raise UnusableText(
            f"set {PREFIX}auth-type to basic and {PREFIX}auth-secret to a Secret's name"
        )
    is_own = meta.split_key(key)[0] == meta.namespace(ingress)
    secret = (known.passwords or known.secrets).get(key) if is_own else None
    if secret is None or secret.get("type", SECRET_TYPE) != SECRET_TYPE:
        raise UnusableText(
            f"{PREFIX}auth-secret: create the Opaque Secret {key} in the Ingress' namespace"
        )
    encoded = secret.get("data") or {}
    data = {k: base64.b64decode(v or "").decode(errors="replace") for k, v in encoded.items()}
    if _text(given, "auth-secret-type", "auth-(file|map)", "auth-file") == "auth-map":
        entries = [f"{name}:{hashed}" for name, hashed in data.items()]
    else:
        entries = data.get("auth", "").splitlines()
    try:
        yield BasicAuth(given.get("auth-realm", ""), passwords.users(entries))
    except UnusableText as error:
        raise UnusableText(f"failed to read the passwords in Secret {key}: {error}") from None
