"""The variables and functions that admission expressions can use."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.machinery.cel import types
from cluster.machinery.cel.functions import declare, traverse
from cluster.machinery.cel.library import KUBERNETES
from cluster.machinery.cel.types import Type

_N = "kubernetes.authorization."
USUAL: Mapping[str, Type] = {
    "object": types.DYN,
    "oldObject": types.DYN,
    "request": types.DYN,
    "authorizer": Type(f"{_N}Authorizer"),
    "authorizer.requestResource": Type(f"{_N}ResourceCheck"),
}
"""Variables of every admission expression."""
IN_POLICIES: Mapping[str, Type] = {"params": types.DYN, "namespaceObject": types.DYN}
"""Additional variables of policies."""


def with_variable(known: Mapping[str, Type], name: str, type_: Type) -> dict[str, Type]:
    """Add a field to the object `variables` of a policy."""
    earlier = known.get("variables", types.DYN).fields or {}
    return {
        **known,
        "variables": types.object_type("kubernetes.variables", {**earlier, name: type_}),
    }


def _escape_key(text: str) -> str:
    return text.replace("~", "~0").replace("/", "~1")


ADMISSION = KUBERNETES.extended(
    [declare("jsonpatch.escapeKey(string): string", _escape_key, traverse())]
)
"""The Kubernetes library, plus the function that escapes JSON pointer keys."""
