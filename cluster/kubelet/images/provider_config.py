"""Parses a node's credential providers from upstream's CredentialProviderConfig."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.machinery import config_files, durations
from cluster.machinery.meta import Object

KIND = ("kubelet.config.k8s.io/v1", "CredentialProviderConfig")
API = "credentialprovider.kubelet.k8s.io/v1"
_PROVIDER = {
    "matchImages": [str],
    "args": [str],
    "env": [config_files.strings("name", "value")],
    "tokenAttributes": {
        "requireServiceAccount": bool,
        "requiredServiceAccountAnnotationKeys": [str],
        "optionalServiceAccountAnnotationKeys": [str],
    },
}


@dataclass(frozen=True)
class TokenWish:
    """A provider's tokenAttributes. With `by_token`, responses are cached per token."""

    audience: str
    by_token: bool
    is_required: bool
    required: Sequence[str] = ()
    optional: Sequence[str] = ()
    """The annotation keys that the provider receives."""


@dataclass(frozen=True)
class Provider:
    name: str
    images: Sequence[str]
    """The image patterns that the provider handles."""
    keep_s: float
    args: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    token: TokenWish | None = None


def parse(given: Any) -> list[Provider]:
    """Parse a CredentialProviderConfig. Raises ValueError."""
    if not isinstance(given, dict) or (given.get("apiVersion"), given.get("kind")) != KIND:
        raise ValueError(f"expected kind {KIND[1]} and apiVersion {KIND[0]}")
    try:
        found = [_provider(each) for each in given["providers"]]
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"providers: {error} is missing or malformed") from None
    if not found or len({each.name for each in found}) < len(found):
        raise ValueError("providers: at least one is required, and their names must be unique")
    return found


def _provider(given: Object) -> Provider:
    name = str(given["name"])
    if not name or "/" in name or name in (".", ".."):
        raise ValueError(f"providers: {name!r} is not a valid program name")
    if given["apiVersion"] != API:
        raise ValueError(f"provider {name}: only the apiVersion {API} is supported")
    if not given["matchImages"]:
        raise ValueError(f"provider {name}: matchImages must have a pattern")
    try:
        keep_s = durations.seconds(str(given["defaultCacheDuration"]))
    except ValueError:
        raise ValueError(f"provider {name}: set defaultCacheDuration to a duration (5m)") from None
    return Provider(
        name,
        [str(each) for each in given["matchImages"]],
        keep_s,
        [str(each) for each in given.get("args") or ()],
        {str(each["name"]): str(each["value"]) for each in given.get("env") or ()},
        _wish(given["tokenAttributes"]) if given.get("tokenAttributes") else None,
    )


def _wish(given: Object) -> TokenWish:
    if given["cacheType"] not in ("ServiceAccount", "Token"):
        raise ValueError("tokenAttributes: cacheType is ServiceAccount or Token")
    return TokenWish(
        str(given["serviceAccountTokenAudience"]),
        given["cacheType"] == "Token",
        bool(given["requireServiceAccount"]),
        given.get("requiredServiceAccountAnnotationKeys") or (),
        given.get("optionalServiceAccountAnnotationKeys") or (),
    )


def read(path: str) -> list[Provider]:
    """Read a CredentialProviderConfig file. Raises ValueError if it is missing or invalid."""
    try:
        with open(path, "rb") as file:
            return config_files.read(file.read(), path, parse, {"providers": [_PROVIDER]})
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from None
