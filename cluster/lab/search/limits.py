"""Chooses the loads to try in a search for the highest load that passes. This module does no I/O.

The load is doubled until a trial fails, and the interval is then bisected. The upper bound must
fail twice, so that one disturbed trial cannot lower the result.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

PRECISION = 1.1
"""The search stops when the ratio of its bounds is at most this."""
HALVINGS = 4
Trials = Sequence[tuple[float, bool]]
"""Each load in the order of the trials, and whether it passed."""


def bounds(trials: Trials) -> tuple[float | None, float | None]:
    """Return the highest load that passed, and the next higher load that failed."""
    low = max((load for load, passed in trials if passed), default=None)
    return low, min((load for load, _ in trials if load > (low or 0)), default=None)


def next_load(trials: Trials, maximum: float, *, whole: bool = False) -> float | None:
    """Return the load of the next trial, or None at the end. `whole` selects integers."""

    def rounded(load: float) -> float:
        return max(1, round(load)) if whole else float(f"{load:.3g}")

    low, high = bounds(trials)
    if high is None:
        assert low is not None, "the caller chooses the first load"
        return min(rounded(2 * low), maximum) if low < maximum else None
    if low is None:
        if len(trials) == 1:  # The first trial is the most likely to suffer from a cold start.
            return high
        lower = rounded(high / 2)
        return lower if len(set(trials)) <= HALVINGS and lower < high else None
    if high / low > PRECISION and low < (middle := rounded(math.sqrt(low * high))) < high:
        return middle
    return high if trials.count((high, False)) < 2 else None
