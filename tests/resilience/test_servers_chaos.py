"""Short runs of `scripts/chaos api`, and checks that they detect planted bugs."""

from __future__ import annotations

import asyncio
import pathlib
import sys
from typing import Any

import pytest
from random_cases import first_seed

from campaigns.servers import campaigns
from campaigns.servers.processes import ServerProcesses

pytestmark = [pytest.mark.timeout(120), pytest.mark.needs("control-plane")]


@pytest.fixture
def seed() -> str:
    chosen = str(first_seed())
    print(f"seed {chosen}")
    return chosen


def _play(campaign: Any, folder: pathlib.Path, seed: str, times: int) -> list[str]:
    figure = asyncio.run(campaign(folder, seed, times, 1))
    print({name: value for name, value in figure.items() if name != "violations"})
    violations: list[str] = figure["violations"]
    return violations


@pytest.mark.parametrize("times", [1, pytest.param(3, marks=pytest.mark.more)])
def test_servers_restart_in_turn_and_no_client_notices(
    tmp_path: pathlib.Path, seed: str, times: int
) -> None:
    assert _play(campaigns.restarts, tmp_path, seed, times) == []


def test_two_of_three_servers_are_broken_and_no_request_fails(
    tmp_path: pathlib.Path, seed: str
) -> None:
    """Invariant: Every server's responses include all writes that any server has already
    acknowledged; a list is a consistent snapshot.

    Implemented in `feed.Feed.fresh`.
    """
    assert _play(campaigns.mixed, tmp_path, seed, 2) == []


@pytest.mark.parametrize(
    "bug", ["stale reads", pytest.param("lost events", marks=pytest.mark.more)]
)
def test_a_planted_bug_is_found(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, bug: str
) -> None:
    """Invariant: The campaigns find planted bugs.

    Implemented in `chaos.checker`.
    """
    program = [sys.executable, str(pathlib.Path(__file__).with_name("planted_server.py")), bug]
    command = ServerProcesses._command
    monkeypatch.setattr(
        ServerProcesses, "_command", lambda self, name: [*program, *command(self, name)[3:]]
    )
    found = _play(campaigns.pauses, tmp_path, "1", 1)
    print(found[:3])
    assert found
