"""The parsed form of a structural schema.

Everything that depends only on the schema is computed once per node, so that a request visits only
the values that have something to check, default or prune.
"""

from __future__ import annotations

import builtins
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.machinery import limits
from cluster.machinery.codec import json_codec

Raw = Mapping[str, Any]

MAX_PATH_CHARS = 1024
"""Paths appear only in messages. Without a limit, a long key is copied for every value below it."""

ROOT_FIELDS = ("apiVersion", "kind", "metadata")
"""Every resource has these fields, even if its schema does not declare them."""
PYTHON_TYPES: dict[str, type] = {
    "array": list, "boolean": bool, "integer": int, "number": float, "object": dict, "string": str,
}  # fmt: skip


@dataclass(slots=True)
class Structural:
    """A node of a structural schema. `raw` is its JSON schema, with the value validations.

    `additional` is the schema of a map's values. `open` is set if `additionalProperties` is a
    boolean, in which case unknown fields are not pruned. If that boolean is false, validation
    rejects them.
    """

    raw: Raw
    type: str
    nullable: bool
    preserve: bool
    embedded: bool
    int_or_string: bool
    root: bool = False
    is_resource: bool = False
    """Whether objects here have apiVersion, kind and metadata."""
    python_type: builtins.type | None = None
    """Values of this class have the schema's type. Some values of other classes do too."""
    properties: dict[str, Structural] = field(default_factory=dict)
    items: Structural | None = None
    additional: Structural | None = None
    open: bool = False
    list_type: str = ""
    list_map_keys: tuple[str, ...] = ()
    rules: tuple[Raw, ...] = ()
    has_rules: bool = False
    has_embedded: bool = False
    has_map_lists: bool = False
    has_defaults: bool = False
    defaulted: tuple[tuple[str, Structural], ...] = ()
    """The properties that have a default at or below them."""
    default_bytes: int = 0
    """The share of `limits.MAX_OBJECT_BYTES` that one copy of the default uses."""
    growth: int = 0
    """An upper bound on the cost of defaulting one map or null at or below this node: bytes
    added plus properties visited."""
    checks: Sequence[Any] | None = None
    """The value validations that the node uses. `values` selects them on first use."""
    cel_type: Any = None
    """The type of `self` in the node's rules. `cel_types` fills it in on first use."""
    cel_fields: Mapping[str, tuple[str, Structural]] | None = None
    """The CEL name and the schema of each property. `cel_types` fills it in on first use."""

    @property
    def has_default(self) -> bool:
        return "default" in self.raw and self.raw["default"] is not None

    def children(self) -> list[Structural]:
        """Return the schemas of the node's properties, items and map values."""
        return [*self.properties.values(), *filter(None, (self.items, self.additional))]


def parse(raw: Raw, root: bool = True) -> Structural:
    """Parse a validated `openAPIV3Schema`. `{}` accepts anything."""
    additional = raw.get("additionalProperties")
    items = raw.get("items")
    node = Structural(
        raw=raw,
        type=raw.get("type") or "",
        nullable=bool(raw.get("nullable")),
        preserve=bool(raw.get("x-kubernetes-preserve-unknown-fields")),
        embedded=bool(raw.get("x-kubernetes-embedded-resource")),
        int_or_string=bool(raw.get("x-kubernetes-int-or-string")),
        root=root,
        properties={
            name: parse(each, root=False) for name, each in (raw.get("properties") or {}).items()
        },
        items=parse(items, root=False) if isinstance(items, Mapping) else None,
        additional=parse(additional, root=False) if isinstance(additional, Mapping) else None,
        open=isinstance(additional, bool),
        list_type=raw.get("x-kubernetes-list-type") or "",
        list_map_keys=tuple(raw.get("x-kubernetes-list-map-keys") or ()),
        rules=tuple(raw.get("x-kubernetes-validations") or ()),
    )
    node.is_resource = root or node.embedded
    node.python_type = int if node.int_or_string else PYTHON_TYPES.get(node.type)
    node.has_rules, node.has_embedded = bool(node.rules), node.embedded
    node.has_defaults, node.has_map_lists = node.has_default, node.list_type == "map"
    below = node.children()
    for child in below:
        node.has_rules |= child.has_rules
        node.has_embedded |= child.has_embedded
        node.has_map_lists |= child.has_map_lists
        node.has_defaults |= child.has_defaults
    if node.has_default:
        value_bytes = limits.MAX_OBJECT_BYTES // limits.MAX_VALUES
        default = raw["default"]
        node.default_bytes = max(
            len(json_codec.encode(default)), value_bytes * sum(limits.levels(default))
        )
    if not below:
        return node
    node.defaulted = tuple(each for each in node.properties.items() if each[1].has_defaults)
    names = sum(len(name) if child.has_default else 1 for name, child in node.properties.items())
    own = names + sum(map(_filled_bytes, below))
    node.growth = min(max([own, *(child.growth for child in below)]), limits.MAX_OBJECT_BYTES)
    return node


def default_sites(text: bytes) -> int:
    """Return an upper bound on the maps and nulls in JSON text, which may receive defaults."""
    return text.count(b"{") + text.count(b"null")


def _filled_bytes(node: Structural) -> int:
    """Return an upper bound on the size of a default after its own fields are defaulted."""
    if not node.has_default:
        return 0
    return node.default_bytes + node.growth * default_sites(json_codec.encode(node.raw["default"]))


def join(path: str, name: str) -> str:
    """Join a field path and a child's name, and shorten the result if it is too long."""
    whole = f"{path}.{name}" if path else name
    return whole if len(whole) <= MAX_PATH_CHARS else limits.shortened(whole, MAX_PATH_CHARS)
