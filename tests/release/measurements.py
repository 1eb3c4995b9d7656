"""Writes the page of measurements from the output of the benchmarks. This module does no I/O."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, NamedTuple

_CONDITIONS = ("clients", "watchers", "nodes", "pods")


class Benchmark(NamedTuple):
    title: str
    command: str
    method: str
    peer: str = ""


BENCHMARKS = (
    Benchmark(
        "Default cluster",
        "scripts/bench startup",
        "starts 3 store members, an API server and 3 nodes. Results are medians of five starts.",
    ),
    Benchmark(
        "API server",
        "scripts/bench api --peer KUBECONFIG --rounds 5",
        "sends the same load to both servers in turn, with TLS and RBAC. Results are medians. A "
        "raykube API server uses one core, while kube-apiserver can use all cores.",
        "kube-apiserver",
    ),
    Benchmark(
        "Store",
        "scripts/bench store --rounds 5 gateway",
        "sends requests over etcd's protocol to three members with fsync on. Results are medians.",
        "etcd",
    ),
    Benchmark(
        "Scheduler",
        "scripts/bench scheduler --only cluster --nodes 1000 --peer KUBECONFIG --rounds 5",
        "measures from the first pod's creation to the last binding. Results are medians.",
        "kube-scheduler",
    ),
    Benchmark(
        "Without root",
        "scripts/bench profiles",
        "sends Redis GET requests from a Ray task to a pod on another emulated host.",
        "as root",
    ),
    Benchmark(
        "Capacity",
        "scripts/bench capacity",
        "fills 5,000 simulated nodes with pods, once for each size.",
    ),
)


def page(outputs: Sequence[str], commit: str, host: str) -> str:
    """Return Markdown. `outputs` has the output of each of `BENCHMARKS`."""
    sections, rates = [], []
    for benchmark, output in zip(BENCHMARKS, outputs, strict=True):
        rows = [json.loads(line) for line in output.splitlines() if line.startswith('{"figure"')]
        sections.append(_section(benchmark, rows))
        rates += [
            (row["ratio"], f"{_name(row)} ({benchmark.title})")
            for row in rows
            if row["ratio"] is not None and row["unit"].endswith(("per_s", "/s"))
        ]
    introduction = (
        f"# Measurements\n`scripts/release-check benchmarks` generated this page at commit "
        f"{commit[:8]}, on {host}. The cluster and the load generator shared the host."
    )
    if rates:
        introduction += " The lowest throughput ratio is {}x, for {}.".format(*min(rates))
    return "\n\n".join([introduction, *sections]) + "\n"


def _section(benchmark: Benchmark, rows: Sequence[dict[str, Any]]) -> str:
    columns = {"raykube": "raykube"}
    if benchmark.peer:
        columns |= {"peer": benchmark.peer, "ratio": "ratio"}
    table = [["measurement", "unit", *columns.values()], ["---"] * (2 + len(columns))]
    for row in rows:
        values = ["" if row[key] is None else f"{row[key]:,.10g}" for key in columns]
        table.append([_name(row), row["unit"].replace("_", " "), *values])
    lines = [f"## {benchmark.title}", f"`{benchmark.command}` {benchmark.method}", ""]
    return "\n".join([*lines, *(f"| {' | '.join(cells)} |" for cells in table)])


def _name(row: dict[str, Any]) -> str:
    return ", ".join([row["figure"], *(f"{row[key]} {key}" for key in _CONDITIONS if key in row)])
