"""The aggregated discovery format: one document for all groups (apidiscovery.k8s.io)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.machinery.resources import Resource

Document = dict[str, Any]

GROUP = "apidiscovery.k8s.io"
VERSIONS = ("v2", "v2beta1")
LIST_KIND = "APIGroupDiscoveryList"
MEDIA_TYPE = f"application/json;g={GROUP};v=v2;as={LIST_KIND}"


def document(version: str, groups: Sequence[Document]) -> Document:
    """Build the aggregated discovery document. `version` is the API version of the format."""
    return {
        "kind": LIST_KIND,
        "apiVersion": f"{GROUP}/{version}",
        "metadata": {},
        "items": list(groups),
    }


def group(name: str, versions: Sequence[Document]) -> Document:
    """Build an API group's discovery entry. `versions` must list the preferred version first."""
    metadata: Document = {"name": name} if name else {}
    return {"metadata": metadata, "versions": list(versions)}


def version(name: str, listed: Sequence[Resource]) -> Document:
    """Build the discovery entry for a group version that this server serves."""
    return {
        "version": name,
        "resources": [_resource(r) for r in sorted(listed, key=lambda r: r.plural)],
        "freshness": "Current",
    }


def use(resource: Resource) -> Document:
    """Return a resource's verbs, short names and categories."""
    found: Document = {"verbs": list(resource.verbs)}
    if resource.short_names:
        found["shortNames"] = list(resource.short_names)
    if resource.categories:
        found["categories"] = list(resource.categories)
    return found


def _resource(resource: Resource) -> Document:
    entry: Document = {
        "resource": resource.plural,
        "responseKind": kind(resource.group, resource.version, resource.kind),
        "scope": "Namespaced" if resource.namespaced else "Cluster",
        "singularResource": resource.singular,
        **use(resource),
    }
    if resource.subresources:
        entry["subresources"] = [
            {
                "subresource": s.name,
                "responseKind": kind(s.group, s.version, s.kind),
                "verbs": list(s.verbs),
            }
            for s in resource.subresources
        ]
    return entry


def kind(group: str, version: str, name: str) -> Document:
    return {"group": group, "version": version, "kind": name}
