"""Builds store keys of the form `/registry/<plural or group/plural>/<namespace>/<name>`."""

from __future__ import annotations

from cluster.machinery import conversion, resources
from cluster.machinery.resources import Resource

ROOT = "/registry/"
CLAIMS = ROOT + "ranges/"
"""Allocated cluster IPs and node ports, with one key each."""
ENDPOINT_LEASES = ROOT + "apiservers/"
"""One key per live API server, under a lease."""

_VIEWED = frozenset(name.rpartition("/")[2] for name in conversion.STORED)


def prefix(resource: Resource, namespace: str = "") -> str:
    """Return the key prefix of a resource, optionally in one namespace. It ends with a slash."""
    kept = stored_as(resource)
    base = f"{ROOT}{kept.group}/" if kept.group else ROOT
    base = f"{base}{kept.plural}/"
    return f"{base}{namespace}/" if namespace and resource.namespaced else base


def stored_as(resource: Resource) -> Resource:
    """Return the resource under which this resource's objects are stored, usually itself."""
    if resource.plural not in _VIEWED:
        return resource
    name = conversion.STORED.get(f"{resource.api_version}/{resource.plural}")
    return resource if name is None else resources.find(name)


def key(resource: Resource, namespace: str, name: str) -> str:
    """Return the key of one object."""
    return prefix(resource, namespace) + name


def prefix_end(text: str) -> bytes:
    """Return the end of the key range for a prefix. The prefix must end with a slash."""
    return text[:-1].encode() + b"0"
