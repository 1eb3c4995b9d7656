"""Derives bounds for a check's outages, its success rate and its latency from its probes.

An outage is a period without a successful response. It lasted at least as long as probes failed or
hung, and at most from the previous success to the next. Times are in seconds from the start of the
run. This module does no I/O.
"""

from __future__ import annotations

import bisect
import math
from array import array
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import islice

from cluster.lab.chaos.spec.experiment import Check
from cluster.lab.chaos.stability import SUCCESSES
from cluster.lab.results.claims import objective
from cluster.lab.results.percentiles import weighted_percentile
from cluster.lab.results.records import CheckObjective, CheckRecord, OutageRecord

PERIODS_MAX = 1000
"""The number of outages, and of healthy periods, that a result lists."""
PROBLEMS_MAX = 20
"""The number of distinct errors that are counted for one outage."""
HANG_S = 1.0
"""A success that is delayed by more than this, or than the limit, shows that an outage went on."""
LISTED_S = 0.9
"""A success that is delayed by more than this, or than the limit, is listed as an outage.

A restart often delays a request by one retransmission of TCP's SYN, which takes 1 s. A delay counts
without the usual latency, so this lists a retransmission if that latency is below 0.1 s.
"""
UNPROBED_S = 1.5
"""A report shows a longer pause between two probes as unprobed time."""


@dataclass(frozen=True)
class Outage:
    """The application was certainly down from `start_s` to `end_s`, and up at the outer bounds."""

    earliest_s: float
    start_s: float
    end_s: float
    latest_s: float
    problem: str
    failures: int

    @property
    def at_least_s(self) -> float:
        return max(0.0, self.end_s - self.start_s)

    @property
    def at_most_s(self) -> float:
        return self.latest_s - self.earliest_s

    def summary(self) -> OutageRecord:
        return {
            "atSeconds": round(self.start_s, 2), "forSeconds": round(self.at_least_s, 2),
            "atMostSeconds": round(self.at_most_s, 2), "untilSeconds": round(self.latest_s, 2),
            "problem": self.problem,
        }  # fmt: skip


