"""Short runs of `scripts/chaos store`, and checks that they detect planted bugs."""

from __future__ import annotations

import asyncio
import pathlib
import sys
from functools import partial
from typing import Any

import pytest
from random_cases import first_seed

from campaigns.store import campaigns
from campaigns.store.processes import StoreProcesses

pytestmark = [pytest.mark.timeout(120), pytest.mark.needs("control-plane")]


@pytest.fixture
def seed() -> str:
    chosen = str(first_seed())
    print(f"seed {chosen}")
    return chosen


def _play(campaign: Any, folder: pathlib.Path, seed: str, times: int) -> list[str]:
    figure = asyncio.run(campaign(folder, seed, times))
    print({name: value for name, value in figure.items() if name != "violations"})
    violations: list[str] = figure["violations"]
    return violations


def test_power_cuts_lose_no_acknowledged_write(tmp_path: pathlib.Path, seed: str) -> None:
    """Invariant: Power cuts of all members lose no acknowledged write.

    See also `test_killing_all_members_at_once_loses_no_acknowledged_write`.
    """
    assert _play(campaigns.power_cuts, tmp_path, seed, 3) == []


def test_a_paused_leader_serves_no_stale_read(tmp_path: pathlib.Path, seed: str) -> None:
    """Invariant: A paused or partitioned leader never serves a stale linearizable read.

    Implemented in `readindex.ReadIndex`.
    """
    assert _play(campaigns.leader_pauses, tmp_path, seed, 1) == []


def test_a_partitioned_leader_serves_no_stale_read(tmp_path: pathlib.Path, seed: str) -> None:
    assert _play(campaigns.leader_cuts, tmp_path, seed, 2) == []


def test_every_lease_expires_and_none_early(tmp_path: pathlib.Path, seed: str) -> None:
    """Invariant: Leases expire across a change of leader, and never early.

    Implemented in `lease.Lessor`.
    """
    # A busy host can stall for seconds, so the store's simulation checks how late leases expire.
    assert _play(partial(campaigns.leases, timed=False), tmp_path, seed, 20) == []


@pytest.mark.parametrize(
    ("bug", "campaign", "times"),
    [
        pytest.param("no sync", campaigns.power_cuts, 1, id="no sync"),
        pytest.param(
            "no read index", campaigns.leader_cuts, 1, id="no read index", marks=pytest.mark.more
        ),
    ],
)
def test_a_planted_bug_is_found(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, bug: str, campaign: Any, times: int
) -> None:
    """Invariant: The campaigns find planted bugs.

    Implemented in `campaigns.store`.
    """
    program = [sys.executable, str(pathlib.Path(__file__).with_name("planted_member.py")), bug]
    command = StoreProcesses._command
    monkeypatch.setattr(
        StoreProcesses, "_command", lambda self, name: [*program, *command(self, name)[3:]]
    )
    found = _play(campaign, tmp_path, "1", times)
    print(found[:3])
    assert found
