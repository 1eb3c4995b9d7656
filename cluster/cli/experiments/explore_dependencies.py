"""Implements `raykube chaos explore APPLICATION`, which needs no experiment file."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import math
import random
import shlex
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from importlib import metadata
from pathlib import Path

import click

from cluster.cli.errors import USAGE, CommandError
from cluster.cli.experiments import experiment_files, explore_trials, volume_preparation
from cluster.cli.experiments.chaos_commands import load_running
from cluster.cli.experiments.explore_trials import Testbed, Trials
from cluster.cli.experiments.explored_application import ERRORS, Source, read_source
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.lab.chaos import execution
from cluster.lab.chaos.explore.dependencies import cases, outcomes, report, urls
from cluster.lab.chaos.explore.dependencies.cases import Case, Survey
from cluster.lab.chaos.explore.dependencies.observation import Observer
from cluster.lab.chaos.explore.dependencies.outcomes import Cell, Outcome, Summary
from cluster.lab.chaos.spec import experiment as experiments
from cluster.lab.results import junit, runs, summaries
from cluster.lab.results import report as run_report
from cluster.lab.results.claims import PASSED, decide
from cluster.lab.results.records import Origin, Result
from cluster.lab.search.trials import Budget, Stopped, try_all
from cluster.machinery.codec import yaml_codec

DIRECTORY = "explorations"
"""The directory in the cluster's directory that has the reports and experiment files."""
_NOT_TRIED = "not tried"


@dataclass(frozen=True)
class Options:
    name: str
    application: str
    namespace: str
    urls: Sequence[str]
    faults: Sequence[str]
    outage_max_s: float
    stable_s: float
    replay: str | None
    seed: int | None
    budget_s: float
    trials: int | None
    repeat: int
    jobs: int | None
    save: str | None
    report: str | None
    junit: str | None
    output: str
    is_forwarded: bool
    """Whether another host has sent the command, with only the files that the command names."""

    @property
    def command(self) -> list[str]:
        """The words that an exploration has in common with its replays."""
        words = ["raykube", "chaos", "explore", self.application]
        words += ["--name", self.name] if self.name != "default" else []
        return [*words, "--namespace", self.namespace] if self.namespace else words


def explore(options: Options) -> None:
    """Try each fault on each dependency. Raises CommandError unless all trials passed."""
    _check(options)
    progress = Progress()
    replayed = experiment_files.read(Path(options.replay)) if options.replay else None
    source = _read_application(options, replayed, progress)
    spec = load_running(options.name)
    with explore_trials.start(spec, source, options.jobs, progress) as place:
        if replayed:
            verdict = place.run(partial(_replay, options, replayed))
        else:
            verdict = _explore(options, source.name, spec.folder, place, progress)
    if verdict != PASSED:
        raise CommandError(f"{options.replay or options.application}: {verdict.lower()}")


def _read_application(
    options: Options, replayed: experiments.Experiment | None, progress: Progress
) -> Source:
    """Read the application, and place it in the namespace that a replayed experiment names."""
    named = cases.application_namespaces(replayed) if replayed else set()
    path = Path(options.application)
    source = read_source(
        path, options.namespace, progress, is_alone=options.is_forwarded, named=named
    )
    if named and named.isdisjoint(source.namespaces):
        expected = ", ".join(sorted(named))
        actual = ", ".join(sorted(source.namespaces))
        is_from_option = source.namespaces == {options.namespace}
        remedy = "leave out --namespace" if is_from_option else "change it in the manifests"
        raise CommandError(
            f"{options.replay} names the namespace {expected}, "
            f"but the application would be created in {actual}",
            hint=f"change the namespace in {options.replay}, or {remedy}",
            code=USAGE,
        )
    return source


def _check(options: Options) -> None:
    try:
        for url in options.urls:
            urls.check_syntax(url)
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    if options.outage_max_s < 0.5:
        raise CommandError("--max-outage must be at least 0.5s", code=USAGE)
    if not 1 <= options.stable_s <= 600:
        raise CommandError("--stable-for must be between 1s and 10m", code=USAGE)
    if options.save:
        target = Path(options.save)
        is_empty = target.is_dir() and not any(target.iterdir())
        if not (is_empty or (target.parent.is_dir() and not target.exists())):
            hint = "name a new or empty directory with --save"
            raise CommandError(f"cannot save the experiments in {target}", hint=hint, code=USAGE)


