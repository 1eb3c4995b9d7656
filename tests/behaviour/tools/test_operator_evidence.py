"""`raykube test operator` passes a plan only if its disturbance had an observed effect."""

from __future__ import annotations

import json
import pickle
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from cluster.cli.errors import CommandError
from cluster.cli.main import cli
from cluster.lab.operator_tests import definition_file, plans, verdict
from cluster.lab.operator_tests.good_runs import GoodRuns
from cluster.lab.operator_tests.request import Request

pytestmark = pytest.mark.needs("control-plane")

OPERATOR = Path(__file__).parents[1] / "operators" / "watcher.py"
STEPS = [
    {"apply": "{apiVersion: v1, kind: ConfigMap, metadata: {name: x, labels: {copy: all}}}"},
    {"wait": {"kind": "secret", "name": "x-b"}},
    {"apply": "{apiVersion: v1, kind: ServiceAccount, metadata: {name: unwatched}}"},
]
RUN = """
import pathlib, pickle, sys, tempfile
from cluster.handle.cluster import Cluster
from cluster.lab.operator_tests.running import trial

request, is_disabled = pickle.load(sys.stdin.buffer)
if is_disabled:
    Cluster.begin_api_fault = lambda _self, _settings: None
with tempfile.TemporaryDirectory() as home:
    pickle.dump(trial.run(request, pathlib.Path(home), is_isolated=False), sys.stdout.buffer)
"""
"""A run forks, so it needs a process without pytest's threads."""
SLOW = [
    pytest.param(plan, marks=pytest.mark.more)
    for plan in ("stop:create:secrets:1", "old:before-1:1")
]


def document(*command: str) -> dict[str, Any]:
    return {
        "apiVersion": "testing.raykube.dev/v1alpha1", "kind": "OperatorTest",
        "metadata": {"name": "x"}, "spec": {"operator": {"command": [*command]}, "steps": STEPS},
    }  # fmt: skip


def judged(name: str, *, is_disabled: bool = False) -> verdict.Result:
    """Compare a run with itself, so that only the evidence decides."""
    test = definition_file.read(document(sys.executable, str(OPERATOR)))
    plan = plans.parse(name, test.steps)
    task = pickle.dumps((Request(replace(test, namespace="default"), 0.4, 10, plan), is_disabled))
    outcome = pickle.loads(subprocess.check_output([sys.executable, "-c", RUN], input=task))
    assert not outcome.problems, outcome.said
    return verdict.judge(plan, GoodRuns([outcome], ()), outcome)


@pytest.mark.more
@pytest.mark.parametrize("plan", [*SLOW, "miss:1-1"])
def test_a_disturbance_with_an_effect_passes(plan: str) -> None:
    result = judged(plan)
    assert result.verdict == verdict.PASSED, result.told


@pytest.mark.parametrize("plan", [*SLOW, "miss:1-1"])
def test_a_silently_disabled_disturbance_is_undecided(plan: str) -> None:
    result = judged(plan, is_disabled=True)
    assert result.verdict == verdict.UNDECIDED
    assert "no observed effect" in result.told[0]


@pytest.mark.more
@pytest.mark.parametrize("plan", ["miss:3-3", "stop:create:secrets:9"])
def test_a_disturbance_that_never_triggers_is_undecided(plan: str) -> None:
    assert judged(plan).verdict == verdict.UNDECIDED


@pytest.mark.more
def test_an_operator_that_never_connects_is_undecided(tmp_path: Path) -> None:
    (file := tmp_path / "test.json").write_text(json.dumps(document("false")))
    done = CliRunner().invoke(cli, ["test", "operator", str(file), "-j1", "-o", "json"])
    assert isinstance(done.exception, CommandError)
    result = json.loads(done.stdout)
    assert (result["verdict"], done.exception.code) == (verdict.UNDECIDED, 1)
    assert "sent no request" in result["reasons"][0]
