"""Compares the errors and the latency of requests with those before the first fault.

`stability` uses these comparisons to decide whether an application has recovered. This module does
no I/O.
"""

from __future__ import annotations

import itertools
import math
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from cluster.lab.results.percentiles import percentile

SLOW_FACTOR, SLOW_MARGIN_S = 3.0, 0.5
"""A slow response exceeds the baseline's latency by this factor and by this margin."""
TAIL_FACTOR = 2
"""A short baseline misses part of the tail, so there may be this many times more outliers."""
SLOW_SHARE, SLOW_BURST_S = 1 / 3, 3.0
"""Slow responses may fill this share of the time, plus one stall of this length."""
_PAUSE_MAX_S = 1.0
_PERIODS_MAX = 1000
_SIGMAS = 2.5


class Sample(NamedTuple):
    """One probe of a check, or one operation of a workload."""

    begun_s: float
    ended_s: float
    problem: str = ""
    is_timed: bool = True
    """Whether the latency can be compared with that of other samples."""

    @property
    def latency_s(self) -> float:
        return self.ended_s - self.begun_s


def share_bounds(count: int, total: int) -> tuple[float, float]:
    """Return Wilson's confidence interval for the share that `count` of `total` suggests."""
    spread = _SIGMAS**2
    margin = _SIGMAS * math.sqrt(count * (total - count) / max(total, 1) + spread / 4)
    center = count + spread / 2
    return (center - margin) / (total + spread), (center + margin) / (total + spread)


def chance_of(failures: int, total: int, failures_before: int, total_before: int) -> float:
    """Return the probability of this many failures or more if nothing has changed.

    This is Fisher's exact test, one-sided.
    """

    def log_choices(size: int, count: int) -> float:
        return math.lgamma(size + 1) - math.lgamma(count + 1) - math.lgamma(size - count + 1)

    pooled = failures + failures_before
    log_all = log_choices(total + total_before, pooled)
    return sum(
        math.exp(log_choices(total, count) + log_choices(total_before, pooled - count) - log_all)
        for count in range(failures, min(pooled, total) + 1)
    )


class LeakyBucket:
    """Tolerates a steady rate, plus a burst of up to `capacity`."""

    def __init__(self, leak_rate: float, capacity: float) -> None:
        self._leak_rate = leak_rate
        self._capacity = capacity
        self.level = 0.0

    def add(self, interval: float, amount: float) -> bool:
        """Leak for an interval, add an amount, and return whether the bucket overflows."""
        level = max(0.0, self.level - self._leak_rate * interval) + amount
        self.level = min(level, self._capacity)
        return level > self._capacity


class _BusyTime:
    """Measures the time in which requests were in progress. Concurrent requests count once."""

    def __init__(self) -> None:
        self._periods: deque[tuple[float, float]] = deque(maxlen=_PERIODS_MAX)
        """The latest busy periods, which do not overlap."""

    def add(self, sample: Sample) -> float:
        """Return the time that the sample adds. Add samples in the order in which they ended."""
        start_s, end_s, known_s = sample.begun_s, sample.ended_s, 0.0
        while self._periods and self._periods[-1][1] >= sample.begun_s:
            from_s, until_s = self._periods.pop()
            known_s += until_s - from_s
            start_s = min(start_s, from_s)
            end_s = max(end_s, until_s)
        self._periods.append((start_s, end_s))
        return min(end_s - start_s - known_s, sample.latency_s)


class SlowTime:
    """A leaky bucket for the time in which slow requests were in progress."""

    def __init__(self, start_s: float) -> None:
        self._leaked_s = start_s
        self._bucket = LeakyBucket(SLOW_SHARE, SLOW_BURST_S)
        self._busy = _BusyTime()

    def add(self, sample: Sample, *, is_slow: bool) -> bool:
        """Add a sample, and return whether the bucket overflows."""
        interval_s = max(0.0, sample.ended_s - self._leaked_s)
        self._leaked_s = max(self._leaked_s, sample.ended_s)
        return self._bucket.add(interval_s, self._busy.add(sample) if is_slow else 0.0)