# ---- tasks


@dataclass(frozen=True)
class _Experiments:
    """Writes the experiments of one exploration."""

    options: Options
    survey: Survey
    seed: int
    directory: Path

    def cases(self) -> list[Case]:
        chosen = self.options.faults or cases.FAULTS
        faults = [name for name in cases.FAULTS if name in chosen]
        return [Case(each, fault) for each in self.survey.dependencies() for fault in faults]

    def file(self, case: Case) -> Path:
        return self.directory / f"{case.name}.yaml"

    def request(self, case: Case | None) -> execution.Request:
        options = self.options
        document = cases.experiment(
            self.survey, case, options.outage_max_s, options.stable_s, self.seed
        )
        command = shlex.join(options.command)
        if case:
            command += f" --replay {shlex.quote(str(self.file(case)))}"
        comment = f"# Run with: {' '.join(command.splitlines())}\n"
        source = comment.encode() + yaml_codec.encode(document, sort_keys=False)
        return execution.Request(experiments.read(document), self.seed, source, command)


@dataclass(frozen=True)
class _FirstRun:
    survey: Survey
    unread: list[str]
    """The reasons why dependencies may be missing."""
    baseline: Result
    problems: dict[str, str]
    """The reason for each case whose fault the hosts do not support, by the case's name."""


def _create(testbed: Testbed) -> Observer:
    testbed.create_application()
    observer = Observer(testbed.cluster, testbed.directory, testbed.application, testbed.progress)
    for workload in observer.workloads:
        testbed.cluster.apply(workload.readiness_service)
    return observer


def _run_first(options: Options, seed: int, testbed: Testbed) -> _FirstRun:
    """Find the dependencies, and check the same instance without faults."""
    survey, unread = _survey(options.urls, testbed)
    writer = _Experiments(options, survey, seed, Path())
    with testbed.progress.step("Checking the application without faults"):
        baseline = testbed.complete(writer.request(None))
    problems = {}
    for case in itertools.filterfalse(cases.why_pointless, writer.cases()):
        experiment = writer.request(case).experiment
        [preview] = asyncio.run(execution.preview(testbed.directory, experiment))
        if preview["problem"] and not preview["unmatched"]:
            problems[case.name] = preview["problem"]
    return _FirstRun(survey, unread, baseline, problems)


def _survey(given_urls: Sequence[str], testbed: Testbed) -> tuple[Survey, list[str]]:
    """Observe a first instance. Also return the reasons why dependencies may be missing."""
    progress = testbed.progress
    with progress.step("Starting the application"):
        started_s = time.monotonic()
        observer = _create(testbed)
        given = [urls.resolve(url, observer.services, observer.workloads) for url in given_urls]
        for url in given:
            observer.await_url(url)
        requests = given or observer.find_urls()
        startup_s = observer.started_s - started_s
        observer.await_steady(requests)
    testbed.check_volumes()
    with progress.step("Observing connections"):
        requests = [*dict.fromkeys(map(observer.follow_redirects, requests))]
        connections = observer.find_connections(requests)
        observer.await_steady(requests)  # These requests may have met further errors.
    workloads = observer.lasting_workloads()
    names = {each.name for each in workloads}
    connections = {each for each in connections if each.client in names}
    for client, server in sorted({(each.client, each.server) for each in connections}):
        progress.say(f"   {client} -> {server}")
    if not given:  # A check of an inner service would hide that an outer one tolerates its faults.
        outer = urls.outermost({name for url in requests for name in url.workloads}, connections)
        requests = [url for url in requests if outer.intersection(url.workloads)]
    survey = Survey(workloads, connections, requests, startup_s)
    if not survey.entrances:
        raise CommandError(
            "nothing can be checked: no port serves a page, and no service has a health check",
            hint="pass --url, add a health check, or write an experiment with checks and use -f",
        )
    errors = observer.unread().items()
    return survey, [f"the connections of {name} are unknown: {error}" for name, error in errors]


