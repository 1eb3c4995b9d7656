"""The errors of compilation and evaluation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass


class CelError(Exception):
    """Base class of this package's errors."""


@dataclass(frozen=True, slots=True)
class Issue:
    """One problem in the source text. `position` counts code points from 0."""

    position: int
    message: str

    def show(self, source: str) -> str:
        """Format the issue like cel-go: the position, the line, and a caret below it."""
        before = source[: self.position]
        line, column = before.count("\n") + 1, self.position - (before.rfind("\n") + 1)
        text = source.split("\n")[line - 1].replace("\t", " ")
        head = f"ERROR: <input>:{line}:{column + 1}: {self.message}"
        return f"{head}\n | {text}\n | {'.' * column}^"


class CompileError(CelError):
    """The expression has a syntax error or a type error."""

    def __init__(self, issues: Sequence[Issue], source: str = "") -> None:
        self.issues, self.source = tuple(issues), source
        super().__init__("\n".join(issue.show(source) for issue in self.issues))


class EvaluationError(CelError):
    """Evaluation failed, for example with a missing key, an overflow or a division by zero."""


class NoOverload(EvaluationError):
    """An operator, function or macro got values of types that it does not accept."""

    def __init__(self) -> None:
        super().__init__("no such overload")


class CostExceeded(CelError):
    """Evaluation exceeded its cost limit."""

    def __init__(self) -> None:
        super().__init__("operation cancelled: actual cost limit exceeded")
