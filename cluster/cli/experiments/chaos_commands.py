"""Implements `raykube chaos`: runs experiments, and lists and compares their results."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import random
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeVar

import click

from actors import control
from actors.control import messages
from actors.errors import ActorError
from actors.state_files import DamagedFile
from cluster.cli.errors import FAILED, NOT_READY, STOPPED, USAGE, CommandError
from cluster.cli.experiments import experiment_files as files
from cluster.cli.experiments import volume_preparation
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.client import ClientError
from cluster.compose import ClusterSpec
from cluster.lab.chaos import controller, execution
from cluster.lab.chaos.mesh import controller as mesh_controller
from cluster.lab.chaos.runner import Runner
from cluster.lab.chaos.scripted_runner import ScriptedRunner
from cluster.lab.chaos.spec import experiment as experiments
from cluster.lab.results import claims, comparison, effects, runs, summaries
from cluster.lab.results import junit as junit_xml
from cluster.lab.results import report as reports
from cluster.lab.results.claims import PASSED, Claim, Counterexample, decide
from cluster.lab.results.records import Result
from cluster.lab.results.runs import REPORT, RESULT
from cluster.lifecycle.directory import clusters, state
from cluster.machinery import config_files
from cluster.machinery.status import ApiError

T = TypeVar("T")
POLL_S = 0.2
STOP_TIMEOUT_S, ENABLE_TIMEOUT_S = 600.0, 120.0


def run(
    name: str, experiment: str, duration: str | None, writes: float | None, seed: int | None,
    report: str | None, junit: str | None, output: str, dry_run: bool, baseline: bool, repeat: int,
    prepare_volumes: bool | None, caller: tuple[int, str] | None,
) -> None:  # fmt: skip
    """Run an experiment `repeat` times and report the results.

    Raises CommandError unless all passed.
    """
    cluster, file = load_running(name), files.find(experiment)
    found = files.read(file, duration, writes, os.getcwd() if caller else "")
    found = replace(found, faults=()) if baseline else found
    _warn_about_services(cluster, found)
    if dry_run:
        if problems := [*files.missing(found)]:
            hint = "paths are relative to the experiment's file"
            raise CommandError("; ".join(problems), hint=hint)
        volume_preparation.warn(cluster.folder, found)
        _preview(cluster, found, output)
        return
    first = next(
        s for s in (seed, found.seed, random.randrange(experiments.SEEDS)) if s is not None
    )
    command = ["raykube", "chaos", "run", experiment, *(["--baseline"] * baseline)]
    command += ["--writes", f"{writes:g}/s"] if writes else []
    command += ["--duration", duration] if duration else []
    results: list[Result] = []
    with take_turn(cluster):
        volume_preparation.offer(cluster.folder, found, prepare_volumes)
        for each in range(first, first + repeat):
            again = shlex.join([*command, "--seed", str(each)])
            request = execution.Request(found, each, file.read_bytes(), again)
            if caller:
                runner = partial(ScriptedRunner, caller[0], bool(prepare_volumes))
                request = replace(request, command=f"{caller[1]}  # seed {each}", runner=runner)
            results.append(result := until_stopped(_perform(cluster, request)))
            if output == "text":
                click.echo(lines([*summaries.rows(result)]))
            if repeat > 1 or not report:
                saved = cluster.path(runs.DIRECTORY, result["run"], REPORT)
                click.echo(f"report: {saved}", err=True)
            if result["interrupted"]:
                break
    _conclude(results, repeat, output, report, junit)


def _warn_about_services(cluster: ClusterSpec, found: experiments.Experiment) -> None:
    for fault in found.faults:
        is_filtered = fault.target.of_pods and (fault.to or "ports" in fault.settings)
        if is_filtered and cluster.proxy_mode not in ("nftables", "iptables"):
            text = f"in the proxy mode {cluster.proxy_mode}, `to` and `ports` miss Service traffic"
            click.echo(f"warning: {fault.place}: {text}", err=True)


def _conclude(
    results: list[Result], repeat: int, output: str, report: str | None, junit: str | None
) -> None:
    overall = claims.worst(result["verdict"] for result in results)
    worst = next(result for result in results if result["verdict"] == overall)
    passed = sum(result["verdict"] == PASSED for result in results)
    if report:
        Path(report).write_text(reports.page(worst), encoding="utf-8")
        click.echo(f"report: {report}", err=True)
    if junit:
        Path(junit).write_bytes(junit_xml.of_results(results))
    if output == "json":
        shown = worst if repeat == 1 else {"verdict": overall, "passed": passed, "runs": results}
        click.echo(json.dumps(shown, indent=2))
    elif repeat > 1:
        click.echo(f"{passed} of {repeat} runs passed")
    if overall != PASSED:
        hint = f"to repeat that run: {worst['command']}" if repeat > 1 else ""
        raise CommandError(f"{worst['experiment']}: {overall.lower()}", hint=hint, code=FAILED)


async def _perform(cluster: ClusterSpec, request: execution.Request) -> Result:
    progress = Progress()
    with progress.step(f"{request.experiment.name} on {cluster.name}, seed {request.seed}"):
        display = partial(_display, progress)
        return await execution.perform(cluster.folder, request, progress.say, display)


async def _display(progress: Progress, runner: Runner) -> None:
    """Show the phase of the run and the state of its checks, failing checks first."""
    while True:
        histories = [monitor.history for monitor in runner.monitors]
        failing = [history.check.name for history in histories if history.ongoing]
        checks = f", {len(histories) - len(failing)}/{len(histories)} checks hold" * bool(histories)
        progress.detail(runner.phase + checks + f", failing: {', '.join(failing)}" * bool(failing))
        await asyncio.sleep(POLL_S)


def until_stopped(work: Awaitable[T]) -> T:
    """Run `work`, and cancel it on Ctrl-C or SIGTERM.

    Raises KeyboardInterrupt if the cancellation propagates out of `work`.
    """

    async def main() -> T:
        task = asyncio.current_task()
        assert task is not None
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
                asyncio.get_running_loop().add_signal_handler(number, task.cancel)
        return await work

    handler = signal.getsignal(signal.SIGTERM)
    try:
        return asyncio.run(main())
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None
    finally:
        signal.signal(signal.SIGTERM, handler)


def _preview(cluster: ClusterSpec, found: experiments.Experiment, output: str) -> None:
    """Print the current targets of each fault.

    Raises CommandError if a fault cannot be injected.
    """
    previews = asyncio.run(execution.preview(cluster.folder, found))
    rows = [("FAULT", "ACTION", "STARTS", "FOR", "TARGETS", "SETTINGS")]
    for fault, preview in zip(found.faults, previews, strict=True):
        times = len(experiments.moments(fault, found.duration_s))
        starts = f"{fault.after_s:g}s" + f", {times} times" * (times > 1)
        chosen = f"{preview['chosen']} of: {effects.listed(preview['candidates'], 10)}"
        lasts = f"{fault.for_s:g}s" if fault.for_s else "-"
        chosen = preview["problem"] or chosen
        rows.append((fault.place, fault.action, starts, lasts, chosen, fault.description))
        if fault.hazard:
            click.echo(f"warning: {fault.place}: {fault.hazard}", err=True)
    click.echo(json.dumps(previews, indent=2) if output == "json" else lines(rows))
    if count := sum(bool(preview["problem"]) for preview in previews):
        raise CommandError(
            f"{found.name}: {count} of {len(previews)} faults cannot be injected now"
        )


def simulate(experiment: str, seeds: str, junit: str | None, output: str) -> None:
    """Simulate the experiment for each seed. Raises CommandError unless all seeds passed."""
    file = files.find(experiment)
    if ignored := experiments.not_simulated(files.read(file)):
        click.echo(f"warning: a simulation ignores {', '.join(ignored)}", err=True)
    summary, results, suites = None, [], []
    environment = os.environ | {"PYTHONHASHSEED": "0"}  # Otherwise a seed would not replay.
    with files.as_experiment(file) as path:
        command = [sys.executable, "-P", "-m", "cluster.lab.simulation", str(path)]
        with subprocess.Popen(
            [*command, "--seeds", seeds], env=environment, stdout=subprocess.PIPE, text=True
        ) as process:
            for line in map(json.loads, process.stdout or ()):
                if "failed" in line:
                    summary = line
                    continue
                evidence = (
                    f"{line['revisions']:,} revisions were checked, with {line['faults']} faults"
                )
                failures = [*map(Counterexample, line["violations"])]
                decision = decide(
                    [Claim("every invariant held", evidence, failures, line["undecided"])]
                )
                results.append({"seed": line["seed"], **decision})
                name = f"{experiment}, seed {line['seed']}"
                suites.append(junit_xml.suite(name, 0, junit_xml.cases(decision)))
                if output == "text":
                    reasons = "; ".join(decision["reasons"]) or evidence
                    click.echo(
                        f"seed {line['seed']}: {decision['verdict']}: {reasons}".rstrip(": ")
                    )
    if summary is None:
        raise CommandError(f"{experiment} was not simulated to the end", code=USAGE)
    if junit:
        Path(junit).write_bytes(junit_xml.document(suites))
    if output == "json":
        click.echo(json.dumps(results))
    if summary["failed"]:
        raise CommandError(f"{experiment}: {summary['failed']} seeds did not pass", code=FAILED)


def load_running(name: str) -> ClusterSpec:
    cluster = clusters.load(name)
    if state.of(cluster) is state.State.STOPPED:
        hint = f"`raykube start --name {name}` first"
        raise CommandError(f"cluster {name} is stopped", hint=hint, code=STOPPED)
    return cluster


# ---- runs of a cluster


@contextlib.contextmanager
def take_turn(cluster: ClusterSpec) -> Iterator[None]:
    try:
        with runs.turn(cluster.folder):
            yield
    except runs.Busy as error:
        raise CommandError(str(error), hint="`raykube chaos stop` stops it") from None


def stop(name: str) -> None:
    """Stop all runs, and clean up the faults and objects of crashed runs. Raises CommandError."""
    directory = clusters.load(name).folder
    unfinished = runs.unfinished(directory)
    stopping = runs.live_explorations(directory)
    if not any(each.has_turn for each in stopping):
        # An exploration stops its own trial. A second request would cut the trial's cleanup short.
        stopping += unfinished
    if not stopping:
        raise CommandError(f"no experiment is running on {name}")
    cluster = load_running(name)
    for each in stopping:
        each.request_stop()
        click.echo(f"stopping {each.name}")
    deadline_s = time.monotonic() + STOP_TIMEOUT_S
    while any(each.is_alive() for each in stopping):
        if time.monotonic() > deadline_s:
            hint = "kill its process, then run `raykube chaos stop` again"
            raise CommandError(f"a run did not end within {STOP_TIMEOUT_S:g} s", hint=hint)
        time.sleep(POLL_S)
    asyncio.run(execution.recover(cluster.folder))
    for each in unfinished:
        result = each.result()
        click.echo("\nwarning: ".join([f"{each.name}: {result['verdict']}", *result["warnings"]]))


def list_runs(name: str, output: str) -> None:
    paths = sorted(Path(clusters.load(name).path(runs.DIRECTORY)).glob(f"*/{RESULT}"))
    found = {}
    for path in paths:
        try:
            found[path] = runs.Run(path.parent).result()
        except DamagedFile as error:
            click.echo(f"warning: {error}", err=True)
    if output == "json":
        click.echo(json.dumps([*found.values()], indent=2))
        return
    # The count covers only the load on the API server. A workload's losses are in the report.
    columns = ("RUN", "EXPERIMENT", "VERDICT", "LOST-API-WRITES", "REPORT")
    rows = (
        (path.parent.name, r["experiment"], r["verdict"], _count(r["figures"]["lostWrites"]),
         str(path.with_name(REPORT)))
        for path, r in found.items()
    )  # fmt: skip
    click.echo(lines([columns, *rows]))


def _count(value: float | None) -> str:
    return "-" if value is None else str(value)


def compare(name: str, one: str, other: str, report: str | None, output: str) -> None:
    """Print two results side by side. Raises CommandError if either result does not exist."""
    results = [read_result(name, run) for run in (one, other)]
    if output == "json":
        click.echo(json.dumps(comparison.document(*results)))
    else:
        click.echo(lines(comparison.table(*results)))
    if report:
        _write_comparison(Path(report), *results)


def _write_comparison(file: Path, one: Result, other: Result) -> None:
    try:
        file.write_text(reports.comparison_page(one, other), encoding="utf-8")
    except KeyError as error:
        raise CommandError(f"no page: a result has no field {error}", code=USAGE) from None


def read_result(name: str, run: str, directory: str = runs.DIRECTORY) -> Result:
    """Read a result from a file, or from the run of that name on the cluster."""
    path = Path(run)
    if not path.is_file():
        path = Path(clusters.load(name).path(directory, run, RESULT))
    try:
        result: Result = json.loads(config_files.text(path.read_bytes(), run))
        if not result.keys() >= {"started", "verdict", "figures"}:
            raise ValueError("it has no verdict and measurements")
    except (OSError, ValueError, AttributeError) as error:
        hint = "`raykube chaos list-runs` lists the runs; `-o json` writes a result file"
        if directory == runs.STRESS_DIRECTORY:
            hint = "give the run's name that `raykube stress` printed, or its output with `-o json`"
        raise CommandError(f"no result {run!r}: {error}", hint=hint, code=USAGE) from None
    return result


# ---- experiments in the API


def serve(name: str) -> None:
    """Run applied experiments until interrupted.

    The cluster's own controller pauses during this time.
    """
    cluster = load_running(name)
    if runs.is_locked(runs.directory(cluster.folder) / controller.SERVING):
        raise CommandError(f"`raykube chaos serve` is already running for {name}")
    click.echo("waiting for experiments: kubectl apply -f EXPERIMENT.yaml", err=True)
    with contextlib.suppress(KeyboardInterrupt):
        until_stopped(controller.serve(cluster.folder, partial(click.echo, err=True)))


def enable(name: str, allow_commands: bool) -> None:
    """Start the experiment controller, or restart it with other options. Raises CommandError."""
    start_controller(load_running(name), allow_commands)
    click.echo("Applied experiments now run: kubectl apply -f EXPERIMENT.yaml")


def start_controller(cluster: ClusterSpec, allow_commands: bool) -> None:
    """Start the experiment controller and wait until it is ready. Raises CommandError."""
    try:
        controller.start(cluster, allow_commands=allow_commands)
    except ActorError as error:
        raise CommandError(f"failed to start the experiment controller: {error}") from error
    deadline_s = time.monotonic() + ENABLE_TIMEOUT_S
    while not (entry := controller.state(cluster.folder)).get("ready"):
        if time.monotonic() > deadline_s:
            text = f"the experiment controller is not ready: {entry.get('detail')}"
            raise CommandError(text, hint=f"see `raykube logs {controller.NAME}`", code=NOT_READY)
        time.sleep(POLL_S)


def disable(name: str) -> None:
    """Stop the experiment controller. Experiment objects and their results are kept."""
    cluster = load_running(name)
    if not controller.state(cluster.folder):
        _clean_up_after_controller(cluster)  # `chaos serve` may have been killed.
        raise CommandError(f"the experiment controller is not enabled on {name}")
    try:
        control.call(cluster.folder, messages.Remove(controller.NAME), timeout_s=120)
    except ActorError as error:
        raise CommandError(f"failed to stop the experiment controller: {error}") from error
    _clean_up_after_controller(cluster)


def _clean_up_after_controller(cluster: ClusterSpec) -> None:
    try:
        asyncio.run(execution.recover(cluster.folder))
        asyncio.run(mesh_controller.release(cluster.folder))
    except (ApiError, ClientError) as error:
        hint = "run `raykube chaos disable` again when the API server responds"
        raise CommandError(f"failed to release Chaos Mesh's objects: {error}", hint=hint) from error


# ---- the catalogue


def list_catalogue(output: str) -> None:
    found = files.descriptions()
    rows = [("EXPERIMENT", "DESCRIPTION"), *found.items()]
    click.echo(json.dumps(found, indent=2) if output == "json" else lines(rows))


def show(experiment: str) -> None:
    click.echo(config_files.text(files.find(experiment).read_bytes(), experiment).rstrip())
