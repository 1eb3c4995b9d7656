"""The catalog of a cluster's loaded images. This module performs no I/O.

Each host's store has a copy, and nodes merge it with a ConfigMap in both directions. For each name,
the entry with the highest version wins, so hosts can load and remove images while disconnected.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field

from cluster.engine.images.names import Reference, is_digest, parse
from cluster.machinery.meta import Object

NAMESPACE, CONFIG_MAP = "kube-system", "raykube-images"
REGISTRY_REACHED = "raykube.dev/registry-reached"
"""The ConfigMap has this annotation once any registry has responded to any node."""
_REMOVALS_MAX = 500
"""A host that has missed more removals than this offers the oldest of those images again."""


@dataclass(frozen=True, order=True)
class CatalogEntry:
    version: int
    """The time of the change in milliseconds, raised above the previous version if necessary."""
    manifest: str = ""
    """The manifest's digest, or "" if the image was removed."""
    image_id: str = ""
    digest: str = ""
    """The digest by which pods can also name the image, if any."""
    size_bytes: int = 0
    is_shared: bool = field(default=False, compare=False)
    """Whether this host has seen the entry in the ConfigMap."""


Catalog = Mapping[str, CatalogEntry]
"""The entries by NAME:TAG, or by NAME@DIGEST for an image without a tag."""


def next_version(catalog: Catalog, name: str, now_s: float) -> int:
    previous = catalog[name].version if name in catalog else 0
    return max(int(now_s * 1000), previous + 1)


def find(catalog: Catalog, name: Reference, image_id: str = "") -> tuple[str, CatalogEntry] | None:
    """Return the key and the entry of the loaded image with this name or ID."""
    for key, entry in catalog.items():
        if name.digest:
            matches = entry.digest == name.digest and parse(key).name == name.name
        else:
            matches = key == name.tagged
        if entry.manifest and (matches or entry.image_id == image_id):
            return key, entry
    return None


def merge(own: Catalog, other: Catalog) -> dict[str, CatalogEntry]:
    merged = dict(own)
    for name, entry in other.items():
        merged[name] = max(entry, own.get(name, entry))
    removals = sorted((entry, name) for name, entry in merged.items() if not entry.manifest)
    for _, name in removals[:-_REMOVALS_MAX]:
        del merged[name]
    return merged


def from_config_map(config_map: Object | None, architecture: str) -> dict[str, CatalogEntry]:
    """Return the entries for one CPU architecture. Malformed entries are ignored."""
    entries = {}
    for key, text in ((config_map or {}).get("data") or {}).items():
        with contextlib.suppress(ValueError, TypeError, AttributeError, ArithmeticError):
            name, version, manifest, image_id, digest, size_bytes = json.loads(text)
            is_valid = all(each == "" or is_digest(each) for each in (manifest, image_id, digest))
            if is_valid and str(parse(name)) == name and key == _data_key(name, architecture):
                fields = int(version), manifest, image_id, digest, int(size_bytes)
                entries[name] = CatalogEntry(*fields, is_shared=True)
    return entries


def has_reached_registry(config_map: Object | None) -> bool:
    metadata = (config_map or {}).get("metadata") or {}
    return REGISTRY_REACHED in (metadata.get("annotations") or {})


def data_patch(shared: Catalog, desired: Catalog, architecture: str) -> dict[str, str | None]:
    """Return the merge patch for the ConfigMap's data that turns `shared` into `desired`."""
    patch: dict[str, str | None] = dict.fromkeys(shared.keys() - desired.keys())
    for name, each in desired.items():
        if each != shared.get(name):
            fields = name, each.version, each.manifest, each.image_id, each.digest, each.size_bytes
            patch[name] = json.dumps(fields)
    return {_data_key(name, architecture): text for name, text in patch.items()}


def _data_key(name: str, architecture: str) -> str:
    return f"{architecture}.{hashlib.sha256(name.encode()).hexdigest()[:24]}"
