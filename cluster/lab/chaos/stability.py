"""Decides whether an application has recovered, by comparing a window with the baseline.

The baseline is the period before the first fault. The window is a period after the last fault in
which nothing is worse than in the baseline. Each disturbance makes the window start again, and the
window must start by the deadline. Times are in seconds from the start of the run. This module does
no I/O.
"""

from __future__ import annotations

import math
import re
from collections import Counter, deque
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.lab.chaos.baseline import (
    LatencyLimits,
    LeakyBucket,
    Sample,
    SlowTime,
    busy_time,
    chance_of,
    share_bounds,
)
from cluster.lab.results.records import StabilityRecord, StabilityState

SUCCESSES = 3
"""Even the shortest window needs this many successful requests."""
EXTENSION_MAX = 4
"""After relapses, the window is at most this many times longer than configured."""
TOLERATED_SHARE_MAX = 0.1
"""A higher `successPercent` allowance is meant for the faults, and not for the time after them."""
LAST_RESPONSE_S = 5.0
"""How long a failing application gets after the deadline, for the request that is in progress."""
CHANCE_MAX = 0.005
"""More errors or outliers than before fail a run only if chance explains them this rarely."""
_RECENT_MIN = 20
_UNAVAILABLE = re.compile(
    r"no response|no result|no address|timed? ?out|refused|reset|unreachable|no route|closed|"
    r"broken pipe|unavailable|not ready|starting|loading|not known|name resolution|\b50[234]\b",
    re.IGNORECASE,
)
"""Matches the errors of a server that is down or still starts, in the words of common clients."""


@dataclass(frozen=True, kw_only=True)
class Window:
    first_fault_s: float
    faults_end_s: float
    start_s: float
    """The earliest start."""
    deadline_s: float
    """The latest start."""
    length_s: float


def excess_of(problem: str) -> float:
    """Return the `Counterexample.excess` of a lasting error. No slow host explains a wrong one."""
    return 1 if _UNAVAILABLE.search(problem) else math.inf


class Stability:
    """The search for the window of one check, of one workload, or of the pods."""

    def __init__(self, window: Window) -> None:
        self.window = window
        self.deadline_s = window.deadline_s
        self.disturbed_s = window.faults_end_s
        """The end of the last disturbance."""
        self.watched_until_s = -math.inf
        """All observations up to this time have been added."""
        self.state: StabilityState = "watching"
        self.problem = ""
        """Why the state is `failed` or `unknown`."""
        self.excess = 1.0
        self.without_outliers = self
        """The same search, as it would be if latencies were not compared with the median.

        That search needs no minimum of successes. A part without latencies is its own such search.
        """
        self.is_prolonged = False
        """Whether only outliers, in any part, have kept the common window from completing."""
        self._needed_s = window.length_s

    @property
    def since_s(self) -> float:
        """The start of the current window."""
        return max(self.window.start_s, self.disturbed_s)

    @property
    def is_complete(self) -> bool:
        end_s = self.since_s + self._needed_s
        return self.since_s <= self.deadline_s and self.watched_until_s >= end_s

    def disturb(self, at_s: float, *, is_relapse: bool) -> None:
        """Start the window again.

        Sporadic failures leave some clean periods by chance. After a relapse, the window must
        therefore be as long as the unstable period before it.
        """
        self.disturbed_s = max(self.disturbed_s, at_s)
        if is_relapse:
            unstable_s = self.disturbed_s - self.window.faults_end_s
            longest_s = EXTENSION_MAX * self.window.length_s
            self._needed_s = max(self._needed_s, min(unstable_s, longest_s))

    def update(self, now_s: float) -> None:
        """Give up if the observations so far rule out a window that starts by the deadline."""

    def give_up(self, state: StabilityState, problem: str, excess: float = 1) -> None:
        if self.state == "watching":
            self.state, self.problem, self.excess = state, problem, excess

    def record(self) -> StabilityRecord:
        is_stable = self.state == "stable"
        recovery_s = round(self.disturbed_s - self.window.faults_end_s, 2)
        return {
            "state": self.state,
            "recoverySeconds": recovery_s if is_stable else None,
            "stableSeconds": round(self.watched_until_s - self.since_s, 1) if is_stable else 0.0,
            "summary": self._evidence() if is_stable else self.problem,
            "excess": None if math.isinf(self.excess) else self.excess,
        }

    def _evidence(self) -> str:
        return f"stable for {self.watched_until_s - self.since_s:.0f} s"


