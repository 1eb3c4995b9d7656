"""Compiles the CEL expressions that select devices."""

from __future__ import annotations

from functools import lru_cache

from cluster.machinery.cel import CompileError, Environment, Program, types
from cluster.machinery.cel.library import KUBERNETES
from cluster.machinery.cel.types import Type

MAX_COST = 1_000_000.0
"""Cost limit per expression and device."""
_MAX_NAMES = 32
"""Maximum number of attributes or capacities of a device."""


def _by_name(of: Type) -> Type:
    """Return the CEL type of a device's attributes or capacity, a map by domain and then name."""
    inner = types.map_of(Type("string", max_size=32), of, _MAX_NAMES)
    return types.map_of(Type("string", max_size=63), inner, _MAX_NAMES)


DEVICE = types.object_type(
    "kubernetes.DRADevice",
    {
        "driver": Type("string", max_size=63),
        "attributes": _by_name(Type(types.DYN.name, max_size=64)),
        "capacity": _by_name(Type("kubernetes.Quantity")),
        "allowMultipleAllocations": types.BOOL,
    },
)
_LIBRARY = KUBERNETES.extended((), has_bindings=True)


@lru_cache(maxsize=512)
def compiled(expression: str) -> Program:
    """Compile a device selector expression. Raises CompileError if it is invalid."""
    return Environment({"device": DEVICE}, library=_LIBRARY).compile(expression)


def why_invalid(expression: str) -> str:
    """Return why an expression is not a valid device selector, or an empty string."""
    try:
        found = compiled(expression).result_type
    except CompileError as error:
        return f"compilation failed: {error}"
    if found.is_dyn or found == types.BOOL:
        return ""
    return f"must evaluate to bool or the unknown type, not {found}"
