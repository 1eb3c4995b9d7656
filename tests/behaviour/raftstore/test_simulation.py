"""Seeds of the simulation: no violation, and the same trace in every process."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys

import pytest
from patience import seconds

from campaigns.simulations.store_bugs import planted
from raftstore.simulation.run import run_seed

USUAL = (1, 2, 4, 29)
"""Seeds that have every kind of fault between them."""
SEEDS = [pytest.param(s, marks=() if s in USUAL else pytest.mark.more) for s in range(1, 51)]


@pytest.mark.parametrize("seed", SEEDS)
def test_invariants_hold_under_seeded_faults(seed: int) -> None:
    """Invariant: All responses are consistent with one order of revisions and with real time.

    See also `test_a_non_linearizable_response_is_reported`,
    `test_the_search_agrees_with_trying_every_order`.

    Invariant: Watches are complete, ordered, atomic per revision and correctly filtered, and their
    progress notifications are accurate.

    Implemented in `watch.Watcher`. See also `test_a_watch_that_violates_a_guarantee_is_reported`.

    Invariant: Leases expire neither early nor late, and report their state accurately.

    Implemented in `lease.Lessor`. See also `test_a_lease_that_violates_a_guarantee_is_reported`.
    """
    report = run_seed(seed, members=5 if seed % 10 == 0 else 3)
    assert report.violations == [], f"replay: {report.replay}"
    assert report.answered > 100
    assert report.leases > 5


def test_invariants_hold_while_the_store_shrinks_to_one_voter_and_grows() -> None:
    report = run_seed(3)
    assert report.violations == [], f"replay: {report.replay}"
    assert 3 in report.voter_counts[report.voter_counts.index(1) :]


@pytest.mark.more
def test_a_client_whose_members_were_all_removed_continues_with_new_endpoints(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With this seed, one client misses the only member that is added before the rest leave."""
    monkeypatch.setattr("raftstore.simulation.run.TIMED_CHANGES", 0.0)
    assert run_seed(1129).violations == []


@pytest.mark.more
def test_a_seed_gives_the_same_trace_whatever_the_hash_seed_is() -> None:
    code = "from raftstore.simulation.run import run_seed; print(run_seed(9, 5).trace_hash)"
    hashes = [
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
            timeout=seconds(120),
        ).stdout
        for hash_seed in ("1", "2")
    ]
    assert hashes[0] == hashes[1]
    assert len(hashes[0].strip()) == 32


@pytest.mark.parametrize(
    ("name", "first"),
    [
        pytest.param("lost watch event", 1, marks=pytest.mark.more),
        ("sessions do not deduplicate", 6),
        ("lease expires early", 1),
        ("a restored snapshot lost old values", 2),
        ("a leader that removes itself never campaigns", 12),
        ("a new leader counts dead members as alive", 6),
        pytest.param("keep-alives without confirmation", 35, marks=pytest.mark.more),
        pytest.param("reads before an entry of the own term", 11, marks=pytest.mark.more),
        pytest.param("snapshots have the founders as members", 1, marks=pytest.mark.more),
    ],
)
def test_a_planted_bug_is_found(name: str, first: int) -> None:
    """`first` is a seed known to find the bug. The other seeds are a fallback."""
    with planted(name):
        assert any(run_seed(seed).violations for seed in (first, *range(1, 10)))


def test_a_failure_prints_the_command_that_replays_it() -> None:
    """Another process and another hash seed: the same faults, violations and trace hash.

    Invariant: A seed produces the same trace in every process, including any failure.

    Implemented in `actors.simulation`.
    """
    first = _simulate(["store", "--seeds", "1", "--bug", "lost watch event"], hash_seed="1")
    replay = re.search(r"replay: scripts/simulate (.*)", first)
    assert replay is not None
    assert _simulate(shlex.split(replay[1]), hash_seed="2") == first
    assert re.search(r"VIOLATION watch from \d+ to \d+: missing", first)


@pytest.mark.more
def test_without_our_overrides_the_library_loses_an_acknowledged_write() -> None:
    """This is the example of docs/internals/simulation.md. Update both if the schedule changes."""
    report = _simulate(["store", "--seeds", "2", "--without", "all"], hash_seed="1")
    assert "VIOLATION B lost the acknowledged write of b'key/3' at revision 208" in report
    assert "replay: scripts/simulate store --seeds 2 --members 3 --without all" in report


def _simulate(arguments: list[str], hash_seed: str) -> str:
    done = subprocess.run(
        [sys.executable, "-m", "campaigns.simulations.store", *arguments],
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        timeout=seconds(120),
    )
    assert done.returncode == 1, done.stderr
    return done.stdout
