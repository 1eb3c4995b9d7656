"""`raykube stress`: adds simulated nodes, runs a workload, prints the verdict, and cleans up."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
import signal
import sys
from collections.abc import Iterator, Sequence
from importlib import metadata
from pathlib import Path
from typing import cast

import click
import uvloop
from click.core import ParameterSource

from actors import collector
from actors.tasks import alongside
from cluster.cli.errors import FAILED, INTERRUPTED, USAGE, CommandError
from cluster.cli.experiments import (
    chaos_commands,
    experiment_files,
    stress_operator,
)
from cluster.cli.experiments.stress_targets import ExternalCluster, ManagedCluster, Target
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.client import Client
from cluster.lab.operator_tests.process import OperatorProcess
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
from cluster.lab.stress.manifests import pod_templates
from cluster.lab.stress.records import Load, StressJudgement, StressResult
from cluster.lab.stress.steady import SteadyLoad
from cluster.lab.stress.usage import keep_running
from cluster.lifecycle.api_client import with_kubeconfig

JOURNAL = "stress-runs"
PLAN_OPTIONS = ("pods", "churn", "watchers", "duration", "faults", "find_limit", "baseline")


def run(
    name: str, nodes: int, pods: int, churn: float, watchers: int, duration: float,
    faults: str | None, profile: str | None, config: str | None, overrides: Sequence[str],
    find_limit: str | None, baseline: str | None, report: str | None, junit: str | None,
    output: str, external: str | None, context: str | None,
) -> None:  # fmt: skip
    """Run a stress test and print its result. Raises CommandError unless the verdict is Passed."""
    _check_target(external, context)
    limits = _profile(profile or (profiles.FAULTS if faults else profiles.KUBERNETES))
    if faults and profile and profile != profiles.FAULTS:
        text = "the profile's objectives also apply during the faults"
        click.echo(f"raykube: {text}; spec.p99 and spec.failedRequestsPercent relax them", err=True)
    workload: runner.Workload
    load: Load = {}
    if config:
        workload = Jobs(_config(config, overrides, limits), limits)
        options = ["--config", config, *(word for each in overrides for word in ("--set", each))]
        description = f"The jobs of {Path(config).name}"
    else:
        if overrides:
            raise CommandError("--set needs --config", code=USAGE)
        # The built-in load would compete with the user's program, or fill real nodes.
        if limits.has_subject or external:
            pods, watchers = pods * _is_given("pods"), watchers * _is_given("watchers")
        plan = Plan(pods, churn, watchers, duration, _experiment(name, faults, duration))
        workload = _steady_load(plan, limits, find_limit)
        nodes = 0 if external else _node_count(nodes, workload, limits)
        options = f"--pods {pods} --churn {churn:g}/s --watchers {watchers}".split()
        options += ["--duration", f"{duration:g}s", *(["--faults", faults] if faults else ())]
        options += [] if find_limit is None else [f"--find-limit={find_limit}".rstrip("=")]
        options += ["--baseline", baseline] if baseline else ()
        description = _describe(workload, limits)
        load = workload.load() | {"--nodes": nodes}
    options += ["--profile", profile] if profile else ()
    target: Target
    if external and context:
        ray_address = click.get_current_context().params["ray_address"]
        target = ExternalCluster(external, context, ray_address, limits)
        options = ["--kubeconfig", external, "--context", context, *options]
        options += ["--ray-address", ray_address] if ray_address else ()
    else:
        target, options = ManagedCluster(name, nodes), ["--nodes", str(nodes), *options]
        description += f", with {nodes:,} simulated nodes" if nodes else ""
    workload.findings.warnings += target.limitations
    earlier = None if baseline is None else _baseline(target, baseline, load)
    about: Origin = {
        "experiment": "Stress test",
        "description": description,
        "command": shlex.join(["raykube", "stress", *options]),
        "cluster": target.name,
        "version": f"raykube {metadata.version('raykube')}",
    }
    progress = Progress(quiet=output == "json")
    with (
        _locked_journal(target) as journal,
        # The operator outlives the cleanup, because it may have to remove its finalizers.
        stress_operator.running(target, limits) as operator,
        _own_run(target, journal, operator, progress) as run_id,
        target.prepared(workload, run_id, 0 if config else watchers, progress),
        runs.begin(str(target.directory), about, b"", runs.STRESS_DIRECTORY) as record,
    ):
        if isinstance(workload, SteadyLoad):
            workload.monitor.process = operator
        collector.calm()  # A long garbage collection here would count as latency of the cluster.
        judged = uvloop.run(_until_stopped(target, run_id, workload, progress, record))
        result = cast(StressResult, {**judged, **record.about})
        if load:
            result["load"] = load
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
        code = INTERRUPTED if result["interrupted"] else FAILED
        raise CommandError(f"stress test: {result['verdict'].lower()}", code=code)


def _check_target(kubeconfig: str | None, context: str | None) -> None:
    if (kubeconfig is None) != (context is None) or context == "":
        hint = "the current context is never loaded, because it may be a production cluster"
        raise CommandError("give both --kubeconfig and --context", hint=hint, code=USAGE)
    for option in ("name", "nodes", "faults") if kubeconfig else ():
        if click.get_current_context().get_parameter_source(option) == ParameterSource.COMMANDLINE:
            raise CommandError(f"--{option} cannot be combined with --kubeconfig", code=USAGE)


def _is_given(option: str) -> bool:
    return click.get_current_context().get_parameter_source(option) != ParameterSource.DEFAULT


def _steady_load(plan: Plan, limits: profiles.Profile, find_limit: str | None) -> SteadyLoad:
    if not (plan.pods or limits.objects or limits.traffic):
        hint = "pass --pods, whose default is 0 with --kubeconfig, or --profile"
        raise CommandError(
            "--pods 0 needs a profile with objects or traffic", hint=hint, code=USAGE
        )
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


def _baseline(target: Target, run: str, load: Load) -> StressResult:
    file = Path(run)
    if not file.is_file():
        file = target.directory / runs.STRESS_DIRECTORY / run / runs.RESULT
    if not file.is_file():
        hint = "give the run's name that `raykube stress` printed, or its output with `-o json`"
        raise CommandError(f"no result {run!r}", hint=hint, code=USAGE)
    earlier = cast(StressResult, chaos_commands.read_result("", str(file), runs.STRESS_DIRECTORY))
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
        hint = "`raykube docs stress` lists the supported fields and functions"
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
def _locked_journal(target: Target) -> Iterator[Journal]:
    journal = Journal(target.directory / JOURNAL)
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(journal.locked())
        except BlockingIOError:
            text = f"another stress test is running on cluster {target.name}"
            raise CommandError(text, hint="wait for it to finish") from None
        yield journal


@contextlib.contextmanager
def _own_run(
    target: Target, journal: Journal, operator: OperatorProcess | None, progress: Progress
) -> Iterator[str]:
    """Register a new stress test run and yield its ID.

    Objects left by earlier runs are deleted on entry, and this run's objects are deleted on exit.
    """

    async def remove_objects(client: Client) -> list[str]:
        async with alongside(keep_running(operator)):
            return await journal.remove_objects(client)

    def remove(title: str) -> None:
        with progress.step(title), target.kubeconfig() as kubeconfig:
            for problem in with_kubeconfig(kubeconfig, remove_objects):
                click.echo(f"raykube: warning: {problem}", err=True)

    if journal.run_ids():
        remove("Removing the objects of an earlier run")
    try:
        yield journal.begin()
    finally:
        remove("Removing the run's objects")


async def _until_stopped(
    target: Target, run_id: str, workload: runner.Workload, progress: Progress,
    record: runs.Run,
) -> StressJudgement:  # fmt: skip
    """Run the workload. On Ctrl-C, stop early and return the measurements collected so far."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    is_external = isinstance(target, ExternalCluster)
    with target.kubeconfig() as kubeconfig:
        return await runner.run(
            kubeconfig, run_id, workload, progress.say, record, is_external=is_external
        )
