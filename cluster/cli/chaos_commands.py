"""What `raykube chaos` does: experiments from files or the catalogue, their runs and reports."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import json
import os
import random
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from importlib import metadata, resources
from pathlib import Path

import click

from cluster.chaos import comparison, served, verdict
from cluster.chaos import experiment as experiments
from cluster.chaos import report as reports
from cluster.chaos.runner import NOT_RUN, Runner, Tell
from cluster.chaos.verdict import PASSED, Row
from cluster.cli import clusters, state, store_client
from cluster.cli import experiment_files as files
from cluster.cli.errors import FAILED, STOPPED, USAGE, CommandError
from cluster.cli.tables import lines
from cluster.compose import ClusterSpec
from cluster.machinery import config_files
from cluster.machinery.codec import yaml_codec

FOLDER, RESULT, REPORT = "experiments", "result.json", "report.html"


def run(
    name: str, experiment: str, duration: str | None, writes: float | None, seed: int | None,
    report: str | None, output: str,
) -> None:  # fmt: skip
    """Raises CommandError unless it passed."""
    cluster = _running(name)
    file = files.find(experiment)
    found, text = files.read(file, duration, writes), file.read_bytes()
    chosen = next(
        s for s in (seed, found.seed, random.randrange(experiments.SEEDS)) if s is not None
    )
    again = _again(experiment, duration, writes, chosen)
    with _only_one(cluster):
        result, folder = asyncio.run(_perform(cluster, found, chosen, text, again, _say))
    if report:
        Path(report).write_text(reports.page(result), encoding="utf-8")
    click.echo(json.dumps(result, indent=2) if output == "json" else _told(result))
    click.echo(f"report: {report or folder / REPORT}", err=True)
    if result["verdict"] != PASSED:
        raise CommandError(f"{found.name}: {result['verdict'].lower()}", code=FAILED)


def simulate(experiment: str, seeds: str) -> None:
    """Raises CommandError unless all seeds passed."""
    failed = None
    environment = os.environ | {"PYTHONHASHSEED": "0"}  # or a seed could not be repeated
    with resources.as_file(files.find(experiment)) as file:
        command = [sys.executable, "-m", "cluster.simulation", "experiment", str(file)]
        with subprocess.Popen(
            [*command, "--seeds", seeds], env=environment, stdout=subprocess.PIPE, text=True
        ) as process:
            for line in map(json.loads, process.stdout or ()):
                failed = line.get("failed")
                if failed is None:
                    click.echo(_simulated(line))
    if failed is None:
        raise CommandError(f"{experiment} was not simulated to the end", code=USAGE)
    if failed:
        raise CommandError(f"{experiment}: {failed} seeds failed", code=FAILED)


def _simulated(seed: Row) -> str:
    broken = "; ".join(seed["violations"])
    result = f"{verdict.FAILED}: {broken}" if broken else PASSED
    return f"seed {seed['seed']}: {result}"


def _running(name: str) -> ClusterSpec:
    cluster = clusters.load(name)
    if state.of(cluster) is state.State.STOPPED:
        hint = f"`raykube start --name {name}` first"
        raise CommandError(f"cluster {name} is stopped", hint=hint, code=STOPPED)
    return cluster


def _say(line: str) -> None:
    click.echo(line, err=True)


async def _perform(
    cluster: ClusterSpec, found: experiments.Experiment, seed: int, text: bytes, again: str,
    tell: Tell,
) -> tuple[Row, Path]:  # fmt: skip
    """The result, and the folder where it is kept. Raises CommandError."""
    started = datetime.now()
    endpoints = [place.client for place in store_client.places(cluster).values()]
    click.echo(f"{found.name} on {cluster.name}, seed {seed}", err=True)
    runner = Runner(cluster.folder, found, seed, tell)
    try:
        found_out = await runner.run(endpoints, store_client.files(cluster))
    except NOT_RUN as error:
        hint = f"see `raykube status --name {cluster.name}`"
        raise CommandError(f"{found.name} was not run: {error}", hint=hint) from error
    result = found_out | {
        "experiment": found.name, "description": found.description, "cluster": cluster.name,
        "seed": seed, "started": f"{started:%Y-%m-%d %H:%M:%S}", "command": again,
        "version": f"raykube {metadata.version('raykube')}",
    }  # fmt: skip
    return result, _keep(cluster, f"{started:%Y%m%d-%H%M%S}-{found.name}", text, result)


def _again(experiment: str, duration: str | None, writes: float | None, seed: int) -> str:
    words = ["raykube", "chaos", "run", experiment, "--seed", str(seed)]
    words += ["--writes", f"{writes:g}/s"] if writes else []
    return shlex.join(words + (["--duration", duration] if duration else []))


def _told(result: Row) -> str:
    figures = result["figures"]
    lost, whole_s = figures["lostWrites"], figures["wholeAgainAfterSeconds"]
    rows = [
        ("verdict", result["verdict"]),
        *(("", reason) for reason in result["reasons"]),
        ("writes acknowledged", figures["acknowledgedWrites"]),
        ("  each second", figures["writesPerSecond"]),
        ("  of them lost", "not known" if lost is None else lost),
        ("  outcome unknown", figures["unknownWrites"]),
        ("wrong answers", result["wrongAnswers"]),
        ("longest outage", f"{figures['longestOutageSeconds']} s"),
        ("latency p50, p99", f"{figures['p50Milliseconds']} ms, {figures['p99Milliseconds']} ms"),
        ("whole again after", "not known" if whole_s is None else f"{whole_s} s"),
    ]
    return lines([tuple(map(str, row)) for row in rows])


# ---- runs of a cluster


@contextlib.contextmanager
def _only_one(cluster: ClusterSpec) -> Iterator[None]:
    """Two would blame each other's faults on the cluster."""
    path = Path(cluster.path(FOLDER))
    path.mkdir(mode=0o700, exist_ok=True)
    with (path / "running").open("a+", encoding="utf-8") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            hint = "`raykube chaos stop` ends it"
            raise CommandError("an experiment is running on this cluster", hint=hint) from None
        # Shells start what runs in the background with SIGINT ignored, by which `stop` ends it.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        file.truncate(0)
        file.write(str(os.getpid()))
        file.flush()
        yield


