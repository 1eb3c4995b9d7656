"""Ticks, at which periodic loops wake up together, and deadlines in wall time."""

from __future__ import annotations

import asyncio
from contextlib import closing

import pytest

from actors.seams.clock import JUMP_CHECK_S, sleep_until, until_tick_s
from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.simulation.machine import Machine
from actors.simulation.network import Fabric
from actors.simulation.trace import Trace


@pytest.mark.parametrize("period_s", [0.005, 0.05, 1.0, 2.0])
@pytest.mark.parametrize("periods", [6.999, 7.0, 7.001, 7.5, 7.85])
def test_early_and_late_loops_meet_at_the_next_tick(period_s: float, periods: float) -> None:
    now_s = periods * period_s
    assert now_s + until_tick_s(now_s, period_s) == pytest.approx(8 * period_s)


@pytest.fixture
def host():
    with closing(VirtualLoop()) as loop:
        yield Machine("laptop", Fabric(loop, seeded_randomness("1"), Trace()), "1")


@pytest.mark.parametrize(
    ("step_s", "is_due", "slept_s"),
    [(0, True, 3600), (1, True, 3599), (7200, True, 100), (600, False, 100), (-600, False, 100)],
)
def test_a_sleep_until_a_date_notices_a_clock_step(host, step_s, is_due, slept_s):
    clock = host.boot().clock
    loop = host.fabric.loop
    loop.call_later(95, host.clock.jump, step_s)
    assert loop.run_until_complete(sleep_until(clock, clock.wall() + 3600)) == is_due
    assert loop.time() == pytest.approx(slept_s)


def test_a_suspend_postpones_a_duration_but_not_a_date(host):
    clock = host.boot().clock
    loop = host.fabric.loop

    async def play():
        begun_s = clock.now()
        duration = asyncio.create_task(clock.sleep(3600))
        date = asyncio.create_task(sleep_until(clock, clock.wall() + 3600))
        await host.suspend(9000)
        assert await date
        assert loop.time() <= 9000 + JUMP_CHECK_S
        await duration
        assert (loop.time(), clock.now() - begun_s) == pytest.approx((12600, 3600))

    loop.run_until_complete(play())
