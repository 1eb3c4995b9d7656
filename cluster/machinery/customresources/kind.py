"""Checks, prunes and defaults custom resources according to their structural schema."""

from __future__ import annotations

import contextlib

from cluster.machinery import nulls, omitempty, schema, strict
from cluster.machinery.errors import TooLarge
from cluster.machinery.meta import Object
from cluster.machinery.structural import Structural, defaulting, integers, pruning
from cluster.machinery.structural.schema import default_sites

CHEAP_GROWTH = 200_000
"""An object that grows by less is defaulted and validated within tens of milliseconds."""


class CustomKind:
    """The schema operations for the objects of one CRD version."""

    merge_type = ""
    """Empty, because strategic merge patches need a built-in type."""

    def __init__(self, structural: Structural) -> None:
        self.structural = structural

    def is_expensive(self, text: bytes) -> bool:
        """Return whether defaulting the object in this JSON or YAML text may take long."""
        is_json = text.startswith(b'{"')
        sites = default_sites(text) if is_json else len(text)
        return sites * self.structural.growth > CHEAP_GROWTH

    def check_types(self, obj: Object) -> list[str]:
        """Check the field types of the metadata.

        All other fields are validated by the CRD's schema.
        """
        metadata = obj.get("metadata")
        if metadata is None:
            return []
        if not isinstance(metadata, dict):
            found = type(metadata).__name__
            return [f"json: cannot unmarshal {found} into Go value of type v1.ObjectMeta"]
        return strict.check_types(metadata, schema.OBJECT_META)

    def unknown_fields(self, obj: Object) -> list[str]:
        metadata = obj.get("metadata") or {}
        prefix = 'unknown field "'
        below = [f.replace(prefix, f"{prefix}metadata.", 1)
                 for f in strict.check(metadata, schema.OBJECT_META)]  # fmt: skip
        return below + [f'unknown field "{p}"' for p in pruning.unknown(obj, self.structural)]

    def prune(self, obj: Object, *, known: bool = False) -> None:
        metadata = obj["metadata"] = obj.get("metadata") or {}
        strict.prune(metadata, schema.OBJECT_META)
        nulls.drop(metadata)
        if not known or self.structural.has_embedded:
            pruning.prune(obj, self.structural)

    def default(self, obj: Object, *, applied: bool = False) -> None:
        omitempty.drop(obj.get("metadata") or {}, schema.OBJECT_META)
        defaulting.apply(obj, self.structural)
        if self.structural.has_embedded and self.structural.has_defaults:
            pruning.prune(obj, self.structural)  # Defaults of metadata may have unknown fields.
        integers.convert(obj, self.structural)
        if nulls.contains_null(obj):
            defaulting.drop_nulls(obj, self.structural, typed=not applied)

    def read(self, obj: Object) -> None:
        """Prune and default an object read from the store, which may predate the current schema."""
        pruning.prune(obj, self.structural)
        with contextlib.suppress(TooLarge):  # The object must stay readable and deletable.
            self.default(obj)
