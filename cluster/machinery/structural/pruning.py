"""Removes the fields that a structural schema does not declare, as apiextensions does."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from cluster.machinery import limits, omitempty, schema, strict
from cluster.machinery.meta import Object
from cluster.machinery.structural.schema import ROOT_FIELDS, Structural, join

_CONTAINERS = (dict, list)


def unknown(obj: Object, structural: Structural) -> list[str]:
    """Return the paths of the fields that pruning would remove."""
    pruner = _Pruner(drop=False)
    pruner.walk(obj, structural, "")
    return sorted(pruner.found) + pruner.in_metadata


def prune(
    obj: Object, structural: Structural, *, metadata: bool = True, pruned: Object | None = None
) -> None:
    """Remove unknown fields in place. With `metadata`, also prune embedded resources' metadata.

    Fields that equal those of the object `pruned`, which has the same schema, are skipped.
    """
    _Pruner(drop=True, metadata=metadata).walk(obj, structural, "", pruned)


@dataclass(slots=True)
class _Pruner:
    drop: bool
    metadata: bool = True
    found: list[str] = field(default_factory=list)
    in_metadata: list[str] = field(default_factory=list)

    def walk(self, value: Any, node: Structural, path: str, pruned: Any = None) -> None:
        """Visit a value. Paths are built only if unknown fields are reported, not dropped."""
        if isinstance(value, dict):
            self._object(value, node, path, pruned if isinstance(pruned, dict) else None)
        elif isinstance(value, list) and node.items is not None:
            other = pruned[0] if pruned and isinstance(pruned, list) else None
            for at, item in enumerate(value):
                if not isinstance(item, str):
                    self.walk(item, node.items, "" if self.drop else f"{path}[{at}]", other)

    def _object(self, value: Object, node: Structural, path: str, pruned: Object | None) -> None:
        properties, additional, drop = node.properties, node.additional, self.drop
        unknown = []
        for name, item in value.items():
            if node.is_resource and name in ROOT_FIELDS:
                if name == "metadata" and self.metadata and not node.root:
                    if item is None and drop:  # Go decodes null as an empty ObjectMeta.
                        value[name] = {}
                    self._metadata(item, join(path, name))
            elif child := properties.get(name) or additional:
                other = None if pruned is None else pruned.get(name)
                if isinstance(item, _CONTAINERS) and item != other:
                    self.walk(item, child, "" if drop else join(path, name), other)
            elif node.preserve or node.open:
                continue
            elif drop:
                unknown.append(name)
            elif len(self.found) < limits.MAX_CAUSES:
                self.found.append(join(path, name))
        for name in unknown:
            del value[name]

    def _metadata(self, value: Any, path: str) -> None:
        """Prune the metadata of an embedded resource to the fields of ObjectMeta."""
        if not isinstance(value, dict):
            return
        prefix = 'unknown field "'
        unknown = strict.check(value, schema.OBJECT_META)
        self.in_metadata.extend(join(path, text[len(prefix) : -1]) for text in unknown)
        if self.drop:
            strict.prune(value, schema.OBJECT_META)
            if not strict.check_types(value, schema.OBJECT_META):
                omitempty.drop(value, schema.OBJECT_META)
