"""Ticks, at which periodic loops wake up together."""

from __future__ import annotations

import pytest

from actors.seams.clock import until_tick_s


@pytest.mark.parametrize("period_s", [0.005, 0.05, 1.0, 2.0])
@pytest.mark.parametrize("periods", [6.999, 7.0, 7.001, 7.5, 7.85])
def test_early_and_late_loops_meet_at_the_next_tick(period_s: float, periods: float) -> None:
    now_s = periods * period_s
    assert now_s + until_tick_s(now_s, period_s) == pytest.approx(8 * period_s)
