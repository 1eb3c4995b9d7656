"""Selects endpoints by the topology hints of EndpointSlices. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.machinery.endpoints import Endpoint, Object, is_ready


def nearest(endpoints: Sequence[Endpoint], node: str, zone: str) -> Sequence[Endpoint]:
    """Return the endpoints hinted for this node, or else for its zone, or else all of them.

    Hints are used only if every ready endpoint has one, because they are written gradually.
    """
    ready = [endpoint for endpoint in endpoints if is_ready(endpoint[0])]
    for kind, name in (("forNodes", node), ("forZones", zone)):
        if all(_hints(endpoint, kind) for endpoint, _ in ready):
            near = [endpoint for endpoint in ready if name in _hints(endpoint[0], kind)]
            if near:
                return near
    return endpoints


def has_hints(endpoints: Sequence[Endpoint]) -> bool:
    return any(endpoint.get("hints") for endpoint, _ in endpoints)


def _hints(endpoint: Object, kind: str) -> list[str]:
    return [hint["name"] for hint in (endpoint.get("hints") or {}).get(kind) or ()]
