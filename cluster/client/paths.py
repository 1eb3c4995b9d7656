"""Builds API URLs from a resource, namespace, name and subresource."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote, urlencode

from cluster.machinery import resources
from cluster.machinery.resources import Resource


def resource_of(named: str | Resource) -> Resource:
    """Resolve a resource name, or return a Resource unchanged. Raises KeyError if unknown."""
    return named if isinstance(named, Resource) else resources.find(named)


def path(resource: Resource, namespace: str = "", name: str = "", subresource: str = "") -> str:
    """Build a path such as `/api/v1/namespaces/NS/pods/NAME/log`.

    An empty namespace selects all namespaces.
    """
    parts = ["apis" if resource.group else "api", resource.api_version]
    if namespace and resource.namespaced:
        parts += ["namespaces", quote(namespace, safe="")]
    parts += [resource.plural]
    parts += [quote(part, safe="") for part in (name, subresource) if part]
    return "/" + "/".join(parts)


def with_query(target: str, query: Mapping[str, str | int | None]) -> str:
    """Append a query string, omitting parameters that are None or empty."""
    given = {name: value for name, value in query.items() if value not in (None, "")}
    return f"{target}?{urlencode(given)}" if given else target
