"""Checks that requests, lists and watches on several API servers are linearizable.

The reference is the store's own order of revisions. Each response must match a revision that is at
least the latest one known to be written when the request began, and below the earliest one known to
be unwritten when the response arrived. Revisions make this form of linearizability (Herlihy and
Wing 1990) cheap to check. This module does no I/O.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate

from cluster.lab.chaos.load.history import WRITES, Call, WatchEvent, WatchRecord, Write


def check(
    calls: Sequence[Call], writes: Sequence[Write], watched: Sequence[WatchRecord]
) -> list[str]:
    """Return a message for each violation.

    `writes` is the complete history, ordered by revision.
    """
    return [*_failures(calls), *wrong_answers(calls, writes, watched)]


def wrong_answers(
    calls: Sequence[Call], writes: Sequence[Write], watched: Sequence[WatchRecord]
) -> list[str]:
    """Like `check`, but allow failed requests, since no server may have been available."""
    truth, bounds = StoreHistory(writes), Bounds(calls)
    found = list(_attributed(calls, writes))
    for call in calls:
        if call.outcome == "ok":
            found += _answered(call, truth, bounds)
        elif call.outcome == "refused":
            found += _refused(call, truth, bounds)
    for number, each in enumerate(watched):
        found += [f"watch {number}: {problem}" for problem in _followed(each, truth)]
    return found


class StoreHistory:
    """The state of the store at each revision."""

    def __init__(self, writes: Sequence[Write]) -> None:
        self.writes = list(writes)
        self._revisions = [write.revision for write in self.writes]
        self._changes: dict[str, list[Write]] = {}
        for write in self.writes:
            self._changes.setdefault(write.name, []).append(write)

    def at(self, name: str, revision: int) -> Write | None:
        """Return the latest write to an object as of `revision`, or None if there is none."""
        changes = self._changes.get(name, [])
        position = bisect_right(changes, revision, key=lambda write: write.revision)
        return changes[position - 1] if position else None

    def exists(self, name: str, revision: int) -> bool:
        write = self.at(name, revision)
        return write is not None and write.value is not None

    def within(self, name: str, low: int, high: float) -> list[bool]:
        """Return whether an object exists at revision `low` and after each later write up to
        `high`.
        """
        changes = [w.value is not None for w in self.changes(name, low, high)]
        return [self.exists(name, low), *changes]

    def changes(self, name: str, low: int, high: float) -> list[Write]:
        """Return the writes to an object after revision `low`, up to and including `high`."""
        return [w for w in self._changes.get(name, []) if low < w.revision <= high]

    def state(self, revision: int) -> dict[str, int]:
        """Return the modification revision of each object that exists at a revision."""
        found = {name: self.at(name, revision) for name in self._changes}
        return {n: w.revision for n, w in found.items() if w is not None and w.value is not None}

    def events(self, start: int, end: int) -> Iterator[WatchEvent]:
        """Yield the watch events after `start`, up to and including `end`."""
        low, high = bisect_right(self._revisions, start), bisect_right(self._revisions, end)
        for write in self.writes[low:high]:
            before = self.at(write.name, write.revision - 1)
            known = before is not None and before.value is not None
            if write.value is not None:
                yield WatchEvent("MODIFIED" if known else "ADDED", *_shown(write, write.value))
            elif before is not None and before.value is not None:
                yield WatchEvent("DELETED", *_shown(write, before.value))


def _shown(write: Write, value: str) -> tuple[str, int, str]:
    return write.name, write.revision, value


class Bounds:
    """Lower and upper bounds on the store's revision at a given time, derived from responses."""

    def __init__(self, calls: Sequence[Call]) -> None:
        told = [call for call in calls if call.outcome == "ok" and call.revision]
        told.sort(key=lambda call: call.returned_s)
        self._told = told
        self._returned_s = [call.returned_s for call in told]
        self._floors = list(accumulate((call.revision for call in told), max))
        written = [call for call in told if call.verb in WRITES]
        written.sort(key=lambda call: call.invoked_s)
        self._invoked_s = [call.invoked_s for call in written]
        least = list(accumulate((call.revision for call in reversed(written)), min))
        self._ceilings = least[::-1]

    def floor(self, time_s: float) -> int:
        """Return the latest revision that was acknowledged before this time."""
        position = bisect_left(self._returned_s, time_s)
        return self._floors[position - 1] if position else 0

    def known(self, revision: int) -> str:
        """Describe the response that first revealed a revision, for use in a stale read message."""
        return f"had already been observed by {self._told[bisect_left(self._floors, revision)]}"

    def ceiling(self, time_s: float) -> float:
        """Return the highest revision that the store could have had at this time.

        Requests that began later cannot have been applied yet.
        """
        position = bisect_right(self._invoked_s, time_s)
        return self._ceilings[position] - 1 if position < len(self._ceilings) else float("inf")


