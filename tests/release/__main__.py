"""The command line of `scripts/release-check`."""

from __future__ import annotations

import dataclasses
import json
import os
import platform
import subprocess
import sys
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

import click
from releases import PREVIOUS, RELEASES

from cluster.cli.options import OUTPUT
from cluster.cli.tables import lines
from release import publishing
from release.runner import RECORD, Runner, Stage, Step
from release.stages import ROOT, Inputs, stages

_FILE = click.Path(exists=True, dir_okay=False, resolve_path=True)
_DIRECTORY = click.Path(exists=True, file_okay=False, resolve_path=True)


@dataclasses.dataclass(frozen=True)
class Selection:
    """The options that choose which steps of a stage run."""

    step_text: str
    again: bool
    keep: bool
    is_status: bool


@click.command()
@click.argument("names", nargs=-1, metavar="[STAGE]...")
@click.option("--status", is_flag=True, help="Print each stage's latest result, and run nothing.")
@click.option("--record", is_flag=True, help="Write the results so far to a file for other hosts.")
@click.option("--publish", is_flag=True, help="Write this commit's measurements to the docs.")
@click.option("--note", default="", help="With --publish: the conditions of the conformance run.")
@click.option("--again", is_flag=True, help="Repeat steps that have passed at this commit.")
@click.option("--keep", is_flag=True, help="Skip steps that have passed at earlier commits too.")
@click.option("--step", "step_text", default="", help="Run only steps whose name has this text.")
@click.option("--results", type=click.Path(file_okay=False, resolve_path=True, path_type=Path),
              default=ROOT / ".release", help="The directory for results and logs.")  # fmt: skip
@click.option("--seeds", type=click.IntRange(1), default=500, help="Seeds for each store size.")
@click.option("--first-seed", type=click.IntRange(0), help="The default depends on the version.")
@click.option("--peer", type=_FILE, help="The kubeconfig of a disposable Kubernetes cluster.")
@click.option("--api-peer", type=_FILE, help="The kubeconfig of a peer without controllers.")
@click.option("--e2e", type=_FILE, help="The e2e.test executable of Kubernetes 1.36.")
@click.option("--node-tests", type=_FILE, help="An executable of the API-only e2e_node tests.")
@click.option("--registries", type=_FILE, help="Registry settings for pulling the e2e images.")
@click.option("--images", type=_DIRECTORY, help="Archives of the e2e images, instead of pulls.")
@click.option("--go-test", "go_tests", type=_FILE, multiple=True,
              help="A Go test executable that uses envtest. It runs in its directory.")  # fmt: skip
@click.option("--histories", type=_DIRECTORY, help="Has checkouts of porcupine, elle and elle-cli.")
@click.option("--charts", type=_DIRECTORY, help="Has the charts of docs/internals/chart-tests.md.")
@OUTPUT
def main(
    names: tuple[str, ...],
    *,
    status: bool,
    record: bool,
    publish: bool,
    note: str,
    again: bool,
    keep: bool,
    step_text: str,
    results: Path,
    output: str,
    **inputs: Any,
) -> None:
    """Run each STAGE, or all stages, and report them as passed, failed or not run.

    Steps that have passed at this commit are skipped, so the same command resumes an interrupted
    check. The exit code is 0 only if all selected steps have passed at this commit or, with
    --keep, at a commit since the previous release. --keep does not apply to the benchmarks.
    """
    known = {stage.name: stage for stage in stages(Inputs(**inputs))}
    if unknown := [name for name in names if name not in known]:
        raise click.UsageError(f"unknown stage {unknown[0]!r}: choose from {', '.join(known)}")
    if note and not publish:
        raise click.UsageError("--note needs --publish")
    if again and keep:
        raise click.UsageError("--again and --keep exclude each other")
    if (record or publish) and (names or status or again or keep or step_text):
        raise click.UsageError("--record and --publish cover all stages, and run none")
    selected = [known[name] for name in names or known]
    if not any(step_text in step.name for stage in selected for step in stage.steps):
        choices = "\n".join(step.name for stage in selected for step in stage.steps)
        raise click.UsageError(f"no step's name contains {step_text!r}. The names are:\n{choices}")
    runner = _create_runner(results)
    try:
        if publish:
            publishing.require_stages(runner, known.values())
            publishing.publish(runner, known, note)
        elif record:
            publishing.record(runner, known)
        else:
            selection = Selection(step_text, again=again, keep=keep, is_status=status)
            passes = [_check_stage(runner, stage, selection) for stage in selected]
            _print_results(runner, selected, output)
            sys.exit(0 if all(passes) else 1)
    except (OSError, ValueError) as error:
        raise click.ClickException(str(error)) from None


