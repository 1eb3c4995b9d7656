"""Runs the steps of a stage, and keeps each step's result so that a check can resume.

A whole check takes many hours. It is therefore spread over several commits and hosts, and the
results of other hosts come from a record in the repository.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import IO

from actors import state_files
from actors.version import VERSION

PASSED, FAILED, NOT_RUN = "passed", "failed", "not run"
RECORD = "tests/release/record/steps.json"
_TAIL_BYTES = 1 << 16
_SIGNAL_CHECK_S = 0.2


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
    version: str
    began_s: float
    """The Unix time of the step's start, which orders the runs at one commit."""
    seconds: int = 0
    host: str = ""


StepResults = dict[str, StepResult]
"""Results by the name of their step."""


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
    earlier_commits: Sequence[str] = ()
    """The ancestors since the previous release, newest first. Passes elsewhere do not count."""
    host: str = ""

    def result(self, stage: Stage) -> Result:
        """Combine the latest results of a stage's steps, which may be from earlier commits."""
        results = self.step_results(stage)
        # A failure counts until its step runs again, even if its commit has been rewritten.
        if failures := {name: each for name, each in results.items() if each.status == FAILED}:
            details = [f"{name}: {each.detail}" for name, each in failures.items()]
            return Result(FAILED, _commits(failures), "; ".join(details))
        passes = self._passes(stage)
        if not passes:
            return Result(NOT_RUN, [], stage.missing)
        if len(passes) < len(stage.steps):
            detail = f"{len(passes)} of {len(stage.steps)} steps passed"
            return Result(NOT_RUN, _commits(passes), detail)
        seconds = sum(each.seconds for each in passes.values())
        return Result(PASSED, _commits(passes), f"{seconds} s")

    def has_passed_now(self, stage: Stage) -> bool:
        """Return whether all steps of a stage have passed at this commit."""
        result = self.result(stage)
        return result.status == PASSED and result.commits == [self.commit]

    def step_results(self, stage: Stage) -> StepResults:
        """Return each step's latest result for this version, from the record or the directory."""
        latest = _read(self.root / RECORD, stage.name)
        for name, local in _read(self._path(stage), stage.name).items():
            if local.status == NOT_RUN:
                continue
            if name not in latest or self._supersedes(local, latest[name]):
                latest[name] = local
        return latest

    def has_run_here(self, stage: Stage) -> bool:
        """Return whether the directory has the logs and reports of a stage's latest results."""
        return self.step_results(stage) == _read(self._path(stage), stage.name)

    def log(self, stage: Stage, step: Step) -> Path:
        digest = hashlib.sha256(step.name.encode()).hexdigest()[:8]
        return self.directory / f"{stage.name}-{digest}.log"

    def pending(self, stage: Stage, *, keep: bool = False) -> list[Step]:
        """Return the steps that have not passed at this commit or, with `keep`, at any commit."""
        passes = self._passes(stage)
        skipped = {name for name, each in passes.items() if keep or each.commit == self.commit}
        return [step for step in stage.steps if step.name not in skipped]

    def run(self, stage: Stage, step: Step) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        previous = self.step_results(stage).get(step.name)
        # This run must replace the previous result even if this host's clock is behind.
        start_s = max(time.time(), previous.began_s + 0.001 if previous else 0.0)
        result = StepResult(NOT_RUN, self.commit, "interrupted", VERSION, start_s, 0, self.host)
        if previous is None or previous.status != FAILED:
            # The step overwrites its log, so an earlier local pass would have lost its evidence.
            self._save(stage, step, result)
        log = self.log(stage, step)
        self.report(f"{stage.name}: {step.name}\n  output: {log}")
        began_s = time.monotonic()
        status, detail = self._run_step(step, log)
        seconds = round(time.monotonic() - began_s)
        self._save(stage, step, replace(result, status=status, detail=detail, seconds=seconds))
        self.report(f"  {status} after {seconds} s: {detail}")

    def fail(self, stage: Stage, steps: Iterable[Step], detail: str) -> None:
        """Record that steps have failed although their commands may have succeeded."""
        results = self.step_results(stage)
        for step in steps:
            self._save(stage, step, replace(results[step.name], status=FAILED, detail=detail))

    def format_record(self, stages: Iterable[Stage]) -> str:
        """Return the record's content, with this directory's results added."""
        return _format({stage.name: self.step_results(stage) for stage in stages})

    @property
    def _history(self) -> list[str]:
        return [self.commit, *self.earlier_commits]

    def _supersedes(self, new: StepResult, old: StepResult) -> bool:
        """Prefer the result of the later commit, and otherwise that of the later run."""
        history = self._history
        if new.commit != old.commit and new.commit in history and old.commit in history:
            return history.index(new.commit) < history.index(old.commit)
        return new.began_s >= old.began_s

    def _passes(self, stage: Stage) -> StepResults:
        results = self.step_results(stage)
        own = {step.name: results[step.name] for step in stage.steps if step.name in results}
        return {
            name: each
            for name, each in own.items()
            if each.status == PASSED and each.commit in self._history
        }

    def _run_step(self, step: Step, log: Path) -> tuple[str, str]:
        """Return the step's status and detail."""
        variables = {"CI": "true", "PYTHONPATH": "", "RELEASE_RESULTS": str(self.directory)}
        with log.open("w+b") as output:
            exit_code = _run_command(step.command, self.root, os.environ | variables, output)
            output.seek(max(0, log.stat().st_size - _TAIL_BYTES))
            tail = output.read().decode(errors="replace")
        status, detail = _judge(exit_code, step.evidence, tail)
        if status == FAILED:
            detail += f": see {log.name}"
        return status, detail

    def _path(self, stage: Stage) -> Path:
        return self.directory / f"{stage.name}.steps.json"

    def _save(self, stage: Stage, step: Step, result: StepResult) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        path = self._path(stage)
        # Other checks may run other steps of this stage.
        with (self.directory / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            results = _read(path, stage.name) | {step.name: result}
            state_files.write_durable(path, _format({stage.name: results}).encode())


def _run_command(command: str, directory: Path, environment: dict[str, str], log: IO[bytes]) -> int:
    """Run a step's command, and return its exit code.

    After a stop signal, interrupt the step, wait for its exit, and raise KeyboardInterrupt.
    """
    signals: list[int] = []

    def record(number: int, _frame: object) -> None:
        signals.append(number)

    # Install the handlers first, or the step would inherit a background job's ignored SIGINT.
    stop_signals = [signal.SIGINT, signal.SIGQUIT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # `nohup` ignores SIGHUP.
        stop_signals.append(signal.SIGHUP)
    handlers = {number: signal.signal(number, record) for number in stop_signals}
    try:
        process = subprocess.Popen(
            # Without a trap, bash can die of SIGINT just after a fork, and not wait for its child.
            ["bash", "-euo", "pipefail", "-c", f"trap 'exit 130' INT; {command}"],
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            process_group=0,
        )
        while process.returncode is None and not signals:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(_SIGNAL_CHECK_S)
        if signals:
            _interrupt(process)
            raise KeyboardInterrupt
        return process.returncode
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _interrupt(process: subprocess.Popen[bytes]) -> None:
    """Send one SIGINT to a step, and wait. SIGTERM or a second SIGINT would skip its cleanup."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGINT)
    with contextlib.suppress(OSError):  # After SIGHUP, the terminal is gone.
        advice = f"if it hangs, run `kill -KILL -- -{process.pid}`"
        print(f"waiting for the step to remove its clusters: {advice}", file=sys.stderr)
    process.wait()


def _judge(exit_code: int, evidence: str, output: str) -> tuple[str, str]:
    """Return the status and the detail of a step that has finished."""
    if exit_code:
        return FAILED, f"exit code {exit_code}"
    matches = [match[0] for match in re.finditer(evidence, output)]
    if not matches:
        return FAILED, f"no output matches {evidence}"
    return PASSED, matches[-1]


def _commits(results: StepResults) -> list[str]:
    return list(dict.fromkeys(each.commit for each in results.values()))


def _format(stages: dict[str, StepResults]) -> str:
    content = {
        stage: {name: asdict(each) for name, each in results.items()}
        for stage, results in stages.items()
    }
    return json.dumps(content, indent=1) + "\n"


def _read(path: Path, stage: str) -> StepResults:
    """Return a stage's results for this version. Raises ValueError if the file is damaged."""
    try:
        saved = json.loads(path.read_bytes()).get(stage, {})
        results = {name: StepResult(**fields) for name, fields in saved.items()}
    except FileNotFoundError:
        return {}
    except (AttributeError, TypeError, ValueError) as error:
        remedy = "restore the file from Git, or delete it and repeat its steps"
        raise ValueError(f"{path} is damaged ({error}): {remedy}") from None
    return {name: each for name, each in results.items() if each.version == VERSION}