def _try_case(writer: _Experiments, case: Case, title: str, testbed: Testbed) -> Result | None:
    """Run a case on a fresh instance. Return None if the instance ignores the dependency."""
    requests, dependency = writer.survey.urls, case.dependency
    with testbed.progress.step(f"{title}: {case}"):
        observer = _create(testbed)
        for url in requests:
            observer.await_url(url)
        if dependency.clients and not observer.await_use(dependency.workload.name, requests):
            return None
        observer.await_steady(requests)
        result = testbed.complete(writer.request(case))
    testbed.progress.say(f"   {': '.join([result['verdict'], *result['reasons'][:1]])}")
    return result


# ---- the table


def _explore(
    options: Options, application: str, directory: str, place: Trials, progress: Progress
) -> str:
    seed = random.randrange(experiments.SEEDS) if options.seed is None else options.seed
    words = [*options.command, "--seed", str(seed)]
    words += (word for url in options.urls for word in ("--url", url))
    words += (word for fault in options.faults for word in ("--fault", fault))
    words += ["--max-outage", f"{options.outage_max_s:g}s"]
    words += ["--stable-for", f"{options.stable_s:g}s"]
    origin = Origin(
        experiment=application,
        description="",
        cluster=options.name,
        command=shlex.join(words),
        version=f"raykube {metadata.version('raykube')}",
        seed=seed,
    )
    first = place.run(partial(_run_first, options, seed))
    survey = first.survey
    with runs.begin(directory, origin, b"", DIRECTORY) as run:
        files = Path(options.save) if options.save else run.directory
        files.mkdir(exist_ok=True)
        table = _Table(_Experiments(options, survey, seed, files), place)
        table.fill(first)
        page = run.directory / runs.REPORT
        summary = Summary(
            **decide(outcomes.claims(table.cells, [*first.unread, *dict.fromkeys(table.doubts)])),
            application=application,
            command=origin["command"],
            seed=seed,
            seconds=round(progress.elapsed_s),
            maxOutageSeconds=options.outage_max_s,
            stableForSeconds=options.stable_s,
            checks=table.check_names(),
            cells=table.cells,
            leftOut=dict(survey.left_out()),
            notTested=[outcomes.DATA_NOT_TESTED],
            report=options.report or str(page),
        )
        if not survey.urls:
            summary["notTested"].append(outcomes.USERS_NOT_TESTED)
        html = report.page(summary, table.trials)
        page.write_text(html, encoding="utf-8")
    _print(options, summary, html)
    return summary["verdict"]


class _Table:
    """Runs the trials of one exploration, and keeps their outcomes."""

    def __init__(self, writer: _Experiments, place: Trials) -> None:
        self._writer, self._place = writer, place
        self._options, self._survey = writer.options, writer.survey
        self._cases = writer.cases()
        self._counting = threading.Lock()
        self.cells = [*map(_empty_cell, self._cases)]
        self.trials: dict[str, report.Trial] = {}
        self.doubts: list[str] = []

    def check_names(self) -> list[str]:
        probed = [f"the health check of {each.name}" for each in self._survey.entrances]
        return [*map(str, self._survey.urls)] or probed

    def fill(self, first: _FirstRun) -> None:
        """Run the trials. After an error or Ctrl-C, keep the outcomes so far."""
        self.doubts += (f"without any fault: {reason}" for reason in first.baseline["reasons"])
        if first.baseline["verdict"] != PASSED:
            return
        for case, cell in zip(self._cases, self.cells, strict=True):
            if case.name in first.problems:
                cell["isDue"], cell["notTested"] = False, first.problems[case.name]
        due = [index for index, cell in enumerate(self.cells) if cell["isDue"]]
        budget = Budget(time.monotonic, self._options.budget_s, self._options.trials or math.inf)
        if not self._try_all(due, self._try_first, budget):
            for cell in self.cells:
                if cell["notTested"] == _NOT_TRIED:
                    cell["notTested"] += "; raise --budget or --trials"
        failed = [self.cells.index(cell) for cell, _ in outcomes.weaknesses(self.cells)]
        repeats = [index for index in failed for _ in range(self._options.repeat)]
        self._try_all(repeats, self._repeat, Budget(time.monotonic))

    def _try_all(
        self, indices: Iterable[int], attempt: Callable[[int], None], budget: Budget
    ) -> bool:
        """Return whether the budget was enough. After an error, the running trials still count."""

        def guarded(index: int) -> None:
            try:
                attempt(index)
            except Stopped:
                self.doubts.append("the exploration was stopped")
            except (*ERRORS, CommandError) as error:
                self.doubts.append(f"a trial could not be run: {error}")

        remaining = itertools.takewhile(lambda _: not self.doubts, indices)
        return try_all(remaining, guarded, budget, self._place.jobs, self._place.abort)

    def _try_first(self, index: int) -> None:
        case, cell = self._cases[index], self.cells[index]
        due = [each for each in self.cells if each["isDue"]]
        cell["outcome"] = self._trial(case, f"Trial {due.index(cell) + 1} of {len(due)}")
        if cell["outcome"] is None:
            cell["notTested"] = "no connection to it was observed in the trial"
            return
        request, file = self._writer.request(case), self._writer.file(case)
        file.write_bytes(request.source)
        cell["file"], cell["replay"] = str(file), request.command
        cell["notTested"] = ""

    def _repeat(self, index: int) -> None:
        repeated = self._trial(self._cases[index], "Repeating")
        with self._counting:
            outcomes.record_repeat(self.cells[index], repeated)

    def _trial(self, case: Case, title: str) -> Outcome | None:
        result = self._place.run(partial(_try_case, self._writer, case, title))
        if result is None:
            return None
        source = self._writer.request(case).source.decode()
        self.trials[result["run"]] = report.Trial(result, source)
        return outcomes.outcome(result, has_urls=bool(self._survey.urls))


