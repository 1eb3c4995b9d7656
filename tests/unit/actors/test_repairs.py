"""Actors that can no longer start are repaired by a program, at a limited rate."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from patience import comes_true

from actors import repairs
from actors.component import ActorSpec
from actors.repairs import Repair, Repairs
from actors.seams import system_seams
from actors.seams.clock import SystemClock

MEMBER = ActorSpec("store-1", "store", ())
DAMAGED = "DataDamaged"
NOTE = "import sys; open(sys.argv[1], 'a').write(sys.argv[2])"


def notes(path: Path) -> str:
    return path.read_text() if path.exists() else ""


@pytest.mark.parametrize(("pause_s", "runs"), [(0.0, 2), (3600.0, 1)])
def test_damage_repairs_are_rate_limited(
    tmp_path: Path, monkeypatch: Any, pause_s: float, runs: int
) -> None:
    """Invariant: A damaged member refuses to start, and is replaced automatically or manually; an
    interrupted repair can be resumed.

    Implemented in `actors/repairs.py`, `cluster/lifecycle/store/store_replace.py`. See also
    `test_a_member_with_a_damaged_log_is_refused_and_replaced`,
    `test_a_lost_member_is_replaced_even_if_interrupted_after_any_step`.
    """
    monkeypatch.setattr(repairs, "PAUSE_S", pause_s)
    path = tmp_path / "notes"
    known = Repair(["store"], [DAMAGED], ["-c", NOTE, str(path), "{name} "])

    async def play() -> None:
        found = Repairs([known], system_seams().clock)
        for times in (1, min(2, runs)):
            found.report(MEMBER, DAMAGED)
            found.report(MEMBER, DAMAGED)  # A repair is already running.
            await comes_true(lambda n=times: notes(path) == "store-1 " * n and not found.running)
        await found.stop()

    asyncio.run(play())


def test_a_lost_host_is_replaced_after_a_delay_unless_it_returns(
    monkeypatch: Any,
) -> None:
    begun: list[tuple[str, ...]] = []

    async def run(_self: Any, command: tuple[str, ...], _environment: Any) -> None:
        begun.append(command)

    monkeypatch.setattr(Repairs, "_run", run)
    clock, away = Clock(), ActorSpec("scheduler-1", "scheduler", (), host="address=10.0.0.2")
    known = Repair(["scheduler"], ["HostLost"], ["replace", "{machine}"], after_s=300)

    async def play() -> None:
        found = Repairs([known], clock)
        for clock.now_s in (0, 50, 400, 450, 500, 550, 600, 650, 700):  # back from 50 to 400
            found.report(away, "HostLost")
            assert bool(found.running) == (clock.now_s == 700)
        await found.stop()

    asyncio.run(play())


class Clock(SystemClock):
    now_s = 0.0

    def now(self) -> float:
        return self.now_s


def test_other_exit_causes_and_kinds_are_ignored() -> None:
    known = Repair(["store"], [DAMAGED], [])
    assert not known.fits("store", f"a message that mentions {DAMAGED}")
    assert not known.fits("node", DAMAGED)
