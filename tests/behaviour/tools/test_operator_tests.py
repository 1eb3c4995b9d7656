"""`raykube test operator` on one correct kopf operator and three with bugs."""

from __future__ import annotations

import importlib.util
import json
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from patience import seconds

from cluster.cli.errors import CommandError
from cluster.cli.main import cli
from cluster.machinery import config_files
from cluster.operator_tests import definition_file, plans, verdict
from cluster.operator_tests.definition_file import OperatorTest
from cluster.operator_tests.good_runs import GoodRuns
from cluster.operator_tests.trial import Trial
from cluster.operator_tests.verdict import FOUND

FILE = Path(__file__).parents[3] / "examples" / "testing" / "websites-test.yaml"
WITH_BUGS = Path(__file__).parents[1] / "operators" / "websites_with_bugs.py"
pytestmark = pytest.mark.skipif(
    importlib.util.find_spec("kopf") is None, reason="kopf is not installed"
)


def text(bug: str = "") -> str:
    """Return the example test file, pointed at the buggy operator if `bug` is given."""
    if not bug:
        return FILE.read_text()
    return FILE.read_text().replace(
        "websites.py]", f"{WITH_BUGS}]\n    environment: {{BUG: {bug}}}"
    )


def read(bug: str = "") -> OperatorTest:
    return definition_file.read(config_files.parse(text(bug).encode(), "test"))


def trial(test: OperatorTest) -> Trial:
    return Trial(test, str(FILE.parent), 1.0, seconds(10))


def test_work_that_is_not_resumed_after_a_restart_is_found() -> None:
    test = read("half")
    test = replace(test, steps=test.steps[:2])
    good = trial(test).run()
    plan = plans.Stop("create", "configmaps", 1)
    assert plan in plans.plans(good.record, test.steps)
    result = verdict.judge(plan, GoodRuns([good], ()), trial(test).run(plan))
    assert result.verdict == FOUND
    assert "Service default/shop is missing" in result.told


@pytest.mark.more
@pytest.mark.parametrize(
    ("bug", "plan", "told"),
    [
        ("forgets", "old:before-1:5", "ConfigMap default/blog-page is missing"),
        ("leaves", "miss:7-7", "ConfigMap default/shop-page is there"),
    ],
)
def test_each_bug_is_found_by_its_pattern(tmp_path: Path, bug: str, plan: str, told: str) -> None:
    file = tmp_path / "test.yaml"
    file.write_text(text(bug).replace("[websites.yaml]", f"[{FILE.with_name('websites.yaml')}]"))
    words = ["test", "operator", str(file), "--plan", plan, "-o", "json"]
    done = CliRunner().invoke(cli, [*words, "--patience", f"{seconds(10):.0f}s"])
    assert isinstance(done.exception, CommandError)
    [result] = json.loads(done.stdout)["plans"]
    assert (result["verdict"], told in result["differences"]) == (FOUND, True)


@pytest.mark.more
def test_the_example_operator_passes_all_disturbances() -> None:
    done = CliRunner().invoke(cli, ["test", "operator", str(FILE), "--limit", "6"])
    assert done.exception is None, done.output


def test_an_operator_that_fails_to_start_is_reported_with_its_output(tmp_path: Path) -> None:
    (tmp_path / "websites.yaml").write_text(FILE.with_name("websites.yaml").read_text())
    (tmp_path / "test.yaml").write_text(FILE.read_text().replace("kopf", "./no-such-program"))
    done = CliRunner().invoke(cli, ["test", "operator", str(tmp_path / "test.yaml")])
    assert "cannot be started" in str(done.exception)
