"""The latency limits and the statistical tests that derive from a baseline."""

from __future__ import annotations

import pytest
from paced_requests import paced

from cluster.lab.chaos.baseline import LatencyLimits, Sample, chance_of, share_bounds


def test_a_stall_on_the_clock_of_the_baseline_does_not_hide_later_ones() -> None:
    baseline = [
        Sample(1e6 + begun_s, 1e6 + ended_s) for begun_s, ended_s in paced([0.85] + [0.02] * 42)
    ]
    limits = LatencyLimits([*baseline, Sample(0, 60, is_timed=False)], 0)
    assert limits.maximum_s == pytest.approx(0.85)
    # Two outliers are not too many, but these fill too much time.
    assert [limits.observe(Sample(*times)) for times in paced([1.5, 1.5])] == [False, True]


def count_slow(before: list[float], after: list[float], allowed_s: float = 0) -> int:
    """Return how many responses are slow. The baseline's parts have clocks of their own."""
    baseline = [Sample(*times) for times in paced(before)]
    baseline.append(Sample(1e6, 1e6 + 0.02))
    limits = LatencyLimits(baseline, allowed_s)
    return sum(limits.observe(Sample(*times)) for times in paced(after))


@pytest.mark.parametrize(
    ("before", "after", "allowed_s"),
    [
        pytest.param(
            [0.6, *[0.02] * 9] * 50, [0.6, *[0.02] * 5] * 50, 0, id="nearly twice as many"
        ),
        pytest.param([0.5, *[0.02] * 49], [0.6, *[0.02] * 19] * 50, 0, id="a short baseline"),
        pytest.param([2, *[0.02] * 49], [1] * 50, 1, id="within the check's limit"),
    ],
)
def test_some_more_outliers_than_in_the_baseline_are_not_slow(
    before: list[float], after: list[float], allowed_s: float
) -> None:
    assert count_slow(before, after, allowed_s) == 0
    assert count_slow(before, [1.1] * 50, allowed_s) > 40


def test_the_exact_test_agrees_with_counting() -> None:
    # Of the 252 ways to place 5 failures among 10 samples, 26 have at least 4 in the later half.
    assert chance_of(4, 5, 1, 5) == pytest.approx(26 / 252)


@pytest.mark.parametrize(
    ("count", "total", "bounds"),
    [
        (0, 0, (0, 1)),
        (0, 1, (0, 25 / 29)),
        (50, 100, (0.37873, 0.62127)),
        (1, 2, (0.06481, 0.93519)),
    ],
)
def test_wilsons_interval(count: int, total: int, bounds: tuple[float, float]) -> None:
    assert share_bounds(count, total) == pytest.approx(bounds, abs=1e-5)
