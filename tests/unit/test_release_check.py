"""A release check resumes, also on another host, and reports only what has run."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from release import __main__ as command_line
from release import upstream_results
from release.__main__ import main
from release.runner import FAILED, NOT_RUN, PASSED, RECORD, Runner, Stage, Step
from release.stages import ROOT, Inputs, stages

COUNTED = Step("printf x >> runs")
NO_INPUTS = Inputs(1, None, None, None, (), None)


def runner(directory: Path, commit: str = "a", *earlier_commits: str) -> Runner:
    return Runner(directory, directory / "results", commit, print, earlier_commits)


def interrupt(line: str) -> None:
    raise KeyboardInterrupt


def resume(check: Runner, stage: Stage, *, keep: bool = False) -> str:
    for step in check.pending(stage, keep=keep):
        check.run(stage, step)
    return check.result(stage).status


def test_only_steps_that_passed_at_the_same_commit_are_skipped(tmp_path: Path) -> None:
    stage = Stage("some", [Step("test -e fixed"), COUNTED])
    assert resume(runner(tmp_path), stage) == FAILED
    (tmp_path / "fixed").touch()
    assert resume(runner(tmp_path), stage) == PASSED
    assert (tmp_path / "runs").read_text() == "x"
    later = runner(tmp_path, "b", "a")
    assert not later.has_passed_now(stage)
    resume(later, stage)
    assert later.has_passed_now(stage)
    assert (tmp_path / "runs").read_text() == "xx"


def test_after_a_fix_the_steps_that_passed_earlier_can_be_kept(tmp_path: Path) -> None:
    stage = Stage("some", [Step("test -e fixed"), COUNTED])
    resume(runner(tmp_path), stage)
    (tmp_path / "fixed").touch()
    later = runner(tmp_path, "b", "a")
    assert later.result(stage).status == FAILED
    assert resume(later, stage, keep=True) == PASSED
    assert later.result(stage).commits == ["b", "a"]
    assert (tmp_path / "runs").read_text() == "x"


def test_a_pass_of_another_branch_or_release_does_not_count(tmp_path: Path) -> None:
    stage = Stage("some", [COUNTED])
    resume(runner(tmp_path), stage)
    unrelated = runner(tmp_path, "b")
    assert unrelated.result(stage).status == NOT_RUN
    assert unrelated.pending(stage, keep=True) == [COUNTED]


def test_a_new_step_keeps_a_stage_from_passing(tmp_path: Path) -> None:
    resume(runner(tmp_path), Stage("some", [COUNTED]))
    result = runner(tmp_path).result(Stage("some", [COUNTED, Step("true")]))
    assert (result.status, result.detail) == (NOT_RUN, "1 of 2 steps passed")


def test_another_host_continues_from_the_record_and_its_failure_replaces_a_pass(
    tmp_path: Path,
) -> None:
    probe = Step("test ! -e broken")
    stage = Stage("some", [COUNTED, probe])
    first = runner(tmp_path)
    first.run(stage, probe)
    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text(first.format_record([stage]))

    second = replace(runner(tmp_path, "b", "a"), directory=tmp_path / "other host")
    assert second.pending(stage, keep=True) == [COUNTED]
    assert resume(second, stage, keep=True) == PASSED
    (tmp_path / "broken").touch()
    second.run(stage, probe)
    assert second.result(stage).status == FAILED
    assert str(tmp_path) not in second.format_record([stage])


def test_a_new_host_repeats_a_recorded_failure(tmp_path: Path) -> None:
    stage = Stage("some", [Step("test -e fixed")])
    first = runner(tmp_path)
    assert resume(first, stage) == FAILED
    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text(first.format_record([stage]))
    (tmp_path / "fixed").touch()
    assert resume(replace(first, directory=tmp_path / "other host"), stage) == PASSED


def test_a_later_failure_on_another_host_replaces_a_local_pass(tmp_path: Path) -> None:
    probe = Step("test ! -e broken")
    stage = Stage("some", [probe])
    first = runner(tmp_path)
    first.run(stage, probe)
    (tmp_path / "broken").touch()
    second = replace(first, directory=tmp_path / "other host")
    second.run(stage, probe)
    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text(second.format_record([stage]))
    assert first.result(stage).status == FAILED
    assert not first.has_run_here(stage)
    assert first.format_record([stage]) == second.format_record([stage])


def test_a_later_pass_at_an_older_commit_does_not_hide_a_failure(tmp_path: Path) -> None:
    probe = Step("test -e old")
    stage = Stage("some", [probe])
    new = replace(runner(tmp_path, "b", "a"), directory=tmp_path / "other host")
    new.run(stage, probe)
    (tmp_path / "old").touch()
    runner(tmp_path, "a").run(stage, probe)
    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text(new.format_record([stage]))
    assert runner(tmp_path, "b", "a").result(stage).status == FAILED


def test_an_interrupted_repetition_keeps_a_failure(tmp_path: Path) -> None:
    stage = Stage("some", [Step("false")])
    resume(runner(tmp_path), stage)
    with pytest.raises(KeyboardInterrupt):
        resume(replace(runner(tmp_path), report=interrupt), stage)
    assert runner(tmp_path).result(stage).status == FAILED


def test_a_failure_outlasts_its_commit_and_a_change_of_the_options(tmp_path: Path) -> None:
    resume(runner(tmp_path, "amended"), Stage("some", [Step("false 1000 seeds")]))
    stage = Stage("some", [Step("true 500 seeds")])
    assert resume(runner(tmp_path), stage) == FAILED
    assert "1000 seeds" in runner(tmp_path).format_record([stage])


@pytest.mark.parametrize("text", ["<<<<<<< HEAD", "null", '{"some": {"true": {}}}', '{"some": 1}'])
def test_a_damaged_record_is_named(tmp_path: Path, text: str) -> None:
    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text(text)
    with pytest.raises(ValueError, match=r"steps\.json is damaged.*restore"):
        runner(tmp_path).result(Stage("some", [COUNTED]))


def test_an_interrupted_repetition_is_not_run_and_resumes(tmp_path: Path) -> None:
    last = Step("true")
    stage = Stage("some", [COUNTED, last])
    resume(runner(tmp_path), stage)
    with pytest.raises(KeyboardInterrupt):
        replace(runner(tmp_path), report=interrupt).run(stage, last)
    assert runner(tmp_path).result(stage).status == NOT_RUN
    assert resume(runner(tmp_path), stage) == PASSED
    assert (tmp_path / "runs").read_text() == "x"


@pytest.mark.parametrize("name", ["INT", "TERM", "QUIT"])
def test_a_stopped_check_waits_until_its_step_has_cleaned_up(
    tmp_path: Path, request: pytest.FixtureRequest, name: str
) -> None:
    # The step's child signals only the check, as `kill PID` would, and again during its cleanup.
    kill = f"kill -{name} {os.getpid()}"
    cleanup = f"trap - INT; {kill}; sleep 0.5 && touch cleaned; exit"
    child = f"trap '{cleanup}' INT; {kill}; for _ in {{1..60}}; do sleep 1; done"
    stage = Stage("some", [Step(f"bash -c {shlex.quote(child)}; true")])
    # If the check does not wait, the second signal must fail this test instead of killing pytest.
    number = signal.Signals[f"SIG{name}"]
    request.addfinalizer(partial(signal.signal, number, signal.signal(number, lambda *_: None)))
    with pytest.raises(KeyboardInterrupt):
        resume(runner(tmp_path), stage)
    assert (tmp_path / "cleaned").exists()
    assert runner(tmp_path).result(stage).status == NOT_RUN


@pytest.mark.parametrize(
    ("summary", "status"),
    [("12 passed in 1s", PASSED), ("12 passed, 1 skipped in 1s", FAILED), ("3 skipped", FAILED)],
)
def test_a_skipped_host_profile_fails_its_stage(tmp_path: Path, summary: str, status: str) -> None:
    known = {stage.name: stage for stage in stages(NO_INPUTS)}
    step = Step(f"echo {summary}", known["profiles"].steps[0].evidence)
    assert resume(runner(tmp_path), Stage("some", [step])) == status


def test_the_stages_name_files_that_exist() -> None:
    commands = " ".join(step.command for stage in stages(NO_INPUTS) for step in stage.steps)
    paths = re.findall(r"(?:scripts|tests)/[-\w./]+", commands)
    assert paths
    assert [path for path in paths if not (ROOT / path).exists()] == []


def test_every_test_file_is_in_a_step_that_runs_its_longer_tests() -> None:
    commands = [step.command for stage in stages(NO_INPUTS) for step in stage.steps]
    words = {word for command in commands for word in shlex.split(command)}
    files = {str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py")}
    assert files
    assert files - words == set()


def test_the_names_of_steps_do_not_depend_on_the_paths_of_a_host() -> None:
    def names(inputs: Inputs) -> list[str]:
        return [step.name for stage in stages(inputs) for step in stage.steps]

    inputs = Inputs(1, "/a", "/b", "/c", ("/d", "/e"), "/f", "/g", "/h", "/i", "/j")
    assert names(inputs) == names(NO_INPUTS)


@pytest.mark.needs("git-history")
def test_a_stage_without_its_input_is_not_run_and_a_typo_is_rejected(tmp_path: Path) -> None:
    done = CliRunner().invoke(main, [f"--results={tmp_path}", "differential"])
    assert done.exit_code == 1
    assert list(tmp_path.iterdir()) == []
    assert "choose from tests, seeds" in CliRunner().invoke(main, ["seed"]).output
    assert "the default suite" in CliRunner().invoke(main, ["tests", "--step=defualt"]).output


Check = Callable[..., Result]


def commit(directory: Path) -> None:
    git = ["git", "-C", str(directory), "-c", "user.name=test", "-c", "user.email=test@test"]
    subprocess.run([*git, "add", "--all"], check=True)
    subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message=test"], check=True)


@pytest.fixture
def check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Check:
    """Run the command in the repository `project`, with stages that append to `runs`."""
    project = tmp_path / "project"
    (project / "tests/release").mkdir(parents=True)
    subprocess.run(["git", "init", "--quiet", project], check=True)
    commit(project)
    release = subprocess.check_output(["git", "-C", project, "rev-parse", "HEAD"], text=True)
    commit(project)

    def small_stages(inputs: Inputs) -> list[Stage]:
        return [
            Stage("some", [Step(f"printf {letter} >> ../runs") for letter in "xy"]),
            Stage("peer", [Step("true")], "" if inputs.peer else "needs --peer"),
            Stage("untidy", [Step("touch left")]),
            *(Stage(name, [Step("true")]) for name in upstream_results.STAGES),
        ]

    monkeypatch.setattr(command_line, "ROOT", project)
    monkeypatch.setattr(command_line, "RELEASES", {command_line.PREVIOUS: release.strip()})
    monkeypatch.setattr(command_line, "stages", small_stages)
    return lambda *words: CliRunner().invoke(main, [f"--results={tmp_path}/results", *words])


@pytest.mark.needs("git-history")
def test_the_options_choose_the_steps_that_run(check: Check, tmp_path: Path) -> None:
    assert check("some", "--step=printf y").exit_code == 0
    assert check("some", "--status").exit_code == 1
    assert check("--record").exit_code == 0
    commit(tmp_path / "project")
    shutil.rmtree(tmp_path / "results")
    assert check("some", "--keep").exit_code == 0
    assert (tmp_path / "runs").read_text() == "yx"
    assert check("some").exit_code == 0
    assert (tmp_path / "runs").read_text() == "yxy"
    assert check("some", "--again").exit_code == 0
    assert (tmp_path / "runs").read_text() == "yxyxy"
    assert "must pass first: peer (not run)" in check("--publish").output


@pytest.mark.needs("git-history")
def test_a_repetition_without_its_input_fails(check: Check) -> None:
    assert check("peer", f"--peer={__file__}").exit_code == 0
    repeated = check("peer", "--again")
    assert repeated.exit_code == 1
    assert "peer was not run: it needs --peer" in repeated.output


@pytest.mark.needs("git-history")
def test_a_step_fails_if_the_files_change_while_it_runs(check: Check) -> None:
    done = check("untidy")
    assert done.exit_code == 1
    assert re.search("untidy +failed .* the files differ", done.output)
