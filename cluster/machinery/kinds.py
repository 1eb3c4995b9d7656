"""The `Kind` interface for checking, pruning and defaulting objects.

This module implements it for built-in kinds. Custom resources implement the interface with
`cluster.machinery.structural`.
"""

from __future__ import annotations

from functools import cache
from typing import Protocol

from cluster.machinery import amounts, defaulting, nulls, omitempty, schema, strict
from cluster.machinery.meta import Object


class Kind(Protocol):
    """The schema operations of one kind. `prune` and `default` modify the object in place."""

    @property
    def merge_type(self) -> str:
        """The type for strategic merge patches, or an empty string if they are unsupported."""
        ...

    def check_types(self, obj: Object) -> list[str]:
        """Return the decoder's errors for values of the wrong JSON type."""
        ...

    def unknown_fields(self, obj: Object) -> list[str]:
        """Return a message such as `unknown field "spec.x"` for each unknown field."""
        ...

    def prune(self, obj: Object, *, known: bool = False) -> None:
        """Drop unknown fields, resolve nulls, normalize quantities and add missing metadata.

        Set `known` if `unknown_fields` has already found no unknown fields.
        """
        ...

    def default(self, obj: Object, *, applied: bool = False) -> None:
        """Drop empty fields and fill in defaults.

        Call this after `prune`, and never before a merge, where an empty list is significant. Set
        `applied` if the object is the result of a server-side apply. A custom resource then keeps
        its nulls, so that validation rejects them as upstream does.
        """
        ...


class TableKind:
    """A built-in kind, whose schema comes from the generated tables."""

    def __init__(self, type_name: str) -> None:
        self.merge_type = type_name

    def check_types(self, obj: Object) -> list[str]:
        return strict.check_types(obj, self.merge_type)

    def unknown_fields(self, obj: Object) -> list[str]:
        return strict.check(obj, self.merge_type)

    def prune(self, obj: Object, *, known: bool = False) -> None:
        if not known:
            strict.drop_unknown(obj, self.merge_type)
        nulls.resolve(obj, self.merge_type)
        if obj.get("kind") == "CustomResourceDefinition" and nulls.contains_null(obj):
            nulls.drop(obj)  # Parts of a schema have no table.
        amounts.rewrite(obj, self.merge_type)
        amounts.unwrap(obj, self.merge_type)
        if obj.get("metadata") is None:
            obj["metadata"] = {}

    def default(self, obj: Object, *, applied: bool = False) -> None:
        omitempty.drop(obj, self.merge_type)
        defaulting.apply(obj)


@cache
def built_in(api_version: str, kind: str) -> TableKind | None:
    """Return the built-in kind with this apiVersion and kind, or None."""
    type_name = schema.type_for(api_version, kind)
    return None if type_name is None else TableKind(type_name)
