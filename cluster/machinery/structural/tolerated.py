"""Finds the keywords of a schema that Kubernetes rejects, but that raykube has always accepted.

Unlike `rules`, this module reads a schema as the client sent it, before empty values are removed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from cluster.machinery.structural.rules import INT_OR_STRING, JUNCTORS
from cluster.machinery.structural.schema import Raw

_UNSUPPORTED = ("additionalItems", "$ref", "dependencies")
_NOT_IN_JUNCTORS = (
    "default",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
    "x-kubernetes-preserve-unknown-fields",
)
_EMPTY: tuple[Any, ...] = ("", False, [], {})


def keywords(root: Any) -> list[str]:
    """Describe each such keyword once."""
    texts = set(_of_root(_mapping(root)))
    pending = [(root, False)]
    while pending:
        schema, in_junctor = pending.pop()
        if not isinstance(schema, dict):
            continue
        texts.update(_of_node(schema, in_junctor))
        for name, value in schema.items():
            if name == "properties":
                pending += [(child, in_junctor) for child in _mapping(value).values()]
            elif name in ("items", "additionalProperties", "not"):
                pending.append((value, in_junctor or name == "not"))
            elif name in JUNCTORS and isinstance(value, list):
                pending += [(child, True) for child in value]
    return sorted(texts)


def _of_root(root: Raw) -> Iterator[str]:
    if root.get("default") is not None and "kind" not in _mapping(root["default"]):
        yield "a default without a kind at the root"
    metadata = _mapping(_mapping(root.get("properties")).get("metadata"))
    for name in ("required", "x-kubernetes-list-map-keys", "x-kubernetes-validations"):
        if metadata.get(name) == []:
            yield f"{name} in the schema of metadata"


def _of_node(schema: Raw, in_junctor: bool) -> Iterator[str]:
    yield from (name for name in _UNSUPPORTED if name in schema and schema[name] in _EMPTY)
    is_map_list = schema.get("x-kubernetes-list-type") == "map"
    if is_map_list and _mapping(schema.get("items")).get("nullable"):
        yield "nullable in the items of a list of type map"
    if in_junctor:
        names = [name for name in _NOT_IN_JUNCTORS if schema.get(name) in _EMPTY]
        if schema.get("anyOf") == INT_OR_STRING and schema.get("type"):
            names.append("type")
        yield from (f"{name} inside allOf, anyOf, oneOf or not" for name in names)


def _mapping(value: Any) -> Raw:
    return value if isinstance(value, dict) else {}
