"""Renders a parsed Go template, within limits on steps, depth and size."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from cluster.lab.stress.templates import syntax
from cluster.lab.stress.templates.functions import FUNCTIONS, SIZE_MAX, bounded, text
from cluster.lab.stress.templates.syntax import (
    DEPTH_MAX,
    Function,
    Literal,
    Node,
    Pipeline,
    Reference,
    TemplateError,
)  # fmt: skip

STEPS_MAX = 1_000_000
Scope = ChainMap[str, Any]
"""The variables by name. The dot is the variable `.`."""


class Template:
    """A parsed Go template. `libraries` provide additional named templates.

    Parsing and rendering raise TemplateError.
    """

    def __init__(self, source: str, path: str, libraries: Sequence[Template] = ()) -> None:
        self.path = path
        self._nodes = syntax.parse(source, path)
        self._named: dict[str, list[Node]] = {}
        for each in (*libraries, self):
            self._named |= {node.text: node.body for node in each._nodes if node.kind == "define"}

    def render(self, data: Mapping[str, Any], *, allow_missing: bool = False) -> str:
        rendering = _Renderer(self._named, allow_missing)
        rendering.block(self._nodes, ChainMap({".": data, "$": data}), 0)
        return "".join(rendering.output)


class _Renderer:
    def __init__(self, named: Mapping[str, list[Node]], allow_missing: bool) -> None:
        self._named, self._allow_missing = named, allow_missing
        self.output: list[str] = []
        self._steps = self._size = 0

    def block(self, nodes: Sequence[Node], scope: Scope, depth: int) -> None:
        for node in nodes:
            try:
                self._step()
                if depth > 2 * DEPTH_MAX:
                    raise ValueError("templates call each other too deeply")
                self._node(node, scope, depth + 1)
            except TemplateError:
                raise
            except (ValueError, RecursionError) as error:
                raise TemplateError(f"{node.place}: {error}") from None

    def _step(self) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise ValueError(f"rendering takes more than {STEPS_MAX:,} steps")

    def _node(self, node: Node, scope: Scope, depth: int) -> None:
        value = self._pipeline(node.pipeline, scope) if node.pipeline else None
        match node.kind:
            case "text":
                self._write(node.text)
            case "value" if node.variables:
                _bind(node, scope, [value])
            case "value":
                self._write("<no value>" if value is None else text(value))
            case "if" | "with":
                inner = scope.new_child({".": value} if node.kind == "with" and value else {})
                _bind(node, inner, [value])
                self.block(node.body if value else node.otherwise, inner, depth)
            case "range":
                for key, item in _items(value):
                    self._step()
                    inner = scope.new_child({".": item})
                    _bind(node, inner, [key, item])
                    self.block(node.body, inner, depth)
                if not value:
                    self.block(node.otherwise, scope.new_child(), depth)
            case "template":
                if node.text not in self._named:
                    raise ValueError(f"template {node.text!r} is not defined")
                self.block(self._named[node.text], ChainMap({".": value, "$": value}), depth)

    def _write(self, piece: str) -> None:
        self._size += len(piece)
        if self._size > SIZE_MAX:
            raise ValueError(f"the output is longer than {SIZE_MAX:,} characters")
        self.output.append(piece)

    def _pipeline(self, pipeline: Pipeline, scope: Scope) -> Any:
        piped: list[Any] = []
        for first, *rest in pipeline.commands:
            self._step()
            if isinstance(first, Function):
                piped = [self._call(first.name, rest, piped, scope)]
            else:
                piped = [self._operand(first, scope)]
        return piped[0]

    def _call(
        self,
        name: str,
        operands: Sequence[Literal | Reference | Function],
        piped: Sequence[Any],
        scope: Scope,
    ) -> Any:
        arguments = []
        for operand in operands:
            arguments.append(value := self._operand(operand, scope))
            if name in ("and", "or") and bool(value) == (name == "or"):
                return value
        try:
            return bounded(FUNCTIONS[name](*arguments, *piped))
        except (TypeError, AttributeError):
            raise ValueError(f"{name}: wrong number or type of arguments") from None
        except (ValueError, ArithmeticError, LookupError) as error:
            raise ValueError(f"{name}: {error}") from None

    def _operand(self, operand: Literal | Reference | Function, scope: Scope) -> Any:
        if isinstance(operand, Literal):
            return operand.value
        if isinstance(operand, Function):
            return self._call(operand.name, (), (), scope)
        if isinstance(operand.base, Pipeline):
            value = self._pipeline(operand.base, scope)
        else:
            value = _scope_of(operand.base, scope)[operand.base]
        for name in operand.fields:
            if isinstance(value, Mapping) and name in value:
                value = value[name]
            elif self._allow_missing and isinstance(value, Mapping | None):
                value = None
            else:
                raise ValueError(f"no value is set for .{name}")
        return value


def _scope_of(name: str, scope: Scope) -> Any:
    for each in scope.maps:
        if name in each:
            return each
    raise ValueError(f"variable {name} is not defined")


def _bind(node: Node, scope: Scope, values: Sequence[Any]) -> None:
    for name, value in zip(reversed(node.variables), reversed(values), strict=False):
        (scope if node.declares else _scope_of(name, scope))[name] = value


def _items(value: Any) -> Iterable[tuple[Any, Any]]:
    if isinstance(value, Mapping):
        return [(key, value[key]) for key in sorted(value, key=str)]
    if type(value) is int:
        return enumerate(range(value))
    if isinstance(value, list | None):
        return enumerate(value or ())
    raise ValueError(f"range cannot iterate over a {type(value).__name__}")
