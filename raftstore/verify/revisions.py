"""Checks linearizability by replay: every response must fit the total order of revisions.

Written values are unique, so a revision identifies the call that made it. If each response equals
the result of `model` at its revision, the revisions form a sequential history. If revisions also
never decrease in real time, that history is a linearization (Herlihy and Wing, 1990).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from raftstore.types import Event, Op, Put, Txn
from raftstore.verify.history import Applied, Call, State
from raftstore.verify.model import Refused, evaluate

Exempt = Callable[[int, Sequence[Event]], bool]
"""Returns whether a revision was made by something other than a call."""


def check(
    calls: Sequence[Call], applied: Applied, exempt: Exempt = lambda revision, events: False
) -> list[str]:
    """Return a violation for each observation that no sequential order of the calls explains."""
    problems = [*_lost_writes(calls, applied), *applied.violations, *_gaps(applied)]
    if problems:
        return problems
    states = applied.states()
    claimed: dict[int, Call] = {}
    return [
        *_values(calls, applied, states),
        *_answers(calls, applied, states, claimed),
        *_unexplained(calls, applied, states, claimed, exempt),
        *_real_time(calls, applied),
    ]


def _lost_writes(calls: Sequence[Call], applied: Applied) -> Iterator[str]:
    for call in calls:
        if call.outcome == "ok" and isinstance(call.op, Put):
            revision, key = call.result.revision, call.op.key
            member, events = applied.replaced.get(revision, ("", []))
            if member and all(event.kv.key != key for event in events):
                yield f"{member} lost the acknowledged write of {key!r} at revision {revision}"


def _gaps(applied: Applied) -> Iterator[str]:
    for expected, revision in enumerate(sorted(applied.events), 2):
        if revision != expected:
            yield f"revision {expected} was never applied"
            return


def _values(calls: Sequence[Call], applied: Applied, states: Sequence[State]) -> Iterator[str]:
    """Check that each value is written at most once, and never by a call reported as not
    applied.
    """
    seen: dict[bytes, int] = {}
    for revision, events in sorted(applied.events.items()):
        for kv in (event.kv for event in events if event.type == "put"):
            before = states[revision - 1].get(kv.key)
            if kv.value in seen and (before is None or before.value != kv.value):
                yield f"value {kv.value!r} was written twice: {seen[kv.value]} and {revision}"
            seen.setdefault(kv.value, revision)
    for call in calls:
        if call.outcome in ("failed", "refused"):
            for value in written_values(call.op):
                if value in seen:
                    yield f"reported as not applied, but is revision {seen[value]}: {call}"


def written_values(op: Op) -> Iterator[bytes]:
    """Yield the explicit values that an operation may write."""
    if isinstance(op, Put) and not op.ignore_value:
        yield op.value
    elif isinstance(op, Txn):
        for inner in (*op.success, *op.failure):
            yield from written_values(inner)


def _answers(
    calls: Sequence[Call], applied: Applied, states: Sequence[State], claimed: dict[int, Call]
) -> Iterator[str]:
    for call in calls:
        if call.outcome == "ok":
            wrong = _explain(call, applied, states, claimed)
            if wrong:
                yield f"{wrong}: {call}"


def _explain(
    call: Call, applied: Applied, states: Sequence[State], claimed: dict[int, Call]
) -> str | None:
    """Return why a response is wrong for its revision, or None if it is right."""
    revision = call.result.revision
    if not 1 <= revision <= applied.newest:
        return f"a revision that does not exist (the newest is {applied.newest})"
    result, events = _evaluate(call.op, states, revision)
    if not events and result == call.result:
        return None
    wanted: Any = result
    if revision > 1:
        result, events = _evaluate(call.op, states, revision - 1)
        if events and result == call.result and events == applied.events[revision]:
            if revision in claimed:
                return f"revision {revision} was made by {claimed[revision]}"
            claimed[revision] = call
            return None
        wanted = result if events else wanted
    return f"stale or wrong answer, should be {wanted}"


def _evaluate(op: Op, states: Sequence[State], revision: int) -> tuple[Any, list[Event]]:
    try:
        return evaluate(op, states, revision)
    except (Refused, IndexError) as error:
        return error, []


def _unexplained(
    calls: Sequence[Call],
    applied: Applied,
    states: Sequence[State],
    claimed: dict[int, Call],
    exempt: Exempt,
) -> Iterator[str]:
    """Yield a violation for each store revision that no client request can have produced.

    Each request can account for only one revision. Revisions that `exempt` accepts are skipped.
    """
    open_calls = [c for c in calls if c.outcome in ("unknown", "open") and not c.serializable]
    makers: dict[int, int] = {}

    def assign(revision: int, tried: set[int]) -> bool:
        """Match a call to the revision, reassigning others if necessary (Kuhn's algorithm)."""
        for number, call in enumerate(open_calls):
            if number in tried or call.invoked_s > applied.at_s[revision]:
                continue
            if _evaluate(call.op, states, revision - 1)[1] != applied.events[revision]:
                continue
            tried.add(number)
            if number not in makers or assign(makers[number], tried):
                makers[number] = revision
                return True
        return False

    for revision, events in sorted(applied.events.items()):
        if revision in claimed or exempt(revision, events) or assign(revision, set()):
            continue
        yield f"revision {revision} was made by no call: {events}"


def _real_time(calls: Sequence[Call], applied: Applied) -> Iterator[str]:
    """Check that no call sees an older revision than a call that returned before it began."""
    answered = [c for c in calls if c.outcome == "ok" and not c.serializable]
    points = [(c.invoked_s, 1, n) for n, c in enumerate(answered)]
    points += [(c.returned_s, 0, n) for n, c in enumerate(answered)]
    newest, floors = 0, {}
    for _, kind, number in sorted(points):
        if kind == 1:
            floors[number] = newest
            continue
        call = answered[number]
        if call.result.revision < floors.get(number, 0):
            yield f"went back before revision {floors[number]}: {call}"
        newest = max(newest, call.result.revision)
