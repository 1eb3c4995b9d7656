"""A release check resumes, and reports only what it has run at a commit."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from release.__main__ import main
from release.runner import FAILED, NOT_RUN, PASSED, Runner, Stage, Step
from release.stages import ROOT, Inputs, stages

COUNTED = Step("printf x >> runs")


def runner(directory: Path, commit: str = "a") -> Runner:
    return Runner(directory, directory / "results", commit, print)


def test_only_steps_that_passed_at_the_same_commit_are_skipped(tmp_path: Path) -> None:
    stage = Stage("some", [Step("test -e fixed"), COUNTED])
    assert runner(tmp_path).run(stage).status == FAILED
    (tmp_path / "fixed").touch()
    assert runner(tmp_path).run(stage).status == PASSED
    assert (tmp_path / "runs").read_text() == "x"
    assert runner(tmp_path, "b").result(stage).commit == "a"
    assert runner(tmp_path, "b").run(stage).commit == "b"
    runner(tmp_path, "b").run(stage, again=True)
    assert (tmp_path / "runs").read_text() == "xxx"


def test_an_interrupted_stage_is_not_run_and_resumes(tmp_path: Path) -> None:
    def interrupt(line: str) -> None:
        if line.startswith("some: true"):
            raise KeyboardInterrupt

    stage = Stage("some", [COUNTED, Step("true")])
    with pytest.raises(KeyboardInterrupt):
        Runner(tmp_path, tmp_path / "results", "a", interrupt).run(stage)
    assert runner(tmp_path).result(stage).status == NOT_RUN
    assert runner(tmp_path).run(stage).status == PASSED
    assert (tmp_path / "runs").read_text() == "x"


@pytest.mark.parametrize(
    ("summary", "status"),
    [("12 passed in 1s", PASSED), ("12 passed, 1 skipped in 1s", FAILED), ("3 skipped", FAILED)],
)
def test_a_skipped_host_profile_fails_its_stage(tmp_path: Path, summary: str, status: str) -> None:
    known = {stage.name: stage for stage in stages(Inputs(1, None, None, None, (), None), "1")}
    step = Step(f"echo {summary}", known["profiles"].steps[0].evidence)
    assert runner(tmp_path).run(Stage("some", [step])).status == status


def test_the_stages_name_files_that_exist() -> None:
    inputs = Inputs(1, None, None, None, (), None)
    commands = " ".join(step.command for stage in stages(inputs, "1") for step in stage.steps)
    paths = re.findall(r"(?:scripts|tests)/[-\w./]+", commands)
    assert paths
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.needs("git-history")
def test_a_stage_without_its_input_is_not_run_and_a_typo_is_rejected(tmp_path: Path) -> None:
    done = CliRunner().invoke(main, ["--status", f"--results={tmp_path}", "conformance"])
    assert done.exit_code == 1
    assert re.search("conformance +not run +needs --e2e", done.output)
    assert "choose from tests, seeds" in CliRunner().invoke(main, ["seed"]).output