def _git(*words: str) -> str:
    return subprocess.check_output(["git", *words], cwd=ROOT, text=True).strip()


def _create_runner(results: Path) -> Runner:
    commit = _git("rev-parse", "HEAD")
    try:
        earlier_commits = _git("rev-list", "--topo-order", f"{RELEASES[PREVIOUS]}..HEAD").split()
    except subprocess.CalledProcessError:
        text = f"the clone lacks release {PREVIOUS}: run `git fetch --unshallow`"
        raise click.ClickException(text) from None
    kernel = ".".join(platform.release().split(".")[:2])
    host = f"{len(os.sched_getaffinity(0))} cores, {platform.machine()}, Linux {kernel}"
    return Runner(ROOT, results, commit, partial(click.echo, err=True), earlier_commits, host)


def _check_stage(runner: Runner, stage: Stage, selection: Selection) -> bool:
    """Run the selected steps that are due, and return whether all selected steps have passed."""
    is_benchmarks = stage.name == "benchmarks"
    # The published measurements must all come from the released commit.
    keep = selection.keep and not is_benchmarks

    def select(steps: Iterable[Step]) -> list[Step]:
        return [step for step in steps if selection.step_text in step.name]

    if not selection.is_status:
        due = select(stage.steps if selection.again else runner.pending(stage, keep=keep))
        if due and stage.missing:
            runner.report(f"{stage.name} was not run: it {stage.missing}")
            return False
        for step in due:
            _run_step(runner, stage, step)
        if is_benchmarks and runner.has_passed_now(stage) and runner.has_run_here(stage):
            _save_measurements(runner, stage)
    return not select(runner.pending(stage, keep=keep))


def _run_step(runner: Runner, stage: Stage, step: Step) -> None:
    problem = f"the files differ from {runner.commit[:8]}"
    if _has_changed(runner):
        raise click.ClickException(f"{problem}: commit them and retry")
    runner.run(stage, step)
    if _has_changed(runner):
        runner.fail(stage, [step], f"{problem} after this step")


def _has_changed(runner: Runner) -> bool:
    """Return whether any file except the record differs from the commit under test."""
    paths = ("--", ".", f":!{os.path.dirname(RECORD)}")
    uncommitted = _git("status", "--porcelain", *paths)
    return bool(uncommitted or _git("diff", "--name-only", runner.commit, "HEAD", *paths))


def _save_measurements(runner: Runner, stage: Stage) -> None:
    try:
        publishing.save(runner, stage)
    except (OSError, ValueError) as error:
        runner.fail(stage, stage.steps, f"{error}: repeat the stage")


def _print_results(runner: Runner, selected: list[Stage], output: str) -> None:
    results = {stage.name: runner.result(stage) for stage in selected}
    if output == "json":
        click.echo(json.dumps({name: dataclasses.asdict(each) for name, each in results.items()}))
        return
    table = [("STAGE", "RESULT", "COMMITS", "")]
    for name, result in results.items():
        commits = ",".join(commit[:8] for commit in result.commits)
        table.append((name, result.status, commits, result.detail))
    click.echo(lines(table))


if __name__ == "__main__":
    main(prog_name="scripts/release-check")
