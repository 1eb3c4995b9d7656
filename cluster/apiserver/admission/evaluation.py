"""CEL in admission: the available variables, and the evaluation of expressions for a write."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.admission.versions import ConvertedWrite
from cluster.apiserver.authn import account_users
from cluster.apiserver.authn.user import User
from cluster.apiserver.authz import selecting
from cluster.apiserver.authz.attributes import Attributes, Authorizer
from cluster.machinery.cel import (
    CelError,
    CompileError,
    Environment,
    Meter,
    Program,
    types,
)
from cluster.machinery.cel.admission import ADMISSION, USUAL
from cluster.machinery.cel.library import authorizer as asking
from cluster.machinery.cel.program import LazyFields
from cluster.machinery.cel.types import Type
from cluster.machinery.meta import Object
from cluster.machinery.structural.expressions import OUT_OF_BUDGET
from cluster.storage import offload

CALL_BUDGET = 1_000_000.0
"""The cost limit for one evaluation of one expression."""
POLICY_BUDGET = 10_000_000.0
"""The cost limit for all expressions of one policy on one write."""
CONDITIONS_BUDGET = 2_500_000.0
"""The cost limit for all match conditions of one webhook or policy."""
MAX_QUESTIONS = 32
"""The limit of distinct authorizer checks per expression. The cost limit allows fewer."""


@dataclass(frozen=True)
class Expression:
    """A compiled expression, or a compile error that is reported when it is evaluated."""

    source: str
    program: Program | None
    error: str = ""


def compiled(
    source: str,
    more: Mapping[str, Type] | None = None,
    wanted: Sequence[Type] = (types.BOOL,),
    structs: Mapping[str, Type] | None = None,
) -> Expression:
    """Compile a CEL expression. `wanted` lists the allowed result types; dyn is always allowed."""
    try:
        program = Environment({**USUAL, **(more or {})}, structs or {}, ADMISSION).compile(source)
    except CompileError as error:
        return Expression(source, None, f"compilation failed: {error}")
    found = program.result_type
    if wanted and not found.is_dyn and found.name not in [each.name for each in wanted]:
        names = " ".join(str(each) for each in wanted)
        shown = f"one of [{names}]" if len(wanted) > 1 else names
        return Expression(source, None, f"must evaluate to {shown} but got {found}")
    return Expression(source, program)


class _Unanswered(Exception):
    """The evaluation needs an authorizer decision that has not been made yet."""

    def __init__(self, query: asking.Query) -> None:
        self.query = query


class _Attempt:
    """One attempt to evaluate a CEL program. Afterwards, `meter` holds the cost."""

    def __init__(self, program: Program, variables: Mapping[str, Any], limit: float) -> None:
        self._program, self._variables, self._limit = program, variables, limit
        self.meter = Meter(limit)

    def __call__(self) -> Any:
        self.meter = Meter(self._limit)
        return self._program.evaluate(self._variables, self.meter)


class Evaluation:
    """The context for evaluating CEL on one write: its variables and cached authorizer results."""

    def __init__(
        self,
        review: Review,
        authorizer: Authorizer,
        shown: ConvertedWrite | None = None,
        **more: Any,
    ) -> None:
        """Create the context. `shown` is the write converted to another API version, if needed."""
        self._review, self._authorizer = review, authorizer
        shown = shown or ConvertedWrite(review.resource, review.new, review.old)
        self._answers: dict[asking.Query, asking.Decision] = {}
        own = asking.Query(
            group=review.resource.group,
            resource=review.resource.plural,
            subresource=review.subresource,
            namespace=review.namespace,
            name=review.name,
        )
        self.variables: dict[str, Any] = {
            "object": shown.new,
            "oldObject": shown.old,
            "request": request_of(review, shown.form),
            "authorizer": asking.Authorizer(self._decide),
            "authorizer.requestResource": asking.ResourceCheck(self._decide, own),
            **more,
        }

    def define(self, variables: Sequence[tuple[str, Expression]]) -> None:
        """Define a policy's variables. Each is evaluated once, on first use."""
        programs = {name: each.program for name, each in variables if each.program is not None}
        self.variables["variables"] = LazyFields(programs, dict(self.variables))

    async def value(self, expression: Expression, budget: Meter) -> Any:
        """Evaluate an expression. Raises CelError if it fails.

        If the expression needs an authorization decision, the authorizer is called and the
        evaluation restarts.
        """
        if expression.program is None:
            raise CelError(expression.error)
        left = min(CALL_BUDGET, max(budget.left, 0))
        for _ in range(MAX_QUESTIONS):
            attempt = _Attempt(expression.program, self.variables, left)
            try:
                found = await offload.evaluate(attempt)
            except _Unanswered as question:
                self._answers[question.query] = await self._ask(question.query)
                continue
            except CelError:
                budget.left -= attempt.meter.spent
                raise
            budget.charge(attempt.meter.spent)
            return found
        raise CelError("too many questions to the authorizer")

    def _decide(self, query: asking.Query) -> asking.Decision:
        try:
            return self._answers[query]
        except KeyError:
            raise _Unanswered(query) from None

    async def _ask(self, query: asking.Query) -> asking.Decision:
        user = self._review.user
        if query.service_account != ("", ""):
            namespace, name = query.service_account
            user = User(account_users.username(namespace, name), account_users.groups(namespace))
        asked = Attributes(user, query.verb, query.path)
        if not query.path:
            asked = asked._replace(
                group=query.group,
                version="*",
                resource=query.resource,
                subresource=query.subresource,
                namespace=query.namespace,
                name=query.name,
                fields=selecting.fields(query.field_selector),
                labels=selecting.labels(query.label_selector),
            )
        decision = await self._authorizer.decide(asked)
        return asking.Decision(decision.allowed, decision.reason)