def conclude(parts: Sequence[Stability], now_s: float) -> float | None:
    """End the search if all parts that have not given up were stable at the same time.

    Return the start of their common window, or None if the search must go on. If it goes on only
    because of outliers, mark the parts as prolonged.
    """
    for part in parts:
        part.update(now_s)
    watching = [part for part in parts if part.state == "watching"]
    if _share_window(watching):
        for part in watching:
            part.state = "stable"
        return max((part.since_s for part in watching), default=now_s)
    # Outliers in one part prolong the search for all parts, which then meet more of their tail.
    has_outliers = any(part.since_s > part.without_outliers.since_s for part in watching)
    if has_outliers and _share_window([part.without_outliers for part in watching]):
        for part in watching:
            part.is_prolonged = True
    return None


def _share_window(parts: Sequence[Stability]) -> bool:
    """Return whether all parts were stable at the same time."""
    since_s = max((part.since_s for part in parts), default=0.0)
    return all(
        part.is_complete and part.watched_until_s >= since_s + part.window.length_s
        for part in parts
    )


class RequestStability(Stability):
    """Compares the errors and the latency of requests with those of the baseline.

    Errors and slow responses each fill a leaky bucket, which leaks at the tolerated rate. An
    overflow is a disturbance. If the baseline has no error, every error is a disturbance.
    """

    def __init__(
        self,
        window: Window,
        baseline: Sequence[Sample],
        *,
        noun: str,
        timeout_s: float,
        allowed_share: float = 0.0,
        allowed_latency_s: float = 0.0,
        successes: int = SUCCESSES,
    ) -> None:
        super().__init__(window)
        self._noun, self._successes_min = noun, successes
        self._patience_s = 60 + 4 * timeout_s
        self._baseline = sum(bool(each.problem) for each in baseline), len(baseline)
        self._tolerated_share = min(allowed_share, TOLERATED_SHARE_MAX)
        if self._baseline[0]:
            self._tolerated_share = max(self._tolerated_share, share_bounds(*self._baseline)[1])
        self._limits = LatencyLimits(baseline, allowed_latency_s)
        # Random errors come in clusters, which grow with their share.
        capacity = 3 + 30 * self._tolerated_share if self._tolerated_share else 0
        self._errors = LeakyBucket(self._tolerated_share, capacity)
        self._slow_time = SlowTime(window.faults_end_s)
        self._far_time = SlowTime(window.faults_end_s)
        """Counts only the responses far above the baseline's maximum."""
        self.without_outliers = Stability(window)
        self._recent: deque[Sample] = deque()
        self._slow: set[Sample] = set()
        """The recent samples that were slow."""
        self._has_succeeded = False
        self._outage_s, self._outage_failures = math.inf, 0
        """The start and the size of the current series of failures."""
        self._failures = self._successes = 0
        """The samples of the current window."""
        self._late_s, self._late_samples = math.inf, 0
        """The first disturbance after the deadline, and the number of samples since."""

    @property
    def is_complete(self) -> bool:
        return super().is_complete and self._successes >= self._successes_min

    def add(self, sample: Sample) -> None:
        """Add the samples that ended after the faults, in the order in which they ended."""
        self._recent.append(sample)
        oldest_s = sample.ended_s - self.window.length_s
        if self.since_s > self.deadline_s:  # Each further sample makes the comparison surer.
            oldest_s = -math.inf
        while len(self._recent) > _RECENT_MIN and self._recent[0].ended_s < oldest_s:
            self._slow.discard(self._recent.popleft())
        has_errors = self._add_error(sample)
        is_slow, is_far_slower = self._add_latency(sample)
        if has_errors or is_far_slower:
            self.without_outliers.disturb(sample.ended_s, is_relapse=self._has_succeeded)
        if has_errors or is_slow:
            self.disturb(sample.ended_s, is_relapse=self._has_succeeded)
            self._failures = self._successes = 0
        elif sample.begun_s >= self.since_s:
            self._failures += bool(sample.problem)
            self._successes += not sample.problem
        if sample.problem:
            self._outage_s = min(self._outage_s, sample.begun_s)
            self._outage_failures += 1
        else:
            self._has_succeeded, self._outage_s, self._outage_failures = True, math.inf, 0
        self.without_outliers.watched_until_s = sample.ended_s
        if self.since_s > self.deadline_s:
            self._late_s = min(self._late_s, self.since_s)
            self._late_samples += 1

    def _add_error(self, sample: Sample) -> bool:
        if not self._has_succeeded and sample.problem:  # The fault's own outage is no noise.
            return True
        return self._errors.add(1, bool(sample.problem))

    def _add_latency(self, sample: Sample) -> tuple[bool, bool]:
        """Return whether slow responses disturb, and whether those above the maximum do alone."""
        # Timeouts count too: a client that hangs sends few requests, so its errors weigh little.
        is_comparable = sample.is_timed and sample.begun_s >= self.window.faults_end_s
        is_slow = is_comparable and self._limits.observe(sample)
        if is_slow:
            self._slow.add(sample)
        is_far = is_slow and sample.latency_s > self._limits.slow_s
        has_slow = self._slow_time.add(sample, is_slow=is_slow)
        has_far = self._far_time.add(sample, is_slow=is_far)
        return has_slow or has_far, has_far

    def update(self, now_s: float) -> None:
        if self._is_down(now_s):
            problem = self._recent[-1].problem
            self.give_up("failed", problem, excess_of(problem))
        elif self.since_s > self.deadline_s:
            self._judge_relapse()
        if now_s > max(self.watched_until_s, self.deadline_s) + self._patience_s:
            self.give_up("unknown", f"no {self._noun} completed for {self._patience_s:g} s")

    def _is_down(self, now_s: float) -> bool:
        """Return whether an outage has lasted from before the deadline until after it."""
        is_outage = self._outage_failures >= (SUCCESSES if self._has_succeeded else 1)
        is_disturbed = self._outage_s <= self.disturbed_s
        is_late = max(self.watched_until_s, now_s - LAST_RESPONSE_S) > self.deadline_s
        is_from_before = self._outage_s <= self.deadline_s or not self._has_succeeded
        return is_outage and is_disturbed and is_late and is_from_before

    def _judge_relapse(self) -> None:
        """Fail only if the recent samples are certainly worse than the baseline."""
        recent = self._recent
        span_s = max(recent[-1].ended_s - recent[0].begun_s, 0.001) if recent else 0.001
        problems = Counter(each.problem for each in recent if each.problem)
        slow = [each for each in recent if each in self._slow]
        period = f"in the last {span_s:.0f} s"
        if problems:
            [(problem, _)] = problems.most_common(1)
            counts = f"{problems.total():,} of {len(recent):,} {self._noun}s failed {period}"
            text = f"{counts}, and {self._describe_baseline()}: {problem}"
            lowest_share = share_bounds(problems.total(), len(recent))[0]
            chance = chance_of(problems.total(), len(recent), *self._baseline)
            if lowest_share > self._tolerated_share and chance < CHANCE_MAX:
                self.give_up("failed", text, excess_of(problem))
        else:
            text = f"a disturbance ended {self._late_s - self.deadline_s:.1f} s after the deadline"
        if slow:
            slowness = self._judge_latency(slow, span_s)
            text = text if problems else slowness
        has_watched = self.watched_until_s >= self._late_s + self.window.length_s
        if has_watched and self._late_samples > SUCCESSES:
            advice = "raise objectives.stableFor or objectives.recovery"
            if problems or not slow:
                advice += ", or set successPercent"
            self.give_up("unknown", f"{text}; this may be chance, so {advice}")

    def _judge_latency(self, slow: Sequence[Sample], span_s: float) -> str:
        """Fail if the recent samples are certainly slower than the baseline, and describe them."""
        limits = self._limits
        timed = [each for each in self._recent if each.is_timed]
        slowest_s = max(each.latency_s for each in slow)
        period = f"in the last {span_s:.0f} s"
        far = [each for each in slow if each.latency_s > limits.slow_s]
        # A longer search meets more of an unchanged tail, so it needs the test for chance.
        is_clear = _is_lasting(far, span_s) and not self.is_prolonged
        if is_clear or (len(far) == len(slow) and not self.is_prolonged):
            counts = f"{len(far):,} of {len(self._recent):,} {self._noun}s were slow {period}"
            usual = f"at most {limits.maximum_s:.2g} s before the faults"
            text = f"{counts}: they took up to {slowest_s:.2g} s, and {usual}"
            if is_clear:
                self.give_up("failed", text, slowest_s / limits.slow_s)
            return text
        outliers = [each for each in timed if each.latency_s > limits.outlier_s]
        counts = f"{len(outliers):,} of {len(timed):,} {self._noun}s were slow {period}"
        usual = "{:,} of {:,} before the faults".format(*limits.baseline)
        text = f"{counts}, and {usual}: they took more than {limits.outlier_s:.2g} s"
        if _is_lasting(slow, span_s) and limits.chance_of(outliers, len(timed)) < CHANCE_MAX:
            self.give_up("failed", text, slowest_s / limits.outlier_s)
        return text

    def _describe_baseline(self) -> str:
        failures, total = self._baseline
        return f"{failures:,} of {total:,} before the faults"

    def _evidence(self) -> str:
        counts = f"{self._failures:,} of {self._failures + self._successes:,} {self._noun}s failed"
        evidence = f"{super()._evidence()} ({counts}, and {self._describe_baseline()})"
        if self._limits.is_coarse:
            blind_spot = f"latencies below {self._limits.slow_s:.3g} s may go unnoticed"
            evidence += f"; the baseline had slow {self._noun}s, so {blind_spot}"
        return evidence


def _is_lasting(samples: Sequence[Sample], span_s: float) -> bool:
    """Return whether several samples were in progress for more than half of the time."""
    return len(samples) >= SUCCESSES and busy_time(samples) > span_s / 2
