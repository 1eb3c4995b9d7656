"""Pruning: dropping what a structural schema does not specify (apiextensions' pruning)."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from cluster.machinery import limits, omitempty, schema, strict
from cluster.machinery.meta import Object
from cluster.machinery.structural.schema import ROOT_FIELDS, Structural, join


def unknown(obj: Object, structural: Structural) -> list[str]:
    """Paths of the fields that pruning would drop."""
    pruner = _Pruner(drop=False)
    pruner.walk(obj, structural, "")
    return pruner.found


def prune(obj: Object, structural: Structural, *, metadata: bool = True) -> None:
    """In place. `metadata`: also that of embedded resources."""
    _Pruner(drop=True, metadata=metadata).walk(obj, structural, "")


@dataclass(slots=True)
class _Pruner:
    drop: bool
    metadata: bool = True
    found: list[str] = field(default_factory=list)

    def walk(self, value: Any, node: Structural, path: str) -> None:
        if isinstance(value, dict):
            self._object(value, node, path)
        elif isinstance(value, list) and node.items is not None:
            for at, item in enumerate(value):
                self.walk(item, node.items, f"{path}[{at}]")

    def _object(self, value: Object, node: Structural, path: str) -> None:
        for name in list(value):
            inner = join(path, name)
            if node.is_resource and name in ROOT_FIELDS:
                if name == "metadata" and self.metadata and not node.root:
                    self._metadata(value[name], inner)
                continue
            child = node.properties.get(name) or node.additional
            if child is not None:
                self.walk(value[name], child, inner)
            elif not node.preserve and not node.open:
                if len(self.found) < limits.MAX_CAUSES:
                    self.found.append(inner)
                if self.drop:
                    del value[name]

    def _metadata(self, value: Any, path: str) -> None:
        """The metadata of an embedded resource has the fields of every object's metadata."""
        if not isinstance(value, dict):
            return
        prefix = 'unknown field "'
        unknown = strict.check(value, schema.OBJECT_META)
        self.found.extend(join(path, text[len(prefix) : -1]) for text in unknown)
        if self.drop:
            strict.prune(value, schema.OBJECT_META)
            if not strict.check_types(value, schema.OBJECT_META):
                omitempty.drop(value, schema.OBJECT_META)
