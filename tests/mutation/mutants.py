"""Creates mutants with Cosmic Ray's operators, and puts a mutant into the running process."""

from __future__ import annotations

import ast
import hashlib
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from types import CodeType
from typing import Any

# Last, so that Cosmic Ray's dependencies do not hide the locked versions.
sys.path.append("build/cosmic-ray")

import parso
from cosmic_ray.operators.provider import OperatorProvider

_COMPARISONS = (
    "Eq_NotEq",
    "NotEq_Eq",
    "Is_IsNot",
    "IsNot_Is",
    "Lt_LtE",
    "LtE_Lt",
    "Gt_GtE",
    "GtE_Gt",
)
_ARITHMETIC = ("Add_Sub", "Sub_Add", "Mul_Div", "Div_Mul")
_OPERATORS = (
    *(f"ReplaceComparisonOperator_{pair}" for pair in _COMPARISONS),
    *(f"ReplaceBinaryOperator_{pair}" for pair in _ARITHMETIC),
    "ReplaceUnaryOperator_Delete_Not",
    "AddNot",
    "ReplaceTrueWithFalse",
    "ReplaceFalseWithTrue",
    "ReplaceAndWithOr",
    "ReplaceOrWithAnd",
    "ReplaceBreakWithContinue",
    "ReplaceContinueWithBreak",
    "ExceptionReplacer",
    "NumberReplacer",
    "ZeroIterationForLoop",
)
"""Most other operators, such as `+` to `<<`, only raise TypeError and would inflate the score."""

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Mutant:
    id: str
    """Stays the same when other functions of the file change."""
    path: str
    function: Function
    line: int
    statement_lines: range
    text: str
    """The whole function after the mutation."""
    change: str

    def source(self) -> str:
        lines = Path(self.path).read_text().splitlines(keepends=True)
        lines[self.function.lineno - 1 : self.function.end_lineno] = [self.text]
        return "".join(lines)


def first_line(function: Function) -> int:
    """Return the `co_firstlineno` of a function."""
    return min(node.lineno for node in (function, *function.decorator_list))


def find_code(module: CodeType, function: Function) -> CodeType | None:
    for code in module.co_consts:
        if not isinstance(code, CodeType):
            continue
        if (code.co_name, code.co_firstlineno) == (function.name, first_line(function)):
            return code
        if inner := find_code(code, function):
            return inner
    return None


def generate(entry: str) -> Iterator[Mutant]:
    """Yield the mutants of the function bodies in an entry of `AREAS`."""
    path, _, names = entry.partition(":")
    source = Path(path).read_text()
    lines = source.splitlines(keepends=True)
    for function in _functions(ast.parse(source)):
        if names and function.name not in names.split(","):
            continue
        original = lines[function.lineno - 1 : function.end_lineno]
        seen: Counter[str] = Counter()
        for text in dict.fromkeys(_mutate("".join(original), function)):
            pairs = enumerate(zip(original, text.splitlines(keepends=True), strict=False))
            offset, changed = next((n, new) for n, (old, new) in pairs if old != new)
            line = function.lineno + offset
            if line < function.body[0].lineno:  # Defaults and annotations are not in the code.
                continue
            if not _is_valid(text):
                continue
            change = changed.strip()
            key = f"{path} {function.name} {original[offset].strip()} {change}"
            seen[key] += 1
            identifier = hashlib.sha256(f"{key} {seen[key]}".encode()).hexdigest()[:8]
            statement = _statement_lines(function, line)
            yield Mutant(identifier, path, function, line, statement, text, change)


def _is_valid(text: str) -> bool:
    """Return whether a function still parses. `not` cannot precede an assignment expression."""
    try:
        ast.parse(f"if True:\n{text}" if text[0].isspace() else text)
    except SyntaxError:
        return False
    return True


def _functions(scope: ast.Module | ast.ClassDef) -> Iterator[Function]:
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node)
        elif isinstance(node, Function):
            yield node


def _statement_lines(function: Function, line: int) -> range:
    """Return the lines of the innermost statement at a line, without those of its body."""
    statements = [
        node for node in ast.walk(function) if isinstance(node, ast.stmt | ast.ExceptHandler)
    ]
    around = [node for node in statements if node.lineno <= line <= node.end_lineno]
    innermost = max(around, key=lambda node: node.lineno)
    body = getattr(innermost, "body", None)
    end = body[0].lineno if body else innermost.end_lineno + 1
    return range(innermost.lineno, max(end, line + 1))


def _mutate(text: str, function: Function) -> Iterator[str]:
    nodes = list(_walk(parso.parse(text)))
    for name in _OPERATORS:
        operator = OperatorProvider()[name]()
        for number, node in enumerate(nodes):
            for index, _ in enumerate(operator.mutation_positions(node)):
                # An operator changes the tree in place, so each mutant needs its own tree.
                tree = parso.parse(text)
                target = list(_walk(tree))[number]
                siblings = target.parent.children
                position = next(n for n, each in enumerate(siblings) if each is target)
                siblings[position] = operator.mutate(target, index)
                yield tree.get_code()
    yield from _remove_statements(text, function)


def _remove_statements(text: str, function: Function) -> Iterator[str]:
    """Drop each call and each `raise`. Cosmic Ray has no operator for a forgotten step."""
    for node in ast.walk(function):
        is_call = isinstance(node, ast.Expr) and isinstance(node.value, ast.Call | ast.Await)
        if not (is_call or isinstance(node, ast.Raise)):
            continue
        if "super()" in ast.unparse(node):  # Without it, the code would not fit its closure.
            continue
        lines = text.splitlines(keepends=True)
        first = node.lineno - function.lineno
        last = node.end_lineno - function.lineno
        lines[first : last + 1] = [f"{' ' * node.col_offset}pass  # {lines[first].strip()}\n"]
        yield "".join(lines)


def _walk(node: Any) -> Iterator[Any]:
    yield node
    for child in getattr(node, "children", ()):
        yield from _walk(child)