def _empty_cell(case: Case) -> Cell:
    reason = cases.why_pointless(case)
    return Cell(
        dependency=case.dependency.workload.name,
        usedBy=case.dependency.used_by,
        fault=case.fault,
        description=str(case),
        outcome=None,
        notTested=reason or _NOT_TRIED,
        isDue=not reason,
        file="",
        replay="",
        reproduced=0,
        repeats=0,
        deviations=[],
    )


def _print(options: Options, summary: Summary, html: str) -> None:
    if options.output == "json":
        click.echo(json.dumps(summary, indent=2))
    else:
        click.echo(lines([*report.summary_rows(summary)]))
        if any(cell["outcome"] for cell in summary["cells"]):
            click.echo("\n" + lines([*report.table_rows(summary["cells"])]))
    if options.report:
        Path(options.report).write_text(html, encoding="utf-8")
    if options.junit:
        suite = junit.suite(summary["application"], summary["seconds"], junit.cases(summary))
        Path(options.junit).write_bytes(junit.document([suite]))


# ---- replays


def _replay(options: Options, experiment: experiments.Experiment, testbed: Testbed) -> str:
    """Run a saved experiment once, on a fresh instance."""
    assert options.replay is not None
    progress = testbed.progress
    seed = next(each for each in (options.seed, experiment.seed, 0) if each is not None)
    command = shlex.join([*options.command, "--replay", options.replay, "--seed", str(seed)])
    with progress.step("Starting the application"):
        observer = _create(testbed)
        requests = []
        for http in (check.http for check in experiment.checks if check.http):
            # The user may have added checks of other servers, for which nothing is awaited.
            with contextlib.suppress(ValueError):
                requests.append(urls.of_check({**http}, observer.services, observer.workloads))
        for url in requests:
            observer.await_url(url)
        observer.find_connections(requests)  # The services may still be connecting.
        observer.await_steady(requests)
    volume_preparation.offer(testbed.directory, experiment, consent=True)
    with progress.step(f"Running {experiment.name}"):
        source = Path(options.replay).read_bytes()
        result = testbed.perform(execution.Request(experiment, seed, source, command))
    if options.output == "json":
        click.echo(json.dumps(result, indent=2))
    else:
        click.echo(lines([*summaries.rows(result)]))
    page = Path(testbed.directory, runs.DIRECTORY, result["run"], runs.REPORT)
    if options.report:
        Path(options.report).write_text(run_report.page(result), encoding="utf-8")
    click.echo(f"report: {options.report or page}", err=True)
    if options.junit:
        Path(options.junit).write_bytes(junit.of_results([result]))
    return result["verdict"]
