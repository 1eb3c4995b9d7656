"""The interface that checks, prunes and defaults objects of a kind, and its built-in form.

Custom resources implement it with `cluster.machinery.structural`.
"""

from __future__ import annotations

from functools import cache
from typing import Protocol

from cluster.machinery import amounts, defaulting, nulls, omitempty, schema, strict
from cluster.machinery.meta import Object


class Kind(Protocol):
    """Objects belong to the caller; `prune` and `default` change them in place."""

    @property
    def merge_type(self) -> str:
        """The type for strategic merge patches, or an empty string if they are unsupported."""
        ...

    def check_types(self, obj: Object) -> list[str]:
        """Return the decoder's errors for values of the wrong JSON type."""
        ...

    def unknown_fields(self, obj: Object) -> list[str]:
        """Return `unknown field "spec.x"` for each unknown field."""
        ...

    def prune(self, obj: Object, *, known: bool = False) -> None:
        """Drop unknown fields, resolve nulls, normalize quantities and ensure that metadata
        exists.

        `known` means that `unknown_fields` has found none.
        """
        ...

    def default(self, obj: Object, *, applied: bool = False) -> None:
        """Drop empty fields and fill in defaults. Call it after `prune`, and not before a merge,
        where an empty list has a meaning.

        `applied`: the object is the result of an apply. A custom resource then keeps its nulls, so
        that validation rejects them as upstream does.
        """
        ...


class TableKind:
    """A kind of the generated tables."""

    def __init__(self, type_name: str) -> None:
        self.merge_type = type_name

    def check_types(self, obj: Object) -> list[str]:
        return strict.check_types(obj, self.merge_type)

    def unknown_fields(self, obj: Object) -> list[str]:
        return strict.check(obj, self.merge_type)

    def prune(self, obj: Object, *, known: bool = False) -> None:
        if not known:
            strict.drop_unknown(obj, self.merge_type)
        if nulls.contains_null(obj):
            nulls.resolve(obj, self.merge_type)
            if obj["kind"] == "CustomResourceDefinition":  # Parts of a schema have no table.
                nulls.drop(obj)
        amounts.rewrite(obj, self.merge_type)
        amounts.unwrap(obj, self.merge_type)
        if obj.get("metadata") is None:
            obj["metadata"] = {}

    def default(self, obj: Object, *, applied: bool = False) -> None:
        omitempty.drop(obj, self.merge_type)
        defaulting.apply(obj)


@cache
def built_in(api_version: str, kind: str) -> TableKind | None:
    """The kind of the tables with this apiVersion and kind."""
    type_name = schema.type_for(api_version, kind)
    return None if type_name is None else TableKind(type_name)
