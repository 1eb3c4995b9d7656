"""Searches for a linearization of concurrent operations on one object.

The algorithm is from Wing and Gong, "Testing and Verifying Concurrent Objects" (1993), with the
memoization of Lowe, "Testing for Linearizability" (2017): a configuration, which is the set of
linearized operations and the object's state, is explored only once.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple


class Operation(NamedTuple):
    invoked_s: float
    returned_s: float
    """Infinite if the outcome is unknown. Such an operation may take effect late, or never."""
    effect: Any
    read_only: bool = False


Model = Callable[[Any, Any], Iterable[Hashable]]
"""Maps an effect and a state to the possible next states. The initial state is None."""
_Configuration = tuple[int, int, int, Hashable]
"""The first completed operation that is not linearized, a bit mask of the linearized operations
from there on, a bit mask of the linearized pending operations, and the state. The size of a
configuration therefore does not grow with the length of the history."""


def is_linearizable(operations: Sequence[Operation], model: Model, limit: int) -> bool | None:
    """Return whether a linearization exists, or None after `limit` configurations."""
    ordered = sorted(operations, key=lambda operation: operation.invoked_s)
    completed = [each for each in ordered if each.returned_s < math.inf]
    pending = [each for each in ordered if each.returned_s == math.inf]
    stack: list[_Configuration] = [(0, 0, 0, None)]
    seen = set(stack)
    while stack:
        configuration = stack.pop()
        if configuration[0] == len(completed):
            return True
        if len(seen) > limit:
            return None
        for successor in _successors(completed, pending, model, configuration):
            if successor not in seen:
                seen.add(successor)
                stack.append(successor)
    return False


def _successors(
    completed: Sequence[Operation], pending: Sequence[Operation], model: Model, at: _Configuration
) -> Iterator[_Configuration]:
    """Linearize each operation that began before any remaining operation returned.

    The operation that returned first is yielded last, so that the search tries it first.
    """
    first, window, used, state = at
    deadline_s = math.inf
    choices: list[tuple[float, _Configuration]] = []
    for offset in range(len(completed) - first):
        operation = completed[first + offset]
        if operation.invoked_s > deadline_s:
            break
        if window >> offset & 1:
            continue
        deadline_s = min(deadline_s, operation.returned_s)
        for after in model(operation.effect, state):
            mask = window | 1 << offset
            shift = (~mask & (mask + 1)).bit_length() - 1
            successor = first + shift, mask >> shift, used, after
            if operation.read_only:  # Postponing a read that is possible now cannot help.
                yield successor
                return
            choices.append((operation.returned_s, successor))
    for number, operation in enumerate(pending):
        if operation.invoked_s > deadline_s:
            break
        if not used >> number & 1:
            for after in model(operation.effect, state):
                if after != state:
                    yield first, window, used | 1 << number, after
    choices.sort(key=lambda choice: -choice[0])
    yield from (successor for _, successor in choices)
