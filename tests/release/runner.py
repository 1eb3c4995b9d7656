"""Runs the steps of a stage, and keeps each step's result so that a check can resume.

A whole check takes many hours. It is therefore spread over several commits and hosts, and the
results of other hosts come from a record in the repository.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

PASSED, FAILED, NOT_RUN = "passed", "failed", "not run"
RECORD = "docs/reference/release-check.json"
_TAIL_BYTES = 1 << 16


@dataclass(frozen=True)
class Step:
    command: str
    """A bash command, which runs in the checkout's root. It can keep files in $RELEASE_RESULTS."""
    evidence: str = ""
    """A pattern for the end of the output, since a command that tests nothing also exits with 0."""
    label: str = ""
    """Replaces a command that is long, or that has paths which differ between hosts."""

    @property
    def name(self) -> str:
        return self.label or self.command


@dataclass(frozen=True)
class Stage:
    name: str
    steps: Sequence[Step]
    missing: str = ""
    """Why the stage cannot run with these options on this host, or ""."""


@dataclass(frozen=True)
class StepResult:
    status: str
    commit: str
    detail: str
    """The output that matched the step's evidence, or why the step has not passed."""
    seconds: int = 0
    host: str = ""


@dataclass(frozen=True)
class Result:
    status: str
    commits: list[str]
    """The commits at which the stage's steps have run."""
    detail: str


@dataclass(frozen=True)
class Runner:
    root: Path
    directory: Path
    commit: str
    report: Callable[[str], None]
    earlier_commits: Collection[str] = ()
    """The ancestors of `commit` since the last release. Results of other commits do not count."""
    host: str = ""

    def result(self, stage: Stage) -> Result:
        """Combine the latest results of a stage's steps, which may be from earlier commits."""
        results = self.step_results(stage)
        commits = list(dict.fromkeys(each.commit for each in results.values()))
        failures = [
            f"{name}: {each.detail}" for name, each in results.items() if each.status == FAILED
        ]
        if failures:
            return Result(FAILED, commits, "; ".join(failures))
        passes = [each for each in results.values() if each.status == PASSED]
        if not passes:
            return Result(NOT_RUN, [], stage.missing)
        if len(passes) < len(stage.steps):
            return Result(NOT_RUN, commits, f"{len(passes)} of {len(stage.steps)} steps passed")
        return Result(PASSED, commits, f"{sum(each.seconds for each in passes)} s")

    def has_passed_now(self, stage: Stage) -> bool:
        """Return whether all steps of a stage have passed at this commit."""
        result = self.result(stage)
        return result.status == PASSED and result.commits == [self.commit]

    def step_results(self, stage: Stage) -> dict[str, StepResult]:
        """Return the results that count for this release, by the name of their step."""
        recorded = self._select(stage, _read(self.root / RECORD).get(stage.name, {}))
        return recorded | self.local_results(stage)

    def local_results(self, stage: Stage) -> dict[str, StepResult]:
        """Return the results whose logs and reports are in the directory."""
        return self._select(stage, _read(self._path(stage)))

    def log(self, stage: Stage, step: Step) -> Path:
        digest = hashlib.sha256(step.name.encode()).hexdigest()[:8]
        return self.directory / f"{stage.name}-{digest}.log"

    def pending(self, stage: Stage, *, keep: bool = False) -> list[Step]:
        """Return the steps that have not passed at this commit or, with `keep`, at any commit."""
        passed = {
            name
            for name, each in self.step_results(stage).items()
            if each.status == PASSED and (keep or each.commit == self.commit)
        }
        return [step for step in stage.steps if step.name not in passed]

    def run(self, stage: Stage, step: Step) -> None:
        # The step overwrites its log, so an earlier pass would have lost its evidence.
        self._save(stage, step, StepResult(NOT_RUN, self.commit, "interrupted"))
        log = self.log(stage, step)
        self.report(f"{stage.name}: {step.name}\n  output: {log}")
        result = self._run_step(step, log)
        self._save(stage, step, result)
        self.report(f"  {result.status} after {result.seconds} s: {result.detail}")

    def fail(self, stage: Stage, detail: str) -> None:
        """Record that a stage has failed although its steps have passed."""
        results = self.step_results(stage)
        for step in stage.steps:
            self._save(stage, step, replace(results[step.name], status=FAILED, detail=detail))

    def format_record(self, stages: Iterable[Stage]) -> str:
        """Return the record's content, with this directory's results added."""
        record = {
            stage.name: {name: asdict(each) for name, each in self.step_results(stage).items()}
            for stage in stages
        }
        return json.dumps(record, indent=1) + "\n"

    def _select(self, stage: Stage, saved: dict[str, Any]) -> dict[str, StepResult]:
        names = [step.name for step in stage.steps if step.name in saved]
        results = {name: StepResult(**saved[name]) for name in names}
        commits = {self.commit, *self.earlier_commits}
        return {name: each for name, each in results.items() if each.commit in commits}

    def _run_step(self, step: Step, log: Path) -> StepResult:
        variables = {"CI": "true", "PYTHONPATH": "", "RELEASE_RESULTS": str(self.directory)}
        began_s = time.monotonic()
        with log.open("w+b") as output:
            process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", step.command],
                cwd=self.root,
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
            try:
                process.wait()
            finally:
                process.wait()  # Ctrl-C has reached the step too, which must remove its clusters.
            output.seek(max(0, log.stat().st_size - _TAIL_BYTES))
            tail = output.read().decode(errors="replace")
        status, detail = _judge(process.returncode, step.evidence, tail)
        if status == FAILED:
            detail += f": see {log.name}"
        return StepResult(status, self.commit, detail, round(time.monotonic() - began_s), self.host)

    def _path(self, stage: Stage) -> Path:
        return self.directory / f"{stage.name}.steps.json"

    def _save(self, stage: Stage, step: Step, result: StepResult) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        path = self._path(stage)
        temporary = path.with_suffix(".new")
        temporary.write_text(json.dumps(_read(path) | {step.name: asdict(result)}, indent=1))
        temporary.replace(path)


def _judge(exit_code: int, evidence: str, output: str) -> tuple[str, str]:
    """Return the status and the detail of a step that has finished."""
    if exit_code:
        return FAILED, f"exit code {exit_code}"
    matches = [match[0] for match in re.finditer(evidence, output)]
    if not matches:
        return FAILED, f"no output matches {evidence}"
    return PASSED, matches[-1]


def _read(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_bytes()))
    except FileNotFoundError:
        return {}
