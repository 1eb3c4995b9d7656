"""CEL, the Common Expression Language, in the dialect of Kubernetes.

An expression passes through `parser` (tokens, syntax tree, macros), `checker` (types), `estimate`
(worst-case cost) and `program` (closures that track their cost). `library` contains the functions,
and `environment` declares the variables.

The uses of CEL are in `structural.expressions` and in admission. For any input, this package raises
only `errors.CelError`.

Costs are cel-go's, except that list concatenation is charged by length, because the lists are
copied. Work outside the cost model has its own limits: a million steps for a comparison, 100,000
parts for formatting, and 10 MiB for a string. Python's stack limits nesting to 200 nodes and 60
brackets. Long evaluations continue in a thread.
"""

from cluster.machinery.cel.environment import Environment, Variable
from cluster.machinery.cel.errors import (
    CelError,
    CompileError,
    CostExceeded,
    EvaluationError,
    NoOverload,
)
from cluster.machinery.cel.program import Meter, Program

__all__ = [
    "CelError",
    "CompileError",
    "CostExceeded",
    "Environment",
    "EvaluationError",
    "Meter",
    "NoOverload",
    "Program",
    "Variable",
]
