"""Compiles the expressions of webhooks and policies before they are stored."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from cluster.apiserver.admission import evaluation, matching, mutating_policies, policies
from cluster.apiserver.admission.chain import Review
from cluster.machinery import status
from cluster.machinery.cel import CompileError, literals
from cluster.machinery.cel.admission import IN_POLICIES
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.storage import offload


async def check(review: Review) -> None:
    """Reject a webhook configuration or policy with a 422 if an expression does not compile."""
    if review.resource.group != matching.GROUP or review.new is None or review.subresource:
        return
    wrong = _wrong(review.resource.plural, review.new, review.old or {})
    causes = await offload.compute(list[status.Cause], wrong)
    if causes and review.old:  # An earlier release may have accepted the expression.
        stored = _wrong(review.resource.plural, review.old, {})
        known = await offload.compute(set[str], (cause.message for cause in stored))
        causes = [cause for cause in causes if cause.message not in known]
    if causes:
        raise status.invalid(review.resource.group_kind, review.name, causes)


def _wrong(plural: str, new: Object, old: Object) -> Iterator[status.Cause]:
    """Yield the compile errors. Unchanged parts of a stored object are not checked."""
    if plural == "validatingadmissionpolicies" and new.get("spec") != old.get("spec"):
        yield from _wrong_policy(new)
    if plural == "mutatingadmissionpolicies" and new.get("spec") != old.get("spec"):
        spec = new.get("spec") or {}
        yield from _wrong_conditions(spec, "spec", _in_conditions(spec))
        for path, expression in mutating_policies.wrong(new):
            yield from _cause(expression, path)
    if plural.endswith("webhookconfigurations"):
        for at, hook in enumerate(new.get("webhooks") or ()):
            yield from _wrong_conditions(hook, f"webhooks[{at}]")


def _in_conditions(spec: Mapping[str, Any]) -> Object:
    """Return the variables for match conditions, with `params` only if there is a paramKind."""
    return {k: v for k, v in IN_POLICIES.items() if k != "params" or spec.get("paramKind")}


def _wrong_conditions(raw: Any, path: str, more: Any = None) -> Iterator[status.Cause]:
    from_raw = evaluation.conditions(raw, more)
    for at, (_, expression) in enumerate(from_raw.named):
        yield from _cause(expression, f"{path}.matchConditions[{at}].expression")


def _wrong_policy(new: Object) -> Iterator[status.Cause]:
    policy = policies.policy(new)
    yield from _wrong_conditions(policy.raw, "spec", _in_conditions(policy.raw))
    for at, (_, expression) in enumerate(policy.variables):
        yield from _cause(expression, f"spec.variables[{at}].expression")
    for at, each in enumerate(policy.validations):
        yield from _cause(each.expression, f"spec.validations[{at}].expression")
        if each.message_expression is not None:
            path = f"spec.validations[{at}].messageExpression"
            yield from _cause(each.message_expression, path)
    for at, (_, expression) in enumerate(policy.annotations):
        yield from _cause(expression, f"spec.auditAnnotations[{at}].valueExpression")


def _cause(expression: Any, path: str) -> Iterator[status.Cause]:
    problem = expression.error
    try:
        if expression.program is not None:
            literals.check(expression.program)
    except CompileError as error:
        problem = f"compilation failed: {error}"
    if problem and expression.source.strip():  # Validation reports a missing expression.
        shown = json_codec.encode(expression.source).decode()
        message = f"Invalid value: {shown}: {problem}"
        yield status.Cause("FieldValueInvalid", message, path)
