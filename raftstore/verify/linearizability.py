"""Checks each key's linearizability by search, independently of revisions.

Linearizability is local, so each key is searched separately.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

from raftstore.types import Delete, Op, Put, PutResult, Range, RangeResult, Result, Txn, TxnResult
from raftstore.verify.history import Call
from raftstore.verify.model import affects
from raftstore.verify.search import Operation, is_linearizable

MAX_CONFIGURATIONS = 50_000
"""The limit per key. A larger search is left to the check by revision."""

Value = bytes | None
Step = tuple[Literal["see", "write", "exists"], Value]
"""Read this value, write it (None deletes), or observe whether the key exists."""


def check(calls: Sequence[Call], keys: Sequence[bytes]) -> list[str]:
    """Return a violation for each key whose history is not linearizable."""
    problems = []
    for key in keys:
        operations = [*project(calls, key)]
        if search(operations) is False:
            problems.append(f"no order explains the {len(operations)} operations on {key!r}")
    return problems


def search(operations: Sequence[Operation], limit: int = MAX_CONFIGURATIONS) -> bool | None:
    """Return whether a linearization exists, or None if the search exceeds `limit`
    configurations.
    """
    return is_linearizable(operations, _next_values, limit)


def _next_values(alternatives: Sequence[Sequence[Step]], value: Value) -> list[Value]:
    """Apply the effect of one call on one key: exactly one of `alternatives` took effect."""
    values = (_after(steps, value) for steps in alternatives)
    return [each for each in values if each is not _IMPOSSIBLE]


_IMPOSSIBLE = b"\0impossible"


def _after(steps: Sequence[Step], value: Value) -> Value:
    for kind, argument in steps:
        if kind == "write":
            value = argument
            continue
        exists_only = kind == "exists"
        same = (value is None) == (argument is None) if exists_only else value == argument
        if not same:
            return _IMPOSSIBLE
    return value


# ---- what calls did to a key


def project(calls: Sequence[Call], key: bytes) -> Iterator[Operation]:
    """Yield each call's effect on one key, omitting calls that reveal nothing about it."""
    for call in calls:
        if call.serializable or call.outcome in ("failed", "refused"):
            continue
        if call.outcome == "ok":
            steps = [*_observed(call.op, call.result, key)]
            if steps:
                yield Operation(call.invoked_s, call.returned_s, [steps])
        else:
            written = [found for found in _possible_writes(call.op, key) if found]
            if written:
                yield Operation(call.invoked_s, float("inf"), written)


def _observed(op: Op, result: Result, key: bytes) -> Iterator[Step]:
    if isinstance(op, Txn):
        assert isinstance(result, TxnResult)
        if result.succeeded:
            yield from _compared(op, key)
        branch = op.success if result.succeeded else op.failure
        for inner, response in zip(branch, result.responses, strict=True):
            yield from _observed(inner, response, key)
    elif isinstance(op, Range):
        assert isinstance(result, RangeResult)
        if affects(key, op.key, op.range_end) and op == Range(op.key, op.range_end):
            found = [kv.value for kv in result.kvs if kv.key == key]
            yield "see", found[0] if found else None
    elif isinstance(op, Put) and op.key == key:
        assert isinstance(result, PutResult)
        if op.prev_kv:
            yield "see", result.prev_kv.value if result.prev_kv else None
        yield from _written(op, key)
    elif isinstance(op, Delete) and affects(key, op.key, op.range_end):
        if not op.range_end:
            yield "exists", b"" if getattr(result, "deleted", 0) else None
        yield "write", None


def _compared(txn: Txn, key: bytes) -> Iterator[Step]:
    for compare in txn.compare:
        equal = compare.op == "=" and not compare.range_end and compare.key == key
        if equal and compare.target == "value":
            yield "see", bytes(compare.value)
        elif equal and compare.target == "version" and compare.value == 0:
            yield "exists", None


def _possible_writes(op: Op, key: bytes) -> list[list[Step]]:
    """Return the ways in which an operation with an unknown outcome could have written `key`.

    The result has one list of steps for each combination of transaction branches.
    """
    if isinstance(op, Txn):
        ways = []
        for branch, condition in ((op.success, [*_compared(op, key)]), (op.failure, [])):
            paths: list[list[Step]] = [condition]
            for inner in branch:
                inner_ways = _possible_writes(inner, key) or [[]]
                paths = [path + way for path in paths for way in inner_ways]
            ways += paths
        return ways
    return [written] if (written := [*_written(op, key)]) else []


def _written(op: Op, key: bytes) -> Iterator[Step]:
    if isinstance(op, Put) and op.key == key:
        if op.ignore_value:
            yield "exists", b""
        else:
            yield "write", op.value
    elif isinstance(op, Delete) and affects(key, op.key, op.range_end):
        yield "write", None
