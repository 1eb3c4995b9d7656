"""`raykube stress`: simulated nodes, pods that come and go on them, and a verdict."""

from __future__ import annotations

import asyncio
import json
import shlex
import signal
import sys
from datetime import datetime
from importlib import metadata
from pathlib import Path

import click

from cluster.chaos import report as reports
from cluster.chaos.verdict import PASSED, Row
from cluster.cli import clusters, experiment_files, simulate
from cluster.cli.errors import FAILED, USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.client import Client, ClientError
from cluster.compose import ClusterSpec
from cluster.kubelet.simulated import registration
from cluster.kubelet.simulated.nodes import CAPACITY, Model
from cluster.machinery.status import ApiError
from cluster.stress import profile as profiles
from cluster.stress import runner
from cluster.stress.load import LABEL, NAMESPACE, Plan

PREFIX = "stress"
MODEL = Model(
    CAPACITY["cpu"], CAPACITY["memory"], int(CAPACITY["pods"]), [], [(LABEL, "true")], True, []
)
CARDS = (
    ("secondsUntilFull", "until all pods were there", " s"),
    ("podsStarted", "pods started", ""),
    ("podStartP99Seconds", "start of a pod, 99th percentile", " s"),
    ("writeP99Seconds", "writes, 99th percentile", " s"),
    ("readP99Seconds", "reads, 99th percentile", " s"),
    ("listP99Seconds", "lists, 99th percentile", " s"),
    ("failedRequests", "requests failed", ""),
    ("acknowledgedWrites", "writes of the experiment", ""),
    ("lostWrites", "of them lost", ""),
    ("longestOutageSeconds", "longest outage", " s"),
)


def run(
    name: str, nodes: int, pods: int, churn: float, watchers: int, duration: float,
    faults: str | None, profile: str | None, report: str | None, output: str,
) -> None:  # fmt: skip
    """Raises CommandError unless it passed."""
    limits = _profile(profile or (profiles.FAULTS if faults else profiles.KUBERNETES))
    plan = Plan(pods, churn, watchers, duration, _experiment(name, faults, duration))
    cluster, progress = clusters.load(name), Progress(quiet=output == "json")
    about = _about(cluster, nodes, plan, {"--faults": faults, "--profile": profile})
    try:
        simulate.add(cluster, nodes, MODEL, PREFIX, simulate.WAIT_S, progress)
        result = _perform(cluster, plan, limits, progress) | about
        click.echo(json.dumps(result, indent=2) if output == "json" else _told(result))
        if report:
            Path(report).write_text(reports.page(result, _cards(result)), encoding="utf-8")
    finally:
        _remove_nodes(cluster)
    if result["verdict"] != PASSED:
        raise CommandError(f"stress test: {result['verdict'].lower()}", code=FAILED)


def _profile(name: str) -> profiles.Profile:
    try:
        return profiles.read(name)
    except (OSError, ValueError) as error:
        hint = f"give {profiles.KUBERNETES}, {profiles.FAULTS}, or a file of the kind StressProfile"
        raise CommandError(f"cannot read the profile: {error}", hint=hint, code=USAGE) from None


def _experiment(name: str, faults: str | None, duration_s: float) -> list[str]:
    """The command. A mistake in the file is told now, not after the cluster was filled."""
    if faults is None:
        return []
    duration = f"{duration_s:.10g}s"
    experiment_files.read(experiment_files.find(faults), duration)
    options = ["--name", name, "--duration", duration, "-o", "json"]
    return [sys.executable, "-P", "-m", "cluster.cli", "chaos", "run", *options, "--", faults]


def _about(cluster: ClusterSpec, nodes: int, plan: Plan, options: dict[str, str | None]) -> Row:
    command = f"raykube stress --nodes {nodes} --pods {plan.pods} --churn {plan.churn_per_s:g}/s"
    command += f" --watchers {plan.watchers} --duration {plan.duration_s:g}s"
    command += "".join(f" {name} {shlex.quote(value)}" for name, value in options.items() if value)
    text = f"{plan.pods:,} pods on {nodes:,} simulated nodes"
    return {
        "experiment": "Stress test", "command": command,
        "description": f"{text}; each second {plan.churn_per_s:g} are replaced",
        "cluster": cluster.name, "started": f"{datetime.now():%Y-%m-%d %H:%M:%S}",
        "version": f"raykube {metadata.version('raykube')}",
    }  # fmt: skip


def _cards(result: Row) -> list[tuple[str, str, str]]:
    return [card for card in CARDS if card[0] in result["figures"]]


def _perform(
    cluster: ClusterSpec, plan: Plan, profile: profiles.Profile, progress: Progress
) -> Row:
    """Ctrl-C ends it with what it has."""

    async def until_stopped() -> Row:
        task = asyncio.current_task()
        assert task is not None
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, task.cancel)
        return await runner.run(cluster.path("kubeconfig"), plan, profile, progress.say)

    try:
        return asyncio.run(until_stopped())
    except TimeoutError:
        text = "the stress test cannot begin: no controller made its service account"
        raise CommandError(text, hint=f"see `raykube status --name {cluster.name}`") from None
    except (ApiError, ClientError) as error:
        hint = f"if an earlier test has left it: kubectl delete namespace {NAMESPACE}"
        is_taken = isinstance(error, ApiError) and error.reason == "AlreadyExists"
        text = f"the stress test cannot begin: {error}"
        raise CommandError(text, hint=hint if is_taken else "") from error


def _remove_nodes(cluster: ClusterSpec) -> None:
    async def work(client: Client) -> None:
        found = await registration.simulated(client)
        own = [n["metadata"]["name"] for n in found if LABEL in n["metadata"]["labels"]]
        await registration.remove(client, own)

    simulate.with_api(cluster, work)


def _told(result: Row) -> str:
    rows = [("verdict", result["verdict"]), *(("", reason) for reason in result["reasons"])]
    for name, text, unit in _cards(result):
        value = result["figures"][name]
        rows.append((text, "not known" if value is None else f"{value:,}{unit}"))
    return lines([tuple(map(str, row)) for row in rows])
