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
from cluster.cli.errors import FAILED, USAGE, CommandError
from cluster.cli.experiments import (
    chaos_commands,
    experiment_files,
    load_generators,
    stress_operator,
)
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.compose import ClusterSpec
from cluster.kubelet.simulated.nodes import Model
from cluster.lab.results import junit as junit_xml
from cluster.lab.results import runs
from cluster.lab.results.claims import PASSED
from cluster.lab.results.records import Origin
from cluster.lab.stress import baseline as baselines
from cluster.lab.stress import profile as profiles
from cluster.lab.stress import report as reports
from cluster.lab.stress import runner
from cluster.lab.stress.burner import config as configs
from cluster.lab.stress.burner.jobs import Jobs
from cluster.lab.stress.cleanup import Journal
from cluster.lab.stress.limit import LimitSearch
from cluster.lab.stress.load import Plan
from cluster.lab.stress.manifests import NODE_LABEL, pod_templates
from cluster.lab.stress.records import Row
from cluster.lab.stress.session import RUN_LABEL
from cluster.lab.stress.steady import SteadyLoad
from cluster.lifecycle.api_client import with_api
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.nodes import simulated_nodes

PREFIX, JOURNAL = "stress", "stress-runs"
MODEL = Model(labels=[(NODE_LABEL, "true"), ("node-role.kubernetes.io/worker", "")], tainted=True)
PLAN_OPTIONS = ("pods", "churn", "watchers", "duration", "faults", "find_limit", "baseline")


def run(
    name: str, nodes: int, pods: int, churn: float, watchers: int, duration: float,
    faults: str | None, profile: str | None, config: str | None, overrides: Sequence[str],
    find_limit: str | None, baseline: str | None, report: str | None, junit: str | None,
    output: str,
) -> None:  # fmt: skip
    """Run a stress test and print its result. Raises CommandError unless the verdict is Passed."""
    limits = _profile(profile or (profiles.FAULTS if faults else profiles.KUBERNETES))
    workload: runner.Workload
    load: Row = {}
    if config:
        workload = Jobs(_config(config, overrides, limits), limits)
        options = ["--config", config, *(word for each in overrides for word in ("--set", each))]
        description = f"The jobs of {Path(config).name}"
    else:
        if overrides:
            raise CommandError("--set needs --config", code=USAGE)
        if limits.has_subject:  # The built-in load would compete with the user's program.
            pods, watchers = pods * _is_given("pods"), watchers * _is_given("watchers")
        plan = Plan(pods, churn, watchers, duration, _experiment(name, faults, duration))
        workload = _steady_load(plan, limits, find_limit)
        nodes = _node_count(nodes, workload, limits)
        options = f"--pods {pods} --churn {churn:g}/s --watchers {watchers}".split()
        options += ["--duration", f"{duration:g}s", *(["--faults", faults] if faults else ())]
        options += [] if find_limit is None else [f"--find-limit={find_limit}".rstrip("=")]
        options += ["--baseline", baseline] if baseline else ()
        description = _describe(workload, limits)
        load = {"load": workload.load() | {"--nodes": nodes}}
    description += f", with {nodes:,} simulated nodes" * bool(nodes)
    earlier = None if baseline is None else _baseline(name, baseline, load["load"])
    options += ["--profile", profile] if profile else ()
    cluster = clusters.load(name)
    about: Origin = {
        "experiment": "Stress test", "description": description,
        "command": shlex.join(["raykube", "stress", "--nodes", str(nodes), *options]),
        "cluster": cluster.name, "started": f"{datetime.now():%Y-%m-%d %H:%M:%S}",
        "version": f"raykube {metadata.version('raykube')}",
    }  # fmt: skip
    progress = Progress(quiet=output == "json")
    with (
        _locked_journal(cluster) as journal,
        # The operator outlives the cleanup, because it may have to remove its finalizers.
        stress_operator.running(cluster, limits) as operator,
        _own_run(cluster, journal, progress) as run_id,
        load_generators.running(cluster, 0 if config else watchers, progress) as generators,
        runs.begin(cluster.folder, about, b"", runs.STRESS_DIRECTORY) as record,
    ):
        if isinstance(workload, SteadyLoad):
            workload.use_cluster(cluster.folder, generators)
            workload.monitor.process = operator
        if nodes:
            model = replace(MODEL, labels=[*MODEL.labels, (RUN_LABEL, run_id)])
            simulated_nodes.add(cluster, nodes, model, PREFIX, simulated_nodes.WAIT_S, progress)
        collector.calm()  # A long garbage collection here would count as latency of the cluster.
        result = uvloop.run(_until_stopped(cluster, run_id, workload, progress, record))
        result |= about | load | {"run": record.name}
        result = baselines.compared(result, earlier) if earlier else result
        summary = [*reports.rows(result), ("run", record.name)]
        click.echo(json.dumps(result, indent=2) if output == "json" else lines(summary))
        page = reports.page(result)
        record.finish(result, page)
        if report:
            Path(report).write_text(page, encoding="utf-8")
        if junit:
            Path(junit).write_bytes(junit_xml.of_results([result]))
    if result["verdict"] != PASSED:
        raise CommandError(f"stress test: {result['verdict'].lower()}", code=FAILED)


