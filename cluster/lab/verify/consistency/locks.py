"""Checks that no two clients hold a lock at the same time.

A client holds the lock from the response to its `acquire` until it calls `release`, whatever the
outcome of that call. A client that crashed before its `release` is known to have held the lock
only at the moment of the response.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from cluster.lab.verify.consistency.operations import (
    EXAMPLES_MAX,
    Anomaly,
    Findings,
    Operation,
    Witness,
    by_key,
)


def check(history: Sequence[Operation]) -> Findings:
    groups = [[*_holds(operations)] for operations in by_key(history).values()]
    anomalies = [anomaly for holds in groups for anomaly in _overlaps(holds)]
    total = f"{sum(map(len, groups)):,} acquisitions"
    if anomalies:
        summary = f"the lock had two holders after {len(anomalies):,} of {total}"
        return Findings(summary, anomalies[:EXAMPLES_MAX])
    attempts = [each for each in history if each.function == "acquire" and not each.is_probe]
    holders = {hold.client for holds in groups for hold in holds if not hold.is_probe}
    refused = [each.client for each in attempts if each.result is False]
    summary = f"the lock had one holder in all {total}, and was refused {len(refused):,} times"
    if holders and len(holders.union(refused)) > 1:
        return Findings(summary)
    return Findings(summary, doubts=["no two clients competed for the lock; raise the duration"])


def _holds(operations: Sequence[Operation]) -> Iterator[Operation]:
    """Yield an operation that spans each period in which a client held the lock."""
    following: dict[tuple[int, bool], Operation] = {}
    for operation in reversed(operations):
        session = operation.client, operation.is_probe
        if operation.function == "acquire" and operation.outcome == "ok" and operation.result:
            after = following.get(session, operation)
            end_s = after.invoked_s if after.function == "release" else operation.returned_s
            if end_s >= operation.returned_s:  # Clock uncertainty can exceed a short hold.
                yield replace(operation, invoked_s=operation.returned_s, returned_s=end_s)
        following[session] = operation


def _overlaps(holds: Sequence[Operation]) -> Iterator[Anomaly]:
    longest: Operation | None = None
    for hold in sorted(holds, key=lambda each: each.invoked_s):
        if longest is not None and hold.invoked_s < longest.returned_s:
            both_s = min(hold.returned_s, longest.returned_s) - hold.invoked_s
            text = f"clients {longest.client} and {hold.client} both held the lock"
            witnesses = Witness(longest, "holds the lock"), Witness(hold, "also holds it", True)
            yield Anomaly("two-holders", f"{text} for {both_s:.3f} s", witnesses)
        if longest is None or hold.returned_s > longest.returned_s:
            longest = hold