def stop(name: str) -> None:
    """Raises CommandError if none runs."""
    path = Path(clusters.load(name).path(FOLDER, "running"))
    with contextlib.suppress(FileNotFoundError), path.open(encoding="utf-8") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            os.kill(int(file.read()), signal.SIGINT)
            click.echo("stopping: the command that runs it tells the result")
            return
    raise CommandError(f"no experiment is running on {name}")


def _keep(cluster: ClusterSpec, run_name: str, text: bytes, result: Row) -> Path:
    folder = Path(cluster.path(FOLDER, run_name))
    folder.mkdir(mode=0o700)
    (folder / "experiment.yaml").write_bytes(text)
    (folder / RESULT).write_text(json.dumps(result), encoding="utf-8")
    (folder / REPORT).write_text(reports.page(result), encoding="utf-8")
    return folder


def list_runs(name: str, output: str) -> None:
    paths = sorted(Path(clusters.load(name).path(FOLDER)).glob(f"*/{RESULT}"))
    found = {path: json.loads(path.read_text(encoding="utf-8")) for path in paths}
    if output == "json":
        click.echo(json.dumps([*found.values()], indent=2))
        return
    columns = ("RUN", "EXPERIMENT", "VERDICT", "LOST", "REPORT")
    rows = (
        (path.parent.name, r["experiment"], r["verdict"], str(r["figures"]["lostWrites"]),
         str(path.with_name(REPORT)))
        for path, r in found.items()
    )  # fmt: skip
    click.echo(lines([columns, *rows]))


def compare(name: str, one: str, other: str, report: str | None) -> None:
    """Raises CommandError for a result that there is not."""
    results = [_result(name, run) for run in (one, other)]
    click.echo(lines(comparison.table(*results)))
    if report:
        _write_comparison(Path(report), *results)


def _write_comparison(file: Path, one: Row, other: Row) -> None:
    try:
        file.write_text(reports.comparison_page(one, other), encoding="utf-8")
    except KeyError as error:
        raise CommandError(f"no page: a result has no field {error}", code=USAGE) from None


def _result(name: str, run: str) -> Row:
    """Of a file, or of a run on the cluster, by the name of its folder."""
    path = Path(run)
    if not path.is_file():
        path = Path(clusters.load(name).path(FOLDER, run, RESULT))
    try:
        result: Row = json.loads(config_files.text(path.read_bytes(), run))
        if not result.keys() >= {"started", "verdict", "figures"}:
            raise ValueError("it has no verdict and figures")
    except (OSError, ValueError, AttributeError) as error:
        hint = "`raykube chaos report` lists the runs; files are made by `-o json`"
        raise CommandError(f"no result {run!r}: {error}", hint=hint, code=USAGE) from None
    return result


# ---- experiments in the API


def serve(name: str) -> None:
    """Until interrupted."""
    cluster = _running(name)
    _say("waiting for experiments: kubectl apply -f EXPERIMENT.yaml")
    with _only_one(cluster), contextlib.suppress(KeyboardInterrupt):
        while True:
            asyncio.run(served.run_next(cluster.path("kubeconfig"), partial(_applied, cluster)))


async def _applied(cluster: ClusterSpec, obj: Row, seed: int, tell: Tell) -> Row:
    """See `served.Perform`."""

    def tell_both(line: str) -> None:
        _say(line)
        tell(line)

    found, text = experiments.read(obj), yaml_codec.encode(obj)
    again = f"kubectl apply -f {found.name}.yaml"
    try:
        result, folder = await _perform(cluster, found, seed, text, again, tell_both)
    except CommandError as error:
        _say(str(error))
        return verdict.decide([], [str(error)])
    _say(f"{found.name}: {result['verdict'].lower()}, {folder / REPORT}")
    return result


# ---- the catalogue


def list_catalogue(output: str) -> None:
    found = {name: files.read(file) for name, file in files.catalogue().items()}
    if output == "json":
        click.echo(json.dumps({name: e.description for name, e in found.items()}, indent=2))
        return
    rows = ((name, each.description) for name, each in found.items())
    click.echo(lines([("EXPERIMENT", "DESCRIPTION"), *rows]))


def show(experiment: str) -> None:
    click.echo(config_files.text(files.find(experiment).read_bytes(), experiment).rstrip())
