"""The CEL library for optional values."""

from __future__ import annotations

from typing import Any

from cluster.machinery.cel.bounds import MIN_TIME_NS
from cluster.machinery.cel.errors import EvaluationError, NoOverload
from cluster.machinery.cel.functions import TRAVERSAL, Overload, declare
from cluster.machinery.cel.values import NONE, Duration, OptionalValue, Timestamp


def _of_non_zero(value: Any) -> OptionalValue:
    return NONE if is_zero(value) else OptionalValue(value, True)


def is_zero(value: Any) -> bool:
    """Return whether this is the zero value of its type."""
    if isinstance(value, Duration | Timestamp):
        return value.ns == (0 if isinstance(value, Duration) else MIN_TIME_NS)
    return value is None or value is False or value in (0, "", b"", [], {})


def _value(optional: OptionalValue) -> Any:
    if not optional.present:
        raise EvaluationError("optional.none() dereference")
    return optional.value


def _unwrap(optionals: list[Any]) -> list[Any]:
    if not all(isinstance(each, OptionalValue) for each in optionals):
        raise NoOverload()
    return [each.value for each in optionals if each.present]


OVERLOADS: list[Overload] = [
    declare("list(A)->first(): optional(A)", lambda v: OptionalValue(v[0], True) if v else NONE),
    declare("list(A)->last(): optional(A)", lambda v: OptionalValue(v[-1], True) if v else NONE),
    declare("optional.unwrap(list(optional(A))): list(A)", _unwrap, per_result=TRAVERSAL),
    declare("list(optional(A))->unwrapOpt(): list(A)", _unwrap, per_result=TRAVERSAL),
    declare("optional.of(A): optional(A)", lambda v: OptionalValue(v, True)),
    declare("optional.ofNonZeroValue(A): optional(A)", _of_non_zero),
    declare("optional.none(): optional(A)", lambda: NONE),
    declare("optional(A)->value(): A", _value),
    declare("optional(A)->hasValue(): bool", lambda o: o.present),
    declare("optional(A)->or(optional(A)): optional(A)", lambda a, b: a if a.present else b),
    declare("optional(A)->orValue(A): A", lambda o, v: o.value if o.present else v),
]
