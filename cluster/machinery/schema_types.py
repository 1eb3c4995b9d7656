"""Presents the built-in API types as CEL types, for type-checking expressions.

Types can be recursive, so fields are resolved lazily.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache

from cluster.machinery import schema
from cluster.machinery.cel import types
from cluster.machinery.cel.types import Type
from cluster.machinery.structural.cel_types import escape

_SPECIAL = {
    schema.TIME: types.TIMESTAMP,
    schema.MICRO_TIME: types.TIMESTAMP,
    schema.QUANTITY: types.STRING,
}
_SCALARS = {
    "string": types.STRING,
    "boolean": types.BOOL,
    "integer": types.INT,
    "number": types.DOUBLE,
}
_FORMATS = {"string:byte": types.BYTES, "string:date-time": types.TIMESTAMP}


class _Fields(Mapping[str, Type]):
    """The fields of a definition, under both their plain and their CEL-escaped names."""

    def __init__(self, definition: schema.Definition) -> None:
        self._fields = dict(definition.fields)
        for name, field in definition.fields.items():
            self._fields.setdefault(escape(name) or name, field)

    def __getitem__(self, name: str) -> Type:
        return of(self._fields[name].type)

    def __iter__(self) -> Iterator[str]:
        return iter(self._fields)

    def __len__(self) -> int:
        return len(self._fields)


@cache
def of(type_name: str) -> Type:
    """Return the CEL type for a `schema.Field.type`. Free-form values are dyn."""
    if type_name.startswith("[]"):
        return types.list_of(of(type_name[2:]))
    if type_name.startswith("{}"):
        return types.map_of(types.STRING, of(type_name[2:]))
    if type_name in _SPECIAL:
        return _SPECIAL[type_name]
    found = schema.find(type_name)
    if found is not None:
        return types.object_type(type_name, _Fields(found)) if found.fields else types.DYN
    return _FORMATS.get(type_name) or _SCALARS.get(type_name.partition(":")[0], types.DYN)