def _failures(calls: Sequence[Call]) -> Iterator[str]:
    for call in calls:
        if call.outcome == "failed":
            yield f"{call} failed: {call.detail}"


def _attributed(calls: Sequence[Call], writes: Sequence[Write]) -> Iterator[str]:
    """Check that every value was written once, by the only call that could have written it."""
    callers = {call.value: call for call in calls if call.verb in WRITES}
    seen: set[str] = set()
    for write in writes:
        if write.value is None:
            continue
        call = callers.get(write.value)
        if call is None:
            yield f"revision {write.revision}: no client wrote {write.value}"
        elif call.outcome in ("refused", "failed"):
            yield f"revision {write.revision} was written by {call}, reported as {call.outcome}"
        if write.value in seen:
            yield f"revision {write.revision}: {write.value} was written twice"
        seen.add(write.value)


def _answered(call: Call, truth: StoreHistory, bounds: Bounds) -> Iterator[str]:
    low, high = bounds.floor(call.invoked_s), bounds.ceiling(call.returned_s)
    if call.verb in ("list", "revision"):
        yield from _of_its_time(call, low, high, bounds)
        yield from _listed(call, truth) if call.verb == "list" else ()
    elif call.verb == "delete":
        if not any(w.value is None for w in truth.changes(call.name, low, high)):
            yield f"{call} succeeded, but nothing was deleted between revisions {low} and {high}"
    elif call.verb == "get":
        later = truth.changes(call.name, call.revision, low)
        if later:
            known = bounds.known(later[0].revision)
            yield f"{call} is stale: got revision {call.revision}, but {later[0]} {known}"
        yield from _is_there(call, truth)
    else:
        if call.revision <= low:
            yield (
                f"{call} was written at revision {call.revision}, "
                f"but revision {low} {bounds.known(low)}"
            )
        yield from _is_there(call, truth)
        yield from _in_place(call, truth)


def _is_there(call: Call, truth: StoreHistory) -> Iterator[str]:
    write = truth.at(call.name, call.revision)
    if write is None or write.revision != call.revision or write.value != call.value:
        yield (
            f"{call} returned {call.value} at revision {call.revision}, "
            f"but the store has {write or 'nothing'}"
        )


def _in_place(call: Call, truth: StoreHistory) -> Iterator[str]:
    """Check that a write's preconditions held in the state that it was applied to."""
    before = truth.at(call.name, call.revision - 1)
    existed = before is not None and before.value is not None
    made_on = f"was applied to {before or 'an object that did not exist'}"
    if existed == (call.verb == "create"):
        yield f"{call} at revision {call.revision} should have been rejected, but {made_on}"
    if call.basis and (before is None or before.revision != call.basis):
        yield f"{call} caused a lost update: it required revision {call.basis}, but {made_on}"


def _of_its_time(call: Call, low: int, high: float, bounds: Bounds) -> Iterator[str]:
    if call.revision < low:
        yield (
            f"{call} is stale: got revision {call.revision}, but revision {low} {bounds.known(low)}"
        )
    if call.revision > high:
        yield f"{call} returned revision {call.revision}, but the store was at most at {high}"


def _listed(call: Call, truth: StoreHistory) -> Iterator[str]:
    state = truth.state(call.revision)
    if call.found != state:
        wrong = sorted(set(call.found.items()) ^ set(state.items()))
        yield f"{call} does not match the store at revision {call.revision}: {wrong[:4]} differ"


def _refused(call: Call, truth: StoreHistory, bounds: Bounds) -> Iterator[str]:
    low, high = bounds.floor(call.invoked_s), bounds.ceiling(call.returned_s)
    states = truth.within(call.name, low, high)
    if call.detail == "NotFound" and all(states):
        yield f"{call} got NotFound, but the object existed from revision {low} to {high}"
    if call.detail == "AlreadyExists" and not any(states):
        yield f"{call} got AlreadyExists, but the object was absent from revision {low} to {high}"
    if call.detail == "Conflict" and not truth.changes(call.name, call.basis, high):
        yield f"{call} got a Conflict, but the object has not changed since revision {call.basis}"


def _followed(watched: WatchRecord, truth: StoreHistory) -> Iterator[str]:
    """Check that a watch has no missing, repeated, reordered or spurious events."""
    yield from watched.restarts
    last = watched.start
    for seen in watched.seen:
        if seen.revision <= last:
            yield f"{seen} is repeated or out of order: it arrived after revision {last}"
        last = max(last, seen.revision)
    expected = list(truth.events(watched.start, watched.reached))
    missed = sorted(set(expected) - set(watched.seen), key=lambda seen: seen.revision)
    invented = sorted(set(watched.seen) - set(expected), key=lambda seen: seen.revision)
    if missed:
        yield f"{len(missed)} events were missed, starting with {missed[0]}"
    if invented:
        yield f"{len(invented)} spurious events, starting with {invented[0]}"
