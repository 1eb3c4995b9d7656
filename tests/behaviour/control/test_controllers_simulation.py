"""Seeds of the simulation of controllers: no violation, and the same trace in every process."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from patience import seconds

from campaigns.simulations.controller_bugs import SCENARIO_OF, planted
from campaigns.simulations.scenarios import Scenario
from cluster.lab.simulation import run
from cluster.lab.simulation.run import run_seed
from cluster.lab.simulation.users import Users
from cluster.lab.simulation.whole_cluster import WholeCluster

RAYKUBE = [sys.executable, "-c", "from cluster.cli.main import main; main()"]
SIMULATE = Path(__file__).parents[3] / "scripts/simulate"


@pytest.mark.more
@pytest.mark.parametrize("seed", [1, 11, 31, 50])
def test_workload_invariants_hold_under_seeded_faults(seed):
    report = run_seed(seed)
    assert report.violations == [], f"replay: {report.replay}"
    assert report.revisions > 400


@pytest.mark.more
@pytest.mark.parametrize("seed", [1, 2, 4, 20])
def test_invariants_hold_when_store_members_also_fail(seed):
    report = run_seed(seed, WholeCluster)
    assert report.violations == [], f"replay: {report.replay}"
    assert report.revisions > 400


@pytest.mark.more
@pytest.mark.parametrize("seed", [1, 2, 5])
def test_invariants_hold_under_suspends_and_clock_steps(seed):
    report = run_seed(seed, schedule=Scenario("clocks"))
    assert report.violations == [], f"replay: {report.replay}"


def test_a_seed_passes_and_replays_identically_in_every_process():
    """Invariant: Rollout limits, pod identities, Job counts and disruption budgets hold at every
    revision, under any failure.

    Implemented in `cluster/controllers/` as a whole, `expectations`, `informers.ask`.

    Invariant: A seed produces the same run of the control plane.

    Implemented in `cluster.lab.simulation`, the seams.
    """
    lines = [
        subprocess.run(
            [SIMULATE, "controllers", "2"],
            capture_output=True,
            text=True,
            check=True,
            timeout=seconds(120),
        ).stdout.splitlines()[0]
        for _ in range(2)
    ]
    assert lines[0] == lines[1]
    report = json.loads(lines[0])
    assert report["violations"] == []
    assert report["revisions"] > 400
    assert len(report["trace"]) == 32


def test_experiment_faults_are_injected_in_simulation():
    command = [*RAYKUBE, "chaos", "simulate"]
    done = subprocess.run(
        [*command, "store-follower-without-leader", "--seeds", "1"],
        capture_output=True, text=True, timeout=seconds(120),
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    assert re.fullmatch(r"seed 1: Passed: [\d,]+ revisions were checked, .*\n", done.stdout)
    refused = subprocess.run([*command, "cpu-busy"], capture_output=True, text=True)
    assert "spec.faults[0]: CPU is not simulated" in refused.stderr
    assert refused.returncode == 2


@pytest.mark.more
def test_a_failure_is_reproduced_with_a_minimal_set_of_faults():
    command = [SIMULATE, "controllers", "--seeds", "6", "--shrink"]
    bug = ("--bug", "nodes are given up on a stale cache")
    done = subprocess.run([*command, *bug], capture_output=True, text=True, timeout=seconds(280))
    whole, shrunk = [json.loads(line) for line in done.stdout.splitlines() if '"replay"' in line]
    assert shrunk["violations"]
    assert shrunk["faults"] < whole["faults"] / 2


@pytest.mark.more
@pytest.mark.parametrize("name", ["expectations off", "surge off by one"])
def test_a_bug_planted_in_controllers_is_found(name):
    with planted(name):
        assert any(run_seed(seed).violations for seed in range(1, 9))


@pytest.mark.parametrize("is_planted", [True, pytest.param(False, marks=pytest.mark.more)])
@pytest.mark.parametrize(
    ("bug", "violation"),
    [
        ("lost pods never fail", "has not finished"),
        ("missing pods count as updated", "is below the partition"),
        ("a new leader has no recommendations", "within the stabilization window"),
    ],
)
def test_jobs_partitions_and_windows_are_checked(bug, violation, is_planted, monkeypatch):
    monkeypatch.setattr(Users, "run", mock.AsyncMock())
    monkeypatch.setattr(run, "SETTLE_S", 30.0)
    schedule = Scenario(SCENARIO_OF[bug])
    if is_planted:
        with planted(bug):
            assert violation in str(run_seed(1, schedule=schedule).violations)
    else:
        assert run_seed(1, schedule=schedule).violations == []
