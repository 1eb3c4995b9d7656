"""The matchConditions of an authorization webhook, which select the requests it sees.

As in Kubernetes, a false condition means no opinion. If none is false, an error counts as a failure
of the webhook.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from cluster.apiserver.authz.attributes import NONE, Attributes, Authorizer, Decision
from cluster.apiserver.authz.webhook import review
from cluster.machinery.cel import CelError, CompileError, Environment, Meter, Program, types

BUDGET = 10_000_000.0
MAX_CONDITIONS = 64
_SELECTED = types.object_type(
    "kubernetes.SelectorRequirement",
    {"key": types.STRING, "operator": types.STRING, "values": types.list_of(types.STRING)},
)


def _selector(name: str) -> types.Type:
    fields = {"rawSelector": types.STRING, "requirements": types.list_of(_SELECTED)}
    return types.object_type(f"kubernetes.{name}Attributes", fields)


_REQUEST = types.object_type(
    "kubernetes.SubjectAccessReviewSpec",
    {
        "resourceAttributes": types.object_type(
            "kubernetes.ResourceAttributes",
            {
                name: types.STRING
                for name in ("namespace", "verb", "group", "version", "resource", "subresource",
                             "name")
            }
            | {
                "fieldSelector": _selector("FieldSelector"),
                "labelSelector": _selector("LabelSelector"),
            },
        ),
        "nonResourceAttributes": types.object_type(
            "kubernetes.NonResourceAttributes", {"path": types.STRING, "verb": types.STRING}
        ),
        "user": types.STRING,
        "groups": types.list_of(types.STRING),
        "extra": types.map_of(types.STRING, types.list_of(types.STRING)),
        "uid": types.STRING,
    },
)  # fmt: skip


class MatchConditions:
    """Wraps an authorizer so that it sees only requests that satisfy its match conditions."""

    def __init__(
        self,
        conditions: Sequence[Mapping[str, Any]],
        behind: Authorizer,
        failing: Decision,
        count: Callable[[str], None] = lambda _: None,
    ) -> None:
        """Compile the conditions, or raise ValueError. `count` increments the named metric."""
        if len(conditions) > MAX_CONDITIONS:
            raise ValueError(f"there may be {MAX_CONDITIONS} matchConditions, not more")
        self._programs = [_compiled(str(each.get("expression") or "")) for each in conditions]
        self._behind, self._failing, self._count = behind, failing, count

    async def decide(self, asked: Attributes) -> Decision:
        request, meter, failed = _shown(asked), Meter(BUDGET), False
        for program in self._programs:
            try:
                if program.evaluate({"request": request}, meter) is not True:
                    self._count("match_condition_exclusions")
                    return NONE
            except CelError:
                failed = True
        if failed:
            self._count("match_condition_evaluation_errors")
            return self._failing
        return await self._behind.decide(asked)


def _shown(asked: Attributes) -> dict[str, Any]:
    """Build the CEL variable `request`.

    Unset strings are "", as in Go, and unset nested objects are omitted.
    """
    spec: dict[str, Any] = review(asked)["spec"]
    spec = {"user": "", "groups": [], "extra": {}, "uid": "", **spec}
    if "resourceAttributes" in spec:
        parts = ("namespace", "verb", "group", "version", "resource", "subresource", "name")
        spec["resourceAttributes"] |= {part: getattr(asked, part) for part in parts}
    return spec


def _compiled(source: str) -> Program:
    try:
        program = Environment({"request": _REQUEST}).compile(source)
    except CompileError as error:
        raise ValueError(f"matchConditions: {source!r}: {error}") from error
    if program.result_type.name not in ("bool", "dyn"):
        raise ValueError(f"matchConditions: {source!r} must evaluate to bool")
    return program
