"""Checks the literals of a new expression, as Kubernetes does before it stores the expression.

These checks are separate from compilation, so that expressions that are already stored still run.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cluster.machinery.cel import clock
from cluster.machinery.cel.ast import Call, Constant, ListNode, MapNode, Node
from cluster.machinery.cel.checker import CheckResult
from cluster.machinery.cel.errors import CompileError, EvaluationError, Issue
from cluster.machinery.cel.library.texts import matches
from cluster.machinery.cel.program import Program
from cluster.machinery.cel.types import Type

_PATTERN_FUNCTIONS = ("matches", "find", "findAll")


def check(program: Program) -> None:
    """Raise CompileError for a list or map of mixed types, or a malformed time or pattern."""
    if issues := [*_issues(program.checked.root, program.checked, may_mix=False)]:
        raise CompileError(issues, program.source)


def _issues(node: Node, checked: CheckResult, *, may_mix: bool) -> Iterator[Issue]:
    if isinstance(node, Call):
        may_mix = may_mix or node.function == "format"
        yield from _malformed_argument(node)
        yield from _format_arguments(node)
    elif isinstance(node, ListNode) and not may_mix:
        yield from _mixed(
            [n for at, n in enumerate(node.items) if at not in node.optional], checked
        )
    elif isinstance(node, MapNode) and not (may_mix or node.type_name):
        yield from _mixed([entry.key for entry in node.entries], checked)
        yield from _mixed([entry.value for entry in node.entries if not entry.optional], checked)
    for child in node.children():
        yield from _issues(child, checked, may_mix=may_mix)


def _malformed_argument(call: Call) -> Iterator[Issue]:
    argument = call.args[0 if call.target else -1] if call.args else None
    if isinstance(argument, Constant) and isinstance(text := argument.value, str):
        try:
            if call.function in _PATTERN_FUNCTIONS:
                matches("", text)
            elif call.function == "duration":
                clock.parse_duration(text)
            elif call.function == "timestamp":
                clock.parse_timestamp(text)
        except EvaluationError:
            yield Issue(argument.position, f"invalid {call.function} argument")


def _format_arguments(call: Call) -> Iterator[Issue]:
    """Compare the clauses of a constant format string with a literal list of arguments."""
    pattern, values = call.target, call.args[0] if call.args else None
    if call.function == "format" and isinstance(pattern, Constant) and isinstance(values, ListNode):
        expected, count = str(pattern.value).replace("%%", "").count("%"), len(values.items)
        if count < expected:
            yield Issue(call.position, f"index {count} out of range")
        elif count > expected:
            text = "too many arguments supplied to string.format"
            yield Issue(call.position, f"{text} (expected {expected}, got {count})")


def _mixed(nodes: Sequence[Node], checked: CheckResult) -> Iterator[Issue]:
    known = [(node, checked.types[node]) for node in nodes if _is_static(checked.types[node])]
    for node, type_ in known:
        if type_ != known[0][1]:
            yield Issue(node.position, f"expected type '{known[0][1]}' but found '{type_}'")
            return


def _is_static(type_: Type) -> bool:
    return not type_.is_dyn and type_.name != "type" and all(map(_is_static, type_.params))
