"""The built-in kinds, one module each: defaults, validation, columns and write strategy.

Their fields are in `cluster.machinery.tables`. Code shared by pods and pod templates is in
`cluster.machinery.defaulting` and `cluster.machinery.validators`. To add a kind, write its module
and list it in `table`.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any

from cluster.machinery.builtin.kind import BuiltIn

__all__ = ["BuiltIn", "find"]

UNKNOWN = BuiltIn()


def find(obj: Mapping[str, Any]) -> BuiltIn:
    """Return the definition of an object's built-in kind.

    An unknown kind gets a placeholder without defaults or validation.
    """
    return _by_kind().get((obj.get("apiVersion", ""), obj.get("kind", "")), UNKNOWN)


@cache
def _by_kind() -> Mapping[tuple[str, str], BuiltIn]:
    """Return the table of built-in kinds. The import is slow, so it happens on first use."""
    from cluster.machinery.builtin import table

    return table.BY_KIND