def _is_given(option: str) -> bool:
    return click.get_current_context().get_parameter_source(option) != ParameterSource.DEFAULT


def _steady_load(plan: Plan, limits: profiles.Profile, find_limit: str | None) -> SteadyLoad:
    if not (plan.pods or limits.objects or limits.traffic):
        raise CommandError("--pods 0 needs a profile with objects or traffic", code=USAGE)
    if find_limit is None:
        return SteadyLoad(plan, limits)
    if plan.experiment:
        raise CommandError("--find-limit cannot be combined with --faults", code=USAGE)
    try:
        return LimitSearch(plan, limits, find_limit)
    except ValueError as error:
        raise CommandError(f"--find-limit: {error}", code=USAGE) from None


def _node_count(nodes: int, workload: SteadyLoad, limits: profiles.Profile) -> int:
    has_pods = any(any(pod_templates(each.build(1))) for each in workload.sets)
    if has_pods and not nodes:
        raise CommandError("the test's pods need simulated nodes; raise --nodes", code=USAGE)
    return nodes if has_pods or _is_given("nodes") or not limits.has_subject else 0


def _describe(workload: SteadyLoad, limits: profiles.Profile) -> str:
    parts = [f"{s.count:,} {s.name} ({s.churn_per_s:g} replaced per second)" for s in workload.sets]
    parts += [f"{each.rate:g} requests per second to {each.name}" for each in limits.traffic]
    start = "A search for the limit, starting at " * isinstance(workload, LimitSearch)
    return start + ", ".join(parts)


def _baseline(name: str, run: str, load: Row) -> Row:
    earlier = chaos_commands.read_result(name, run, runs.STRESS_DIRECTORY)
    if problem := baselines.mismatch(earlier, load):
        hint = "record a new baseline with the same options"
        raise CommandError(f"{run} cannot be the baseline: {problem}", hint=hint, code=USAGE)
    return earlier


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
    unused = [f"--{name}".replace("_", "-") for name in PLAN_OPTIONS if _is_given(name)]
    unused += ["a profile with traffic or an operator"] * limits.has_subject
    if unused := unused + ["a profile with objects"] * bool(limits.objects):
        raise CommandError(f"--config cannot be combined with {unused[0]}", code=USAGE)
    try:
        return configs.read(Path(file), overrides)
    except ValueError as error:
        hint = "docs/guides/stress.md lists the supported fields and functions"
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
def _locked_journal(cluster: ClusterSpec) -> Iterator[Journal]:
    journal = Journal(Path(cluster.path(JOURNAL)))
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(journal.locked())
        except BlockingIOError:
            text = f"another stress test is running on cluster {cluster.name}"
            raise CommandError(text, hint="wait for it to finish") from None
        yield journal


@contextlib.contextmanager
def _own_run(cluster: ClusterSpec, journal: Journal, progress: Progress) -> Iterator[str]:
    """Register a new stress test run and yield its ID.

    Objects left by earlier runs are deleted on entry, and this run's objects are deleted on exit.
    """

    def remove(title: str) -> None:
        with progress.step(title):
            for problem in with_api(cluster, journal.remove_objects):
                click.echo(f"raykube: warning: {problem}", err=True)

    if journal.run_ids():
        remove("Removing the objects of an earlier run")
    try:
        yield journal.begin()
    finally:
        remove("Removing the run's objects and nodes")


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
