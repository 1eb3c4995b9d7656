"""Runs the experiments of examples/databases and their controls, side by side in namespaces.

On a cluster that has the images of `database_images`, with kubectl on the PATH, run:

    .venv/bin/python tests/behaviour/support/database_examples.py DIRECTORY ROUNDS [NAMESPACE...]
"""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from cluster.lab.chaos import execution
from cluster.lab.chaos.spec import experiment

EXAMPLES = Path(__file__).parents[3] / "examples/databases"
Edit = tuple[str, str]


class Case(NamedTuple):
    file: str
    failure: str = ""
    """A pattern for the reason of the failure. Empty for a control, which must pass."""
    edit: Edit = ("", "")

    def __str__(self) -> str:
        return self.file + " (control)" * (not self.failure)

    def holds(self, result: dict[str, Any]) -> bool:
        if not self.failure:
            return result["verdict"] == "Passed"
        return result["verdict"] == "Failed" and bool(
            re.search(self.failure, str(result["reasons"]))
        )


LOST = "acknowledged writes were lost"
CASES = {
    "redis": [Case("redis-split-brain", LOST)],
    "redis-wait": [Case("redis-split-brain", edit=("wait: 0", "wait: 1"))],
    "postgres": [
        Case("postgres-power-cut"),
        Case("postgres-fsync-error", "PANIC|could not fdatasync"),
        Case("postgres-fsync-error", edit=("errno: 5", "delay: 10ms")),
    ],
    "postgres-unsafe": [Case("postgres-power-cut", LOST)],
    "etcd": [
        Case("etcd-slow-fsync", r"wal_fsync_duration_seconds averages 0\.[5-9]"),
        Case("etcd-slow-fsync", edit=("delay: 700ms", "delay: 1ms")),
        Case("etcd-stale-reads", "after the newer value"),
    ],
    "etcd-other": [
        Case("etcd-stale-reads", edit=("serializable: true", "serializable: false")),
        Case("etcd-lock", "two holders"),
        Case("etcd-lock", edit=("ttl: 3", "ttl: 20")),
    ],
    "patroni": [Case("patroni-failover", LOST)],
    "patroni-sync": [Case("patroni-failover")],
}
"""By namespace, whose first word names the application."""
MANIFEST_EDITS = {
    "postgres-unsafe": ('value: "on"', 'value: "off"'),
    "patroni-sync": ("synchronous_mode: false", "synchronous_mode: true"),
}


def source(file: str, namespace: str, edit: Edit) -> str:
    text = (EXAMPLES / f"{file}.yaml").read_text()
    assert edit[0] in text
    pattern = r"(namespace: |kind: Namespace\nmetadata: {name: )\w+"
    return re.sub(pattern, rf"\g<1>{namespace}", text.replace(*edit))


def manifests(namespace: str) -> str:
    return source(namespace.partition("-")[0], namespace, MANIFEST_EDITS.get(namespace, ("", "")))


async def _kubectl(*arguments: str, text: str = "") -> None:
    options: Any = {"input": text, "text": True, "check": True, "stdout": subprocess.DEVNULL}
    await asyncio.to_thread(subprocess.run, ["kubectl", *arguments], **options)


async def _wait_ready(namespace: str, timeout: str = "10m") -> None:
    await _kubectl("-n", namespace, "rollout", "status", "statefulset", f"--timeout={timeout}")


async def _replace_if_unhealthy(namespace: str) -> None:
    """Keep the runs independent: a server that never rejoins would spoil all later runs."""
    try:
        await _wait_ready(namespace, "3m")
    except subprocess.CalledProcessError:
        print("REPLACING", namespace, "which has not recovered", flush=True)
        logs = ["kubectl", "-n", namespace, "logs", "--selector=app", "--prefix", "--tail=80"]
        await asyncio.to_thread(subprocess.run, logs)
        await _kubectl("delete", "namespace", namespace)
        await _kubectl("apply", "-f-", text=manifests(namespace))
        await _wait_ready(namespace)


async def run(directory: str, rounds: int, namespaces: list[str]) -> Counter[Case]:
    """Return how often each case had the expected result. KUBECONFIG must name the cluster."""
    counts = Counter({case: 0 for namespace in namespaces for case in CASES[namespace]})

    async def run_in(namespace: str) -> None:
        for seed in range(rounds):
            for case in CASES[namespace]:
                text = source(case.file, namespace, case.edit)
                parsed = experiment.read(yaml.safe_load(text), str(EXAMPLES))
                request = execution.Request(parsed, seed, text.encode(), f"chaos run {case}")
                result = await execution.perform(directory, request, lambda _: None)
                counts[case] += case.holds(result)
                details = result["reasons"] or [each["summary"] for each in result["histories"]]
                mark = "ok" if case.holds(result) else "UNEXPECTED"
                print(mark, case, result["run"], result["verdict"], *details, flush=True)
                await _replace_if_unhealthy(namespace)

    await _kubectl("apply", "-f-", text="\n---\n".join(map(manifests, namespaces)))
    for namespace in namespaces:
        await _wait_ready(namespace)
    await asyncio.gather(*map(run_in, namespaces))
    return counts


if __name__ == "__main__":
    totals = asyncio.run(run(sys.argv[1], int(sys.argv[2]), sys.argv[3:] or [*CASES]))
    print(*(f"{count} of {sys.argv[2]}: {case}" for case, count in totals.items()), sep="\n")
