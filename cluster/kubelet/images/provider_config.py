"""Which credential providers a node has, from upstream's CredentialProviderConfig."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.machinery import config_files
from cluster.machinery.cel.clock import parse_duration
from cluster.machinery.cel.errors import EvaluationError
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
    """What a program is told of the pod's service account. `by_token`: its answer is for the pods
    that have this very token."""

    audience: str
    by_token: bool
    is_required: bool
    required: Sequence[str] = ()
    optional: Sequence[str] = ()
    """Keys of annotations."""


@dataclass(frozen=True)
class Provider:
    name: str
    images: Sequence[str]
    """Patterns of those that it is asked about."""
    keep_s: float
    args: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    token: TokenWish | None = None


def parse(given: Any) -> list[Provider]:
    """Of a CredentialProviderConfig. Raises ValueError."""
    if not isinstance(given, dict) or (given.get("apiVersion"), given.get("kind")) != KIND:
        raise ValueError(f"it is no {KIND[1]} of {KIND[0]}")
    try:
        found = [_provider(each) for each in given["providers"]]
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"providers: {error} is missing or malformed") from None
    if not found or len({each.name for each in found}) < len(found):
        raise ValueError("providers: at least one is needed, and each needs a name of its own")
    return found


def _provider(given: Object) -> Provider:
    name = str(given["name"])
    if not name or "/" in name or name in (".", ".."):
        raise ValueError(f"providers: {name!r} is no name of a program")
    if given["apiVersion"] != API:
        raise ValueError(f"provider {name}: only the apiVersion {API} is supported")
    if not given["matchImages"]:
        raise ValueError(f"provider {name}: matchImages must have a pattern")
    try:
        keep_s = parse_duration(str(given["defaultCacheDuration"])).seconds
    except EvaluationError:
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
    """Raises ValueError, also for a file that is not there."""
    try:
        with open(path, "rb") as file:
            return config_files.read(file.read(), path, parse, {"providers": [_PROVIDER]})
    except OSError as error:
        raise ValueError(f"{path}: {error.strerror}") from None