def request_of(review: Review, form: Any) -> Object:
    """Build the AdmissionRequest for the API version `form`, without its UID and objects."""
    own = review.resource
    sub = own.subresource(review.subresource) if review.subresource else None
    shown = {"group": form.group, "version": form.version, "kind": form.kind}
    asked = {"group": own.group, "version": own.version, "kind": own.kind}
    if sub is not None and sub.kind != own.kind:
        shown = asked = {"group": sub.group, "version": sub.version, "kind": sub.kind}
    found: Object = {
        "kind": shown,
        "resource": {"group": form.group, "version": form.version, "resource": form.plural},
        "requestKind": asked,
        "requestResource": {"group": own.group, "version": own.version, "resource": own.plural},
        "operation": review.operation.upper(),
        "userInfo": review.user.to_info(),
        "dryRun": review.dry_run,
        "options": dict(review.options) or None,
    }
    if review.subresource:
        found["subResource"] = found["requestSubResource"] = review.subresource
    for name, value in (("name", review.name), ("namespace", review.namespace)):
        if value:
            found[name] = value
    if review.verb == "deletecollection":
        found.pop("name", None)
    if own.group_resource == "namespaces":
        found["namespace"] = review.name
    return found


@dataclass(frozen=True)
class Conditions:
    """The `matchConditions` of a webhook or policy.

    All conditions must be true. A false condition takes precedence over an evaluation error.
    """

    named: Sequence[tuple[str, Expression]]

    async def hold(self, evaluation: Evaluation) -> bool:
        """Return whether all conditions are true.

        Raises CelError if one fails and none is false.
        """
        budget, failures = Meter(CONDITIONS_BUDGET), []
        for _, expression in self.named:
            try:
                if await evaluation.value(expression, budget) is not True:
                    return False
            except CelError as error:
                if budget.left < 0:
                    raise CelError(OUT_OF_BUDGET) from error
                failures.append(f"expression '{expression.source}' resulted in error: {error}")
        if failures:
            raise CelError(", ".join(failures))
        return True


def conditions(raw: Mapping[str, Any], more: Mapping[str, Type] | None = None) -> Conditions:
    """Compile the `matchConditions` of a webhook or policy."""
    found = raw.get("matchConditions") or ()
    return Conditions(
        [(each["name"], compiled(each["expression"].strip(), more)) for each in found]
    )
