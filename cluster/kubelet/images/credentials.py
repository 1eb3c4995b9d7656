"""Reads registry credentials from Secrets and Docker's config. This module performs no I/O."""

from __future__ import annotations

import base64
import binascii
import dataclasses
import fnmatch
import hashlib
import json
from collections.abc import Iterable

from cluster.engine.images.names import DEFAULT_REGISTRY, Reference
from cluster.engine.interface.images import Credentials
from cluster.kubelet.images.verification import PullSecret
from cluster.machinery.meta import Object

_KEYS = {
    "kubernetes.io/dockerconfigjson": ".dockerconfigjson",
    "kubernetes.io/dockercfg": ".dockercfg",
}
_DOCKER_HUB = ("index.docker.io", "docker.io", "registry-1.docker.io")


def of_secrets(secrets: Iterable[Object], name: Reference) -> list[tuple[Credentials, PullSecret]]:
    """Return the credentials for an image, most specific first. Malformed Secrets are ignored."""
    found = [
        (len(where), credentials, _source(secret, credentials))
        for secret in secrets
        for where, entry in _entries(secret).items()
        if fits(where, name) and (credentials := _credentials(entry)) is not None
    ]
    found.sort(key=lambda each: each[0], reverse=True)
    return [(credentials, source) for _, credentials, source in found]


def of_docker_config(data: bytes, name: Reference) -> list[Credentials]:
    """Return a `config.json`'s credentials for an image, most specific first. Raises ValueError."""
    config = json.loads(data) if data.strip() else {}
    auths = (config.get("auths") or {}) if isinstance(config, dict) else None
    if not isinstance(auths, dict):
        raise ValueError("expected a JSON object whose field `auths` is an object")
    patterns = sorted((each for each in auths if fits(each, name)), key=len, reverse=True)
    entries = [auths[each] for each in patterns if isinstance(auths[each], dict)]
    return list(filter(None, map(_credentials, entries)))


def _source(secret: Object, credentials: Credentials) -> PullSecret:
    metadata = secret.get("metadata") or {}
    namespace, name, uid = (str(metadata.get(key) or "") for key in ("namespace", "name", "uid"))
    text = json.dumps(dataclasses.astuple(credentials))
    return PullSecret(namespace, name, uid, hashlib.sha256(text.encode()).hexdigest())


def _entries(secret: Object) -> dict[str, Object]:
    kind = secret.get("type", "")
    try:
        data = json.loads(base64.b64decode((secret.get("data") or {})[_KEYS[kind]]))
        auths = data["auths"] if kind.endswith("json") else data
        return {str(where): entry for where, entry in auths.items() if isinstance(entry, dict)}
    except (KeyError, ValueError, TypeError, AttributeError, binascii.Error):
        return {}


def fits(where: str, name: Reference) -> bool:
    """Whether a registry pattern matches an image, like the upstream credential keyring.

    The pattern is a host name with optional wildcards, port and path prefix.
    """
    where = where.removeprefix("https://").removeprefix("http://").rstrip("/")
    host, _, path = where.partition("/")
    if path in ("v1", "v2"):
        path = ""
    if not _fits_host(host, name.registry):
        return False
    return not path or (name.repository + "/").startswith(path + "/")


def _fits_host(pattern: str, registry: str) -> bool:
    if registry == DEFAULT_REGISTRY:
        return pattern in _DOCKER_HUB
    pattern_host, _, pattern_port = pattern.partition(":")
    host, _, port = registry.partition(":")
    parts, wanted = pattern_host.split("."), host.split(".")
    same = len(parts) == len(wanted) and pattern_port == port
    return same and all(map(fnmatch.fnmatchcase, wanted, parts))


def _credentials(entry: Object) -> Credentials | None:
    username, password = str(entry.get("username") or ""), str(entry.get("password") or "")
    if auth := entry.get("auth"):
        try:
            text = base64.b64decode(str(auth)).decode()
        except (ValueError, binascii.Error):
            return None
        username, _, password = text.strip("\0\n").partition(":")
    token, registry = str(entry.get("identitytoken") or ""), str(entry.get("registrytoken") or "")
    if not (username or token or registry):
        return None
    return Credentials(username, password, token, registry)
