"""Reads an EncryptionConfiguration (apiserver.config.k8s.io/v1).

The file specifies which resources are encrypted, and with which keys.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeGuard

from actors.seams import Seams
from cluster.machinery import config_files, keys, resources
from cluster.machinery.codec import yaml_codec
from cluster.storage.encryption.providers import Identity, Provider, make

KIND, API_VERSION = "EncryptionConfiguration", "apiserver.config.k8s.io/v1"
_PROVIDER = {"identity": object, "*": {"keys": [{"secret": str}]}}
FIELDS = {"resources": [{"resources": [str], "providers": [_PROVIDER]}]}
Providers = tuple[Provider, ...]
"""The first provider encrypts. All of them can decrypt."""

if TYPE_CHECKING:
    from cluster.storage.encryption.kms import Kms


def is_remote(provider: Provider) -> TypeGuard[Kms]:
    """Return whether the provider uses a KMS plugin, and therefore must be started."""
    return hasattr(provider, "start")


class Rules:
    """Maps each key in the store to the providers that encrypt and decrypt its value."""

    def __init__(self, listed: Sequence[tuple[str, Providers]]) -> None:
        """Create the rules from (resource, providers) pairs.

        A resource is a name such as "secrets" or "deployments.apps", and may contain wildcards.
        """
        self._listed = listed
        core = [r for r in resources.ALL if not r.group]
        self._core = {keys.prefix(r).split("/")[2] for r in core}
        self._groups = {r.group for r in resources.ALL}
        self._found: dict[str, Providers | None] = {}
        self.remote = [p for _, group in self._distinct() for p in group if is_remote(p)]
        """Providers that call a plugin."""

    def _distinct(self) -> Iterable[tuple[str, Providers]]:
        """Return each distinct provider list once. The resources of one entry share a list."""
        return {id(providers): (name, providers) for name, providers in self._listed}.values()

    async def start(self) -> None:
        await asyncio.gather(*(provider.start() for provider in self.remote))

    async def stop(self) -> None:
        await asyncio.gather(*(provider.stop() for provider in self.remote))

    @property
    def problem(self) -> str:
        """The errors of the KMS plugins, or an empty string."""
        return "; ".join(filter(None, (provider.problem for provider in self.remote)))

    def of(self, key: bytes) -> Providers | None:
        """Return the providers for a store key, or None if its value is not encrypted."""
        parts = key.split(b"/", 4)
        if len(parts) < 4 or parts[1] != b"registry":
            return None
        if (name := parts[2].decode("utf-8", "replace")) not in self._core:
            name = f"{name}/{parts[3].decode('utf-8', 'replace')}"
        if name not in self._found:
            self._found[name] = self._search(name)
        return self._found[name]

    def _search(self, name: str) -> Providers | None:
        group, _, plural = name.rpartition("/")
        if group and group not in self._groups and "." not in group:
            return None  # The key holds internal server state, not a resource.
        for pattern, providers in self._listed:
            wanted, _, wanted_group = pattern.partition(".")
            suits = wanted in ("*", plural) and wanted_group in ("*", group)
            if suits or (pattern == "*." and not group):
                return providers
        return None


def load(path: str, seams: Seams) -> Rules:
    """Load a file. Raises OSError, or ValueError if it is invalid."""
    return parse(Path(path).read_bytes(), path, seams)


def parse(text: bytes, path: str, seams: Seams) -> Rules:
    """Parse the contents of the configuration file at `path`. Raises ValueError if invalid."""
    document = config_files.of_kind(text, path, KIND, [API_VERSION], FIELDS)
    listed: list[tuple[str, Providers]] = []
    for entry in document.get("resources") or ():
        providers = tuple(p for each in entry["providers"] for p in _providers(each, seams))
        if not providers:
            raise ValueError(f"{path}: resources need at least one provider")
        listed += [(str(resource), providers) for resource in entry["resources"]]
    return Rules(listed)


def validated(text: bytes, seams: Seams) -> bytes:
    """Return a file's content unless it is incomplete. No KMS plugin is contacted."""
    for entry in config_files.of_kind(text, KIND, KIND, [API_VERSION], FIELDS)["resources"]:
        if not entry["resources"] or not entry["providers"]:
            raise ValueError("an entry lacks resources or providers")
        for provider in entry["providers"]:
            if "kms" not in provider:
                _providers(provider, seams)
    return text


def _providers(entry: Mapping[str, Any], seams: Seams) -> list[Provider]:
    ((kind, described),) = entry.items()
    if kind == "identity":
        return [Identity()]
    if kind == "kms":
        from cluster.storage.encryption import kms  # gRPC takes a while to load

        return [kms.make(described or {}, seams)]
    found = []
    for key in (described or {}).get("keys") or ():
        secret = base64.b64decode(key["secret"], validate=True)
        found.append(make(kind, str(key["name"]), secret, seams.randomness.randbytes))
    if not found:
        raise ValueError(f"encryption provider {kind!r} is not supported, or has no keys")
    return found


def document(kind: str, name: str, secret: bytes, plurals: Sequence[str]) -> str:
    """Return an EncryptionConfiguration with one key. Unencrypted values remain readable."""
    key = {"name": name, "secret": base64.b64encode(secret).decode()}
    providers: list[Any] = [{kind: {"keys": [key]}}, {"identity": {}}]
    entry = {"resources": list(plurals), "providers": providers}
    whole = {"kind": KIND, "apiVersion": API_VERSION, "resources": [entry]}
    return yaml_codec.encode(whole, sort_keys=False).decode()