class _OutlierTime:
    """Divides time into the steps of an `_Allowance`, one for each response."""

    def __init__(self, outlier_s: float) -> None:
        self._outlier_s = outlier_s
        self._outliers = _BusyTime()
        self._last_end_s = math.inf

    def step(self, sample: Sample) -> tuple[float, float]:
        """Return the time since the previous response, and the time that an outlier adds."""
        # A long pause is no evidence of quick responses. The baseline's parts have such pauses.
        pause_start_s = sample.begun_s - _PAUSE_MAX_S
        is_continued = pause_start_s <= self._last_end_s <= sample.ended_s
        interval_s = sample.ended_s - self._last_end_s if is_continued else sample.latency_s
        self._last_end_s = sample.ended_s
        is_outlier = sample.latency_s > self._outlier_s
        return interval_s, self._outliers.add(sample) if is_outlier else 0.0


class _Allowance(LeakyBucket):
    """A leaky bucket that tolerates somewhat more than the baseline needed.

    Each step has the size of an interval, and the amount that the interval adds.
    """

    def __init__(self, baseline: Sequence[tuple[float, float]], leak_min: float) -> None:
        total = sum(interval for interval, _ in baseline)
        self.usual_share = sum(amount for _, amount in baseline) / total if total else 0.0
        leak_rate = max(TAIL_FACTOR * self.usual_share, leak_min)
        unlimited = LeakyBucket(leak_rate, math.inf)
        peak = 1.0
        for interval, amount in baseline:
            unlimited.add(interval, amount)
            peak = max(peak, unlimited.level)
        super().__init__(leak_rate, TAIL_FACTOR * peak)


class LatencyLimits:
    """Decides which responses are slow, compared with the baseline.

    A response far above the baseline's maximum is always slow. That limit alone would let one stall
    in the baseline hide a lasting slowdown. So a response far above the median, called an outlier,
    is also slow if there are clearly more outliers than in the baseline. Counting outliers misses a
    slow replica, whose clients send few requests. Measuring their time misses a slowdown among many
    clients, of which some always waited. So this class does both.
    """

    def __init__(self, baseline: Sequence[Sample], allowed_s: float) -> None:
        samples = sorted((each for each in baseline if each.is_timed), key=lambda s: s.ended_s)
        latencies = [each.latency_s for each in samples]
        self.maximum_s = max(latencies, default=math.inf)
        median_s = percentile(latencies, 50) if samples else math.inf
        self.slow_s = max(SLOW_FACTOR * self.maximum_s, self.maximum_s + SLOW_MARGIN_S, allowed_s)
        self.outlier_s = max(SLOW_FACTOR * median_s, median_s + SLOW_MARGIN_S, allowed_s)
        are_outliers = [latency_s > self.outlier_s for latency_s in latencies]
        self.baseline = sum(are_outliers), len(samples)
        """The number of outliers in the baseline, and the number of samples."""
        # A baseline with few samples may have seen fewer outliers than is usual.
        plausible_share = share_bounds(*self.baseline)[1]
        self._by_number = _Allowance([(1, each) for each in are_outliers], plausible_share)
        # The baseline may use another clock, so it shares no state with the later samples.
        time_before = _OutlierTime(self.outlier_s)
        self._by_time = _Allowance([time_before.step(each) for each in samples], SLOW_SHARE)
        self._time = _OutlierTime(self.outlier_s)
        self.is_coarse = self._by_time.usual_share > SLOW_SHARE
        """Whether outliers filled so much of the baseline that they can hide a slowdown."""

    def observe(self, sample: Sample) -> bool:
        """Count the next response after the faults, and return whether the response is slow."""
        is_too_many = self._by_number.add(1, sample.latency_s > self.outlier_s)
        is_too_long = self._by_time.add(*self._time.step(sample))
        return sample.latency_s > self.slow_s or is_too_many or is_too_long

    def chance_of(self, outliers: Sequence[Sample], total: int) -> float:
        """Return the probability of this many outliers among `total` if nothing has changed."""
        # One stall hits all concurrent requests, so those count as one observation.
        size = max(1, _concurrency(outliers))
        outliers_before, total_before = (math.ceil(count / size) for count in self.baseline)
        count = len(outliers) // size
        return chance_of(count, math.ceil(total / size), outliers_before, total_before)


def busy_time(samples: Sequence[Sample]) -> float:
    """Return the seconds in which at least one of the samples was in progress."""
    busy = _BusyTime()
    return sum(busy.add(each) for each in samples)


def _concurrency(samples: Sequence[Sample]) -> int:
    """Return the highest number of samples that were in progress at the same time."""
    changes = [(each.begun_s, 1) for each in samples] + [(each.ended_s, -1) for each in samples]
    return max(itertools.accumulate(change for _, change in sorted(changes)), default=0)
