"""Checks that `read(key)`, `write(key, value)` and `cas(key, old, new)` are linearizable.

A `cas` that returns false says nothing about the value, because optimistic implementations may
fail spuriously.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from cluster.lab.verify.consistency.operations import (
    EXAMPLES_MAX,
    Anomaly,
    Findings,
    Operation,
    Witness,
    by_key,
)
from raftstore.verify import search

CONFIGURATIONS_MAX = 2_000_000
"""The limit per key, which needs about 400 MB."""
_SHRINK_TRIALS_MAX = 400
_NOTHING = object()


class _Access(NamedTuple):
    operation: Operation
    observed: Any
    written: Any


def check(history: Sequence[Operation], limit: int = CONFIGURATIONS_MAX) -> Findings:
    anomalies: list[Anomaly] = []
    doubts = []
    for key, operations in by_key(history).items():
        accesses = [*_accesses(operations)]
        writers = defaultdict(list)
        for access in accesses:
            if access.written is not _NOTHING:
                writers[access.written].append(access)
        # A write with an unknown outcome matters only if its value was observed.
        relevant = _with_writers([a for a in accesses if a.operation.outcome == "ok"], writers)
        if (is_valid := _search(relevant, limit)) is None:
            text = f"the search for an order of {key} exceeded {limit:,} configurations"
            doubts.append(f"{text}; use fewer clients or more keys")
        elif not is_valid:
            anomalies.append(_explain(key, _shrink(relevant, writers)))
            if len(anomalies) == EXAMPLES_MAX:
                break
    if anomalies:
        return Findings(f"not linearizable: {anomalies[0].explanation}", anomalies, doubts)
    conclusion = "were not fully checked" if doubts else "are linearizable"
    return Findings(f"{len(history):,} operations {conclusion}", doubts=doubts)


def _accesses(operations: Sequence[Operation]) -> Iterator[_Access]:
    for each in operations:
        match each.function, each.outcome:
            case "read", "ok":
                yield _Access(each, each.result, _NOTHING)
            case "write", "ok" | "unknown":
                yield _Access(each, _NOTHING, each.arguments[1])
            case "cas", outcome if each.result or outcome == "unknown":
                yield _Access(each, each.arguments[1], each.arguments[2])


def _with_writers(accesses: list[_Access], writers: dict[Any, list[_Access]]) -> list[_Access]:
    """Add all writers of each observed value.

    Such a part of a linearizable history is linearizable, so a violation in the part is a proof.
    """
    included, stack, values = dict.fromkeys(accesses), [*accesses], set()
    while stack:
        if (value := stack.pop().observed) not in values:
            values.add(value)
            stack += writers.get(value, ())
            included.update(dict.fromkeys(writers.get(value, ())))
    return sorted(included, key=lambda access: access.operation.invoked_s)


def _search(accesses: list[_Access], limit: int) -> bool | None:
    writes = Counter(access.written for access in accesses)
    first_seen_s: dict[Any, float] = defaultdict(lambda: math.inf)
    for operation, observed, _ in accesses:
        first_seen_s[observed] = min(first_seen_s[observed], operation.latest_effect_s)
    operations = []
    for access in accesses:
        start_s, end_s = access.operation.invoked_s, access.operation.latest_effect_s
        is_read = access.written is _NOTHING
        if not is_read and writes[access.written] == 1:
            # The only write of a value took effect before the value was first observed.
            end_s = max(start_s, min(end_s, first_seen_s[access.written]))
        operations.append(search.Operation(start_s, end_s, access, is_read))
    return search.is_linearizable(operations, _next_values, limit)


def _next_values(access: _Access, value: Any) -> tuple[Any, ...]:
    if access.observed is not _NOTHING and access.observed != value:
        return ()
    return (value if access.written is _NOTHING else access.written,)


def _shrink(accesses: list[_Access], writers: dict[Any, list[_Access]]) -> list[_Access]:
    """Remove ever smaller runs of operations, latest first, while the violation remains."""
    size, end = len(accesses), 0
    for _ in range(_SHRINK_TRIALS_MAX):
        if end <= 0:
            if size == 1:
                break
            size, end = (size + 1) // 2, len(accesses)
        rest = _with_writers(accesses[: max(0, end - size)] + accesses[end:], writers)
        if len(rest) < len(accesses) and _search(rest, 10_000 + 20 * len(rest)) is False:
            accesses = rest
        end -= size
    return accesses


def _explain(key: str, accesses: list[_Access]) -> Anomaly:
    last = [access for access in accesses if access.observed is not _NOTHING][-1]
    sources = [each.operation for each in accesses if each.written == last.observed]
    written_s = max((each.latest_effect_s for each in sources), default=-math.inf)
    newer = [
        access
        for access in accesses
        if access.written is not _NOTHING
        and written_s < access.operation.invoked_s
        and access.operation.latest_effect_s < last.operation.invoked_s
    ]
    saw = f"client {last.operation.client} saw {key} = {_value(last.observed)}"
    if not sources and last.observed is not None:
        kind, text = "unwritten-value", f"{saw}, which was rejected or never written"
    elif newer:
        kind = "stale-read"
        text = f"{saw} after the newer value {newer[0].written} had been acknowledged"
    else:
        kind, text = "not-linearizable", f"no order explains {len(accesses)} operations on {key}"
    return Anomaly(kind, text, [Witness(a.operation, _label(key, a), a is last) for a in accesses])


def _label(key: str, access: _Access) -> str:
    if access.written is _NOTHING:
        return f"read {key}: {_value(access.observed)}"
    condition = "" if access.observed is _NOTHING else f" if it is {access.observed}"
    return f"write {key} = {access.written}{condition}"


def _value(value: Any) -> str:
    return "nothing" if value is None else str(value)
