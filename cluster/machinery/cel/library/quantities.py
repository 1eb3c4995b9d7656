"""The Kubernetes CEL library for resource quantities, such as `500m` or `1Gi`."""

from __future__ import annotations

from dataclasses import dataclass, field

from cluster.machinery import quantity
from cluster.machinery.cel.errors import EvaluationError
from cluster.machinery.cel.functions import Overload, declare, succeeds, traverse
from cluster.machinery.cel.values import MAX_INT, MIN_INT


@dataclass(frozen=True)
class Quantity:
    """A quantity in nano units."""

    nano: int
    scale: int | None = field(default=0, compare=False)
    """The notation decides what Kubernetes calls an integer: "1" is one, but "1.0" is not."""
    type_name = "kubernetes.Quantity"

    def compare_to(self, other: Quantity) -> int:
        return (self.nano > other.nano) - (self.nano < other.nano)


def parse(text: str) -> Quantity:
    try:
        return Quantity(quantity.parse(text), quantity.written_scale(text))
    except quantity.QuantityError as error:
        raise EvaluationError(str(error)) from None


def _is_integer(value: Quantity) -> bool:
    is_whole = value.scale is not None and value.scale >= 0
    return is_whole and MIN_INT <= value.nano // quantity.NANO <= MAX_INT


def _as_integer(value: Quantity) -> int:
    if not _is_integer(value):
        raise EvaluationError("cannot convert value to integer")
    return value.nano // quantity.NANO


def _add(left: Quantity, right: Quantity | int, sign: int = 1) -> Quantity:
    if not isinstance(right, Quantity):
        right = Quantity(right * quantity.NANO)
    nano = left.nano + sign * right.nano
    if left.scale is None or right.scale is None:
        return Quantity(nano, None)
    if left.nano and right.nano:
        return Quantity(nano, min(left.scale, right.scale))
    return Quantity(nano, right.scale if right.nano else left.scale)


_Q = "kubernetes.Quantity"
_T = traverse()

OVERLOADS: list[Overload] = [
    declare(f"quantity(string): {_Q}", parse, _T),
    declare("isQuantity(string): bool", succeeds(parse), _T),
    declare(f"sign({_Q}): int", lambda q: q.compare_to(Quantity(0))),
    declare(f"{_Q}->sign(): int", lambda q: q.compare_to(Quantity(0))),
    declare(f"{_Q}->isInteger(): bool", _is_integer),
    declare(f"{_Q}->asInteger(): int", _as_integer),
    declare(f"{_Q}->asApproximateFloat(): double", lambda q: q.nano / quantity.NANO),
    declare(f"{_Q}->isGreaterThan({_Q}): bool", lambda a, b: a.nano > b.nano),
    declare(f"{_Q}->isLessThan({_Q}): bool", lambda a, b: a.nano < b.nano),
    declare(f"{_Q}->compareTo({_Q}): int", lambda a, b: a.compare_to(b)),
    *(
        overload
        for kind in (_Q, "int")
        for overload in (
            declare(f"{_Q}->add({kind}): {_Q}", _add),
            declare(f"{_Q}->sub({kind}): {_Q}", lambda a, b: _add(a, b, -1)),
        )
    ),
]
