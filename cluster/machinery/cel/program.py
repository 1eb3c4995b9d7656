"""Evaluates a checked expression as a tree of closures that track their cost.

The units are those of cel-go's cost tracker, so limits have the same meaning. The exception is list
concatenation, which is charged by length because it takes linear time here.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from cluster.machinery.cel import ast
from cluster.machinery.cel.ast import Call, Comprehension, Constant, Ident, ListNode, MapNode, Node
from cluster.machinery.cel.ast import Select as SelectNode
from cluster.machinery.cel.checker import CheckResult
from cluster.machinery.cel.comprehensions import compile_comprehension
from cluster.machinery.cel.errors import CostExceeded, EvaluationError, NoOverload
from cluster.machinery.cel.functions import Overload, accepts
from cluster.machinery.cel.time_slice import COST, TimeSliceExceeded, limited
from cluster.machinery.cel.types import Type
from cluster.machinery.cel.values import (
    NONE,
    OptionalValue,
    Struct,
    size_of,
    to_key,
)

IDENT_COST = SELECT_COST = CALL_COST = 1
LIST_COST, MAP_COST, STRUCT_COST = 10, 30, 40


class Meter:
    """The remaining cost budget. Several evaluations can share one meter.

    Inside a `TimeSlice`, the budget is capped at the time slice's cost limit.
    """

    __slots__ = ("_exceeded", "left", "limit")

    def __init__(self, limit: float = math.inf) -> None:
        self._exceeded: type[Exception] = CostExceeded
        if limited():
            limit, self._exceeded = min(limit, COST), TimeSliceExceeded
        self.limit = self.left = limit

    @property
    def spent(self) -> float:
        return self.limit - self.left

    def charge(self, units: float) -> None:
        """Deduct a cost from the budget.

        Raises CostExceeded when the budget is spent. An evaluation on the event loop has a smaller
        budget, and raises TimeSliceExceeded so that the caller repeats it in a thread.
        """
        self.left -= units
        if self.left < 0:
            raise self._exceeded


class State:
    """The state of one evaluation: the variables in scope and the cost meter."""

    __slots__ = ("charge", "meter", "scope")

    def __init__(self, scope: dict[str, Any], meter: Meter) -> None:
        self.scope, self.meter, self.charge = scope, meter, meter.charge


Eval = Callable[[State], Any]


class Program:
    """A compiled expression."""

    def __init__(self, checked: CheckResult, source: str) -> None:
        self.source, self.checked = source, checked
        self._run = Compiler(checked).compile(checked.root)

    @property
    def result_type(self) -> Type:
        return self.checked.result

    def evaluate(self, variables: Mapping[str, Any], meter: Meter | None = None) -> Any:
        """Evaluate the expression.

        Raises EvaluationError, or CostExceeded if the budget is spent.
        """
        state = State(dict(variables), meter or Meter())
        try:
            return self._run(state)
        except RecursionError:
            raise EvaluationError("expression recursion limit exceeded") from None
        except (OverflowError, MemoryError) as error:
            raise EvaluationError(f"the value is too large: {error}") from None

    def uses(self, name: str) -> bool:
        """Whether the expression refers to a variable."""
        return name in self.checked.names.values()


class Compiler:
    """Compiles each node to a closure."""

    def __init__(self, checked: CheckResult) -> None:
        self.checked = checked

    def compile(self, node: Node) -> Eval:
        if node in self.checked.constants:
            constant = self.checked.constants[node]
            return lambda state: constant
        if node in self.checked.names:
            return _variable(self.checked.names[node], _steps(node))
        match node:
            case Constant():
                value = node.value
                return lambda state: value
            case SelectNode():
                return self.select(node)
            case Call():
                return self.call(node)
            case ListNode():
                return self.list_(node)
            case MapNode():
                return self.struct(node) if node.type_name else self.map_(node)
            case Comprehension():
                return compile_comprehension(node, self.compile)
        raise AssertionError(node)

    def select(self, node: SelectNode) -> Eval:
        operand, name = self.compile(node.operand), self.checked.escaped.get(node, node.field)
        if node.test:
            return lambda state: _has(operand(state), name)

        if node.optional:

            def optional(state: State) -> Any:
                state.charge(SELECT_COST)
                return _select_optional(operand(state), name)

            return optional

        def select(state: State) -> Any:
            found = operand(state)
            state.charge(SELECT_COST)
            if isinstance(found, dict) and name in found:
                return found[name]
            if isinstance(found, OptionalValue):
                return _select_optional(found, name)
            raise EvaluationError(f"no such key: {name}")

        return select

    # -- calls -------------------------------------------------------------------------------

    def call(self, node: Call) -> Eval:
        args = [self.compile(arg) for arg in node.args]
        if node.function == "_&&_":
            return _logical(args, decisive=False)
        if node.function == "_||_":
            return _logical(args, decisive=True)
        if node.function == "_?_:_":
            return _conditional(*args)
        if node.target is not None and node not in self.checked.namespaced:
            target = self.compile(node.target)
            if node.function in ("or", "orValue") and len(args) == 1:
                return _otherwise(node.function, target, args[0])
            args.insert(0, target)
        forms = [_Form(overload) for overload in self.checked.functions[node]]
        return _dispatch(forms, args)

    # -- literals ----------------------------------------------------------------------------

    def list_(self, node: ListNode) -> Eval:
        items = [(self.compile(item), at in node.optional) for at, item in enumerate(node.items)]

        def make(state: State) -> Any:
            state.charge(LIST_COST)
            found: list[Any] = []
            for item, optional in items:
                value = item(state)
                if not optional:
                    found.append(value)
                elif _present(value):
                    found.append(value.value)
            return found

        return make

    def map_(self, node: MapNode) -> Eval:
        entries = [(self.compile(e.key), self.compile(e.value), e.optional) for e in node.entries]

        def make(state: State) -> Any:
            state.charge(MAP_COST)
            found: dict[Any, Any] = {}
            for key, value, optional in entries:
                name = key(state)
                place = to_key(name)
                if place in found:
                    raise EvaluationError(f"Failed with repeated key: {name}")
                item = value(state)
                if not optional:
                    found[place] = item
                elif _present(item):
                    found[place] = item.value
            return found

        return make

    def struct(self, node: MapNode) -> Eval:
        entries: list[tuple[str, Eval, bool]] = []
        for entry in node.entries:
            assert isinstance(entry.key, Constant)
            entries.append((entry.key.value, self.compile(entry.value), entry.optional))
        name = node.type_name.removeprefix(".")

        def make(state: State) -> Any:
            state.charge(STRUCT_COST)
            found = Struct()
            found.type_name = name
            for field, value, optional in entries:
                item = value(state)
                if not optional:
                    found[field] = item
                elif _present(item):
                    found[field] = item.value
            return found

        return make


def _steps(node: Node) -> int:
    """Return the number of names in a path. A qualified variable costs one unit per name."""
    count = 1
    while isinstance(node, ast.Select):
        count, node = count + 1, node.operand
    assert isinstance(node, Ident)
    return count


def _variable(name: str, steps: int) -> Eval:
    def read(state: State) -> Any:
        state.charge(IDENT_COST * steps)
        try:
            value = state.scope[name]
        except KeyError:
            raise EvaluationError(f"no such attribute(s): {name}") from None
        if isinstance(value, LazyFields):
            value.meter = state.meter
        return value

    return read


class LazyFields(Struct):
    """An object whose fields are expressions, each evaluated once, on first use.

    The expression that first uses a field pays for it.
    """

    def __init__(self, programs: Mapping[str, Program], variables: Mapping[str, Any]) -> None:
        super().__init__(programs)
        self._variables, self.meter = variables, Meter()

    def __getitem__(self, name: str) -> Any:
        if isinstance(value := super().__getitem__(name), Program):
            try:
                value = self[name] = value.evaluate(
                    {**self._variables, "variables": self}, self.meter
                )
            except EvaluationError as error:
                text = f'composited variable "{name}" fails to evaluate: {error}'
                raise EvaluationError(text) from error
        return value


def _present(value: Any) -> bool:
    if not isinstance(value, OptionalValue):
        raise NoOverload()
    return value.present


def _has(found: Any, name: str) -> bool:
    if isinstance(found, OptionalValue):
        return found.present and _has(found.value, name)
    if isinstance(found, list):
        raise EvaluationError("unsupported index type 'string' in list")
    return isinstance(found, dict) and name in found


def _select_optional(found: Any, name: str) -> OptionalValue:
    if isinstance(found, OptionalValue):
        return _select_optional(found.value, name) if found.present else NONE
    return OptionalValue(found[name], True) if _has(found, name) else NONE


def _logical(args: Sequence[Eval], decisive: bool) -> Eval:
    """Compile `&&` or `||`. An error is raised only if no other operand decides the result."""

    def run(state: State) -> Any:
        failure: EvaluationError | None = None
        for arg in args:
            try:
                value = arg(state)
            except EvaluationError as error:
                failure = failure or error
                continue
            if value is decisive:
                return decisive
            if not isinstance(value, bool):
                failure = failure or NoOverload()
        if failure is not None:
            raise failure
        return not decisive

    return run


def _conditional(test: Eval, chosen: Eval, other: Eval) -> Eval:
    def run(state: State) -> Any:
        value = test(state)
        if value is True:
            return chosen(state)
        if value is False:
            return other(state)
        raise NoOverload()

    return run


def _otherwise(function: str, target: Eval, other: Eval) -> Eval:
    """Compile `or` or `orValue`, which evaluate their argument only if the optional is empty."""

    def run(state: State) -> Any:
        found = target(state)
        state.charge(CALL_COST)
        if not isinstance(found, OptionalValue):
            raise NoOverload()
        if not found.present:
            return other(state)
        return found.value if function == "orValue" else found

    return run


class _Form:
    """A function overload, with the predicates that test its argument types at run time."""

    __slots__ = ("call", "cost", "per_result", "tests")

    def __init__(self, overload: Overload) -> None:
        self.call, self.cost, self.per_result = overload.call, overload.cost, overload.per_result
        tests = enumerate(map(accepts, overload.params))
        self.tests = [(at, test) for at, test in tests if test is not None]

    def fits(self, values: Sequence[Any]) -> bool:
        return all(test(values[at]) for at, test in self.tests)


def _dispatch(forms: Sequence[_Form], args: Sequence[Eval]) -> Eval:
    """Compile a call that runs the first overload that accepts the argument values.

    The overload's cost is charged before it runs.
    """

    def run(state: State) -> Any:
        values = [arg(state) for arg in args]
        for form in forms:
            if not form.fits(values):
                continue
            if form.cost is None:
                state.charge(CALL_COST)
            else:
                units = form.cost([size_of(value) for value in values])
                state.charge(math.ceil(units))
            result = form.call(*values)
            if form.per_result:
                state.charge(math.ceil(form.per_result * size_of(result)))
            return result
        raise NoOverload()

    return run
