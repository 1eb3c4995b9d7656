"""`raykube stress`: adds simulated nodes, runs a workload, prints the verdict, and cleans up."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
import signal
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from importlib import metadata
from pathlib import Path

import click
import uvloop
from click.core import ParameterSource

from actors import collector
from cluster.chaos import report as reports
from cluster.chaos import runs, summaries
from cluster.chaos.verdict import PASSED, Row
from cluster.cli.errors import FAILED, USAGE, CommandError
from cluster.cli.experiments import experiment_files, load_generators
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.compose import ClusterSpec
from cluster.kubelet.simulated.nodes import Model
from cluster.lifecycle.api_client import with_api
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.nodes import simulated_nodes
from cluster.stress import profile as profiles
from cluster.stress import runner, verdict
from cluster.stress.burner import config as configs
from cluster.stress.burner.jobs import Jobs
from cluster.stress.cleanup import Journal
from cluster.stress.load import Plan
from cluster.stress.manifests import NODE_LABEL
from cluster.stress.session import RUN_LABEL
from cluster.stress.steady import SteadyLoad

PREFIX, JOURNAL = "stress", "stress-runs"
MODEL = Model(labels=[(NODE_LABEL, "true"), ("node-role.kubernetes.io/worker", "")], tainted=True)
PLAN_OPTIONS = ("pods", "churn", "watchers", "duration", "faults")


def run(
    name: str, nodes: int, pods: int, churn: float, watchers: int, duration: float,
    faults: str | None, profile: str | None, config: str | None, overrides: Sequence[str],
    report: str | None, junit: str | None, output: str,
) -> None:  # fmt: skip
    """Run a stress test and print its result. Raises CommandError unless the verdict is Passed."""
    limits = _profile(profile or (profiles.FAULTS if faults else profiles.KUBERNETES))
    workload: runner.Workload
    if config:
        workload = Jobs(_config(config, overrides, limits), limits)
        options = ["--config", config, *(word for each in overrides for word in ("--set", each))]
        description = f"The jobs of {Path(config).name}, with {nodes:,} simulated nodes"
    else:
        if overrides:
            raise CommandError("--set needs --config", code=USAGE)
        if not pods and not limits.objects:
            raise CommandError("--pods 0 needs a profile with objects", code=USAGE)
        plan = Plan(pods, churn, watchers, duration, _experiment(name, faults, duration))
        workload = SteadyLoad(plan, limits)
        options = f"--pods {pods} --churn {churn:g}/s --watchers {watchers}".split()
        options += ["--duration", f"{duration:g}s", *(["--faults", faults] if faults else ())]
        sets = [limits.pods(pods, churn)] * bool(pods) + [*limits.objects]
        parts = (f"{s.count:,} {s.name} ({s.churn_per_s:g} replaced per second)" for s in sets)
        description = f"{', '.join(parts)}, with {nodes:,} simulated nodes"
    options += ["--profile", profile] if profile else ()
    cluster = clusters.load(name)
    about = {
        "experiment": "Stress test", "description": description,
        "command": shlex.join(["raykube", "stress", "--nodes", str(nodes), *options]),
        "cluster": cluster.name, "started": f"{datetime.now():%Y-%m-%d %H:%M:%S}",
        "version": f"raykube {metadata.version('raykube')}",
    }  # fmt: skip
    progress = Progress(quiet=output == "json")
    with (
        _own_run(cluster, progress) as run_id,
        load_generators.running(cluster, 0 if config else watchers, progress) as generators,
        runs.begin(cluster.folder, about, b"", runs.STRESS_DIRECTORY) as record,
    ):
        if isinstance(workload, SteadyLoad):
            workload.use_generators(cluster.folder, generators)
        model = replace(MODEL, labels=[*MODEL.labels, (RUN_LABEL, run_id)])
        simulated_nodes.add(cluster, nodes, model, PREFIX, simulated_nodes.WAIT_S, progress)
        collector.calm()  # A long garbage collection here would count as latency of the cluster.
        result = uvloop.run(_until_stopped(cluster, run_id, workload, progress, record)) | about
        click.echo(json.dumps(result, indent=2) if output == "json" else _summary(result))
        page = reports.page(result, verdict.cards(result))
        record.finish(result, page)
        if report:
            Path(report).write_text(page, encoding="utf-8")
        if junit:
            Path(junit).write_bytes(summaries.junit([result]))
    if result["verdict"] != PASSED:
        raise CommandError(f"stress test: {result['verdict'].lower()}", code=FAILED)


def _profile(name: str) -> profiles.Profile:
    try:
        return profiles.read(name)
    except (OSError, ValueError) as error:
        hint = (
            f"give {profiles.KUBERNETES}, {profiles.FAULTS}, or a file of the kind StressProfile; "
            "use --config for kube-burner's files"
        )
        raise CommandError(f"cannot read the profile: {error}", hint=hint, code=USAGE) from None


def _config(file: str, overrides: Sequence[str], limits: profiles.Profile) -> configs.Config:
    source = click.get_current_context().get_parameter_source
    unused = [f"--{name}" for name in PLAN_OPTIONS if source(name) != ParameterSource.DEFAULT]
    if unused := unused + ["a profile with objects"] * bool(limits.objects):
        raise CommandError(f"--config cannot be combined with {unused[0]}", code=USAGE)
    try:
        return configs.read(Path(file), overrides)
    except ValueError as error:
        hint = "docs/stress.md lists the supported fields and functions"
        raise CommandError(str(error), hint=hint, code=USAGE) from None


def _experiment(name: str, faults: str | None, duration_s: float) -> list[str]:
    """Return the command that runs the `--faults` experiment.

    The experiment is validated here, so that errors appear before the cluster is filled.
    """
    if faults is None:
        return []
    duration = f"{duration_s:.10g}s"
    experiment_files.read(experiment_files.find(faults), duration)
    options = ["--name", name, "--duration", duration, "-o", "json"]
    return [sys.executable, "-P", "-m", "cluster.cli", "chaos", "run", *options, "--", faults]


@contextlib.contextmanager
def _own_run(cluster: ClusterSpec, progress: Progress) -> Iterator[str]:
    """Register a new stress test run and yield its ID.

    Objects left by earlier runs are deleted on entry, and this run's objects are deleted on exit.
    """
    journal = Journal(Path(cluster.path(JOURNAL)))

    def remove(title: str) -> None:
        with progress.step(title):
            for problem in with_api(cluster, journal.remove_objects):
                click.echo(f"raykube: warning: {problem}", err=True)

    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(journal.locked())
        except BlockingIOError:
            text = f"another stress test is running on cluster {cluster.name}"
            raise CommandError(text, hint="wait for it to finish") from None
        if journal.run_ids():
            remove("Removing the objects of an earlier run")
        stack.callback(remove, "Removing the run's objects and nodes")
        yield journal.begin()


async def _until_stopped(
    cluster: ClusterSpec, run_id: str, workload: runner.Workload, progress: Progress,
    record: runs.Run,
) -> Row:  # fmt: skip
    """Run the workload. On Ctrl-C, stop early and return the measurements collected so far."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    return await runner.run(cluster.path("kubeconfig"), run_id, workload, progress.say, record)


def _summary(result: Row) -> str:
    rows = [("verdict", result["verdict"]), *(("", reason) for reason in result["reasons"])]
    rows += [("warning", text) for text in result["warnings"]]
    rows += [
        (text, f"{result['figures'][key]:,}{unit}") for key, text, unit in verdict.cards(result)
    ]
    for row in result["objectives"]:
        value = "" if row["measured"] is None else f"{row['measured']:g} {row['unit']} "
        text = f"{row['name']}: {value}(limit: {row['limit']:g} {row['unit']})"
        rows.append((f"objective {summaries.objective_result(row)}", text))
    return lines(rows)