class CheckHistory:
    """The probe results of one check."""

    def __init__(self, check: Check) -> None:
        self.check = check
        self.usual_s = 0.0
        """How long a probe takes without faults. This part of its duration is not an outage."""
        self.failures = self.timeouts = 0
        self.last_problem = ""
        self.inconclusive = ""
        """Why a probe could not be run, through no fault of the application."""
        self.held_before = False
        self.held_at_end: bool | None = None
        self.waiting_since_s: float | None = None
        """When the probe that is in progress began."""
        self.ongoing: Outage | None = None
        self.violation: Outage | None = None
        """The first outage that was certainly longer than allowed."""
        self._uncertain: Outage | None = None
        self._problems = Counter[str]()
        """The errors of the ongoing outage."""
        self._outages: list[Outage] = []
        self._at_least_s = self._at_most_s = 0.0
        self._up_s = check.after_s
        self._begun_s, self._ended_s, self._succeeded = array("d"), array("d"), array("b")
        self._intervals_s = array("d")
        self.recovered_s = math.inf
        """The start of the stable window, whose probes would dilute rates and percentiles."""
        self._healthy: list[list[float]] = []
        self._slowest_ms: dict[int, float] = {}

    @property
    def probes(self) -> int:
        return len(self._begun_s)

    @property
    def exceeded(self) -> bool:
        return self.violation is not None

    def record(self, problem: str, begun_s: float, ended_s: float, interval_s: float = 0) -> None:
        """Add a probe. `interval_s` is the time between probes, if that is not the usual period."""
        self._intervals_s.append(interval_s or self.check.period_s)
        self._begun_s.append(begun_s)
        self._ended_s.append(ended_s)
        self._succeeded.append(not problem)
        self.failures += bool(problem)
        self.timeouts += bool(problem) and ended_s - begun_s >= 0.99 * self.check.timeout_s
        self.last_problem, self.waiting_since_s = problem or self.last_problem, None
        if self.check.at_end:
            return
        outage = self._including(problem, begun_s, ended_s)
        if problem:
            if problem in self._problems or len(self._problems) < PROBLEMS_MAX:
                self._problems[problem] += 1
            # The first error is often only the fault itself, such as a refused connection.
            [(most_frequent, _)] = self._problems.most_common(1)
            self.ongoing = outage = replace(outage, problem=most_frequent)
            self._compare_with_limit(outage)
            return
        second, took_ms = int(begun_s), round(1000 * (ended_s - begun_s), 1)
        self._slowest_ms[second] = max(self._slowest_ms.get(second, 0.0), took_ms)
        is_outage = self._is_listed(outage)
        if self._healthy and not is_outage and begun_s - self._healthy[-1][1] <= UNPROBED_S:
            self._healthy[-1][1] = ended_s
        elif len(self._healthy) < PERIODS_MAX:
            self._healthy.append([ended_s if is_outage else begun_s, ended_s])
        self._finish(outage)

    def close(self, at_s: float) -> None:
        """End the period of observation. A probe that still hangs counts."""
        at_s = min(at_s, self.check.until_s)
        unprobed = Outage(self._up_s, at_s, at_s, at_s, "", 0)
        if at_s >= self._up_s and not self.check.at_end:
            self._finish(replace(self._current(at_s) or unprobed, latest_s=at_s))
        self._up_s, self.waiting_since_s = math.inf, None

    def _current(self, now_s: float) -> Outage | None:
        if self.waiting_since_s is None:
            return self.ongoing
        return self._including("", self.waiting_since_s, now_s)

    def _including(self, problem: str, begun_s: float, ended_s: float) -> Outage:
        """Return the period since the last success, extended by one probe."""
        # A probe reaches the application at an unknown moment within its usual duration.
        start_s, end_s = min(ended_s, begun_s + self.usual_s), max(begun_s, ended_s - self.usual_s)
        cause = problem or f"a probe hung for {ended_s - begun_s:.1f} s"
        outage = self.ongoing or Outage(self._up_s, start_s, start_s, ended_s, cause, 0)
        # A success that is only a little slow does not show that an outage lasted until then.
        was_down = problem or self.ongoing is None or end_s - start_s > self._hang_s
        return replace(
            outage,
            end_s=min(end_s, self.check.until_s) if was_down else outage.end_s,
            latest_s=min(ended_s, self.check.until_s),
            failures=outage.failures + bool(problem),
        )

    @property
    def _hang_s(self) -> float:
        return min(HANG_S, self.check.longest_outage_s or HANG_S)

    def _is_listed(self, outage: Outage) -> bool:
        return bool(outage.failures) or outage.at_least_s > min(LISTED_S, self._hang_s)

    def _finish(self, outage: Outage) -> None:
        self._compare_with_limit(outage)
        if self._is_listed(outage) and len(self._outages) < PERIODS_MAX:
            self._outages.append(outage)
        self.ongoing, self._up_s = None, outage.latest_s
        self._problems.clear()

    def _compare_with_limit(self, outage: Outage) -> None:
        limit_s = self.check.longest_outage_s
        self._at_most_s = max(self._at_most_s, outage.at_most_s)
        if self._is_listed(outage):
            self._at_least_s = max(self._at_least_s, outage.at_least_s)
        if outage.failures < self.check.failure_threshold and not self.check.limits_time:
            return
        if outage.at_least_s > limit_s or not limit_s:
            self.violation = self.violation or outage
        elif outage.at_most_s > (self._uncertain.at_most_s if self._uncertain else limit_s):
            self._uncertain = outage

    def was_probed(self, start_s: float, end_s: float) -> bool:
        """Return whether a probe certainly met the application in this period."""
        last = bisect.bisect_right(self._begun_s, end_s - self.usual_s) - 1
        if last < 0 or self._begun_s[last] >= start_s:
            return last >= 0
        return self._ended_s[last] - self.usual_s >= start_s + self._hang_s or (
            self._ended_s[last] >= start_s and not self._succeeded[last]
        )

    def summary(self, now_s: float | None = None) -> CheckRecord:
        """Return the check's entry in a result, or in a progress report at `now_s`."""
        check, limit_s = self.check, self.check.longest_outage_s
        current = None if now_s is None else self._current(now_s)
        outages = [*self._outages, *([current] if current and self._is_listed(current) else [])]
        objectives = [*self._objectives()] if now_s is None and self.probes else []
        at_least_s = max([self._at_least_s, *(outage.at_least_s for outage in outages)])
        is_broken = self.exceeded or self.held_at_end is False
        return {
            "name": check.name,
            "answers": self.probes,
            "failures": self.failures,
            "timeouts": self.timeouts,
            "longestOutageSeconds": round(at_least_s, 2),
            "longestOutageAtMostSeconds": round(self._at_most_s, 2),
            "limitSeconds": None if math.isinf(limit_s) or check.at_end else limit_s,
            "lastProblem": self.last_problem or (outages[-1].problem if outages else ""),
            "heldBefore": self.held_before,
            "heldAtEnd": self.held_at_end,
            "failing": len(outages) > len(self._outages),
            "exceeded": self.exceeded,
            "violation": self.violation.summary() if self.violation else None,
            "broken": is_broken or any(row["met"] is False for row in objectives),
            "doubts": [] if is_broken or now_s is not None else [*self._doubts(objectives)],
            "objectives": objectives,
            "atEnd": check.at_end,
            "afterSeconds": check.after_s,
            "forSeconds": check.for_s,
            "everySeconds": check.period_s,
            "outages": [outage.summary() for outage in outages],
            "healthy": [[round(start_s, 2), round(end_s, 2)] for start_s, end_s in self._healthy],
            "slowestMilliseconds": [[*entry] for entry in self._slowest_ms.items()],
        }  # fmt: skip

    def _doubts(self, objectives: list[CheckObjective]) -> Iterator[str]:
        if self.inconclusive:
            yield f"could not be probed: {self.inconclusive}"
        if outage := self._uncertain:
            limit_s = self.check.longest_outage_s
            advice = f"lower its `every` to {self.check.period_s / 4:.2g}s"
            if self.usual_s > self.check.period_s / 4:
                advice = f"use a faster probe (this one takes {self.usual_s:.2f} s)"
            yield (
                f"was down for {outage.at_least_s:.2f} to {outage.at_most_s:.2f} s after "
                f"{outage.earliest_s:.1f} s, which may exceed the limit of {limit_s:g} s; "
                f"{advice}, or raise its `longestOutage`"
            )
        for row in objectives:
            if row["met"] is None:
                yield (
                    f"had {self._rated_probes} probes, but its {row['name']} needs "
                    f"{row['probesMin']}; lower its `every` or raise the `duration`"
                )

    @property
    def _rated_probes(self) -> int:
        """The number of probes until the recovery, including those that first showed it."""
        return min(self.probes, bisect.bisect_left(self._begun_s, self.recovered_s) + SUCCESSES)

    def _objectives(self) -> Iterator[CheckObjective]:
        """Measure the success rate and the latency percentiles.

        A slow probe also counts for the probes that it displaced. Otherwise, a hang of a minute
        would weigh no more than a quick success.
        """
        check = self.check
        if check.success_percent is None and not check.latency_s:
            return
        probes = zip(self._begun_s, self._ended_s, self._intervals_s, self._succeeded, strict=True)
        samples = sorted(
            (ended_s - begun_s, max(ended_s - begun_s, interval_s), bool(ok))
            for begun_s, ended_s, interval_s, ok in islice(probes, self._rated_probes)
        )
        if (goal := check.success_percent) is not None:
            failed = sum(weight for _, weight, ok in samples if not ok)
            percent = round(100 - 100 * failed / sum(weight for _, weight, _ in samples), 3)
            yield self._objective("success rate", percent, goal, "%", percent >= goal, goal)
        for rank, limit_s in check.latency_s.items():
            # A quick error says nothing about latency, but a timeout does.
            timed = [(took_s, weight) for took_s, weight, ok in samples if ok or took_s > limit_s]
            took_s = round(weighted_percentile(timed or [(check.timeout_s, 1.0)], rank), 4)
            yield self._objective(
                f"p{rank:g} latency", took_s, limit_s, "s", took_s <= limit_s, rank
            )

    def _objective(
        self, name: str, measured: float, limit: float, unit: str, is_met: bool, percent: float
    ) -> CheckObjective:
        probes_min = round(100 / (100 - percent)) if percent < 100 else 1
        met = None if is_met and self._rated_probes < probes_min else is_met
        return {**objective(name, measured, limit, unit), "met": met, "probesMin": probes_min}
