"""The benchmarks of a release, and the results in their output. This module does no I/O."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, NamedTuple

Row = dict[str, Any]


class Benchmark(NamedTuple):
    title: str
    command: str
    method: str
    peer: str = ""
    peer_mode: str = ""
    """The mode of `scripts/with-peer`, if the benchmark needs another peer than `--peer`."""


class Results(NamedTuple):
    commit: str
    host: Row
    rows: dict[str, list[Row]]
    """The lines of `figures.tell`, by the title of their benchmark."""


EVERYDAY = Benchmark(
    "Everyday tasks",
    "scripts/bench everyday --peer KUBECONFIG",
    "times kubectl commands on both clusters in turn. Each has three store members and one node "
    "with runc, on which the image is present. The peer has containerd and its default rate "
    "limits. Results are medians of three rounds. CPU time is that of the whole host.",
    "Kubernetes",
    "node",
)
UNLIMITED = EVERYDAY._replace(
    title="Everyday tasks without rate limits",
    method="is repeated with 5,000 requests per second allowed for the peer's controller manager, "
    "scheduler and kubelet. raykube's configuration is unchanged, so the differences between its "
    "times in the two tables show how much runs vary.",
    peer_mode="unlimited",
)
STARTUP = Benchmark(
    "Default cluster",
    "scripts/bench startup",
    "starts 3 store members, an API server and 3 nodes. Results are medians of five starts.",
)
CAPACITY = Benchmark(
    "Capacity",
    "scripts/bench capacity pods",
    "fills simulated nodes with pods, and then replaces 20 pods per second for a minute, once for "
    "each size. The verdict is that of a [stress test](../guides/stress.md). It depends on the "
    "CPU, because these loads can saturate a host with two cores.",
)
PROFILES = Benchmark(
    "Without root",
    "scripts/bench profiles",
    "sends Redis requests from a Ray task to a pod on another emulated host. `user` has user "
    "namespaces and `restricted` has none. Both relay traffic that stays in the kernel for root. "
    "Results are medians of five rounds.",
    "as root",
)
STORE = Benchmark(
    "Store",
    "scripts/bench store --rounds 5 gateway etcdctl keys",
    "compares three members with fsync on. Both stores get the same requests in etcd's protocol, "
    "except in the loads with native protocols, where raykube's store is called in its own "
    "protocol. etcdctl, which limits its request rate, and the restart run once. The other results "
    "are medians.",
    "etcd",
)
SCHEDULER = Benchmark(
    "Scheduler",
    "scripts/bench scheduler --only cluster --nodes 500 --pods 500 --peer KUBECONFIG --rounds 3",
    "measures from the first pod's creation to the last binding. Each round starts on an idle "
    "host. Results are medians. In such a burst, raykube writes most Events after the last "
    "binding, so their cost is not included, and a sustained rate would be lower.",
    "kube-scheduler",
)
API = Benchmark(
    "API server",
    "scripts/bench api --peer KUBECONFIG --rounds 3 --seconds 2",
    "sends the same load to both servers in turn, with TLS and RBAC. Rates are for concurrent "
    "clients and times for a single client. Results are medians, as single rounds can differ by a "
    "factor of two or more. A raykube API server uses one core, while kube-apiserver can use all "
    "cores.",
    "kube-apiserver",
)
KINDS = Benchmark(
    "Every kind",
    "scripts/bench kinds --peer KUBECONFIG --seconds 1",
    "sends dry-run creates of a small and a large generated object of each built-in kind, to both "
    "servers in turn, from 64 and from 4 clients. Each load runs once. Kinds that the peer does "
    "not serve are not compared.",
    "kube-apiserver",
)
BENCHMARKS = (EVERYDAY, UNLIMITED, STARTUP, CAPACITY, PROFILES, STORE, SCHEDULER, KINDS, API)
"""`API` is last, because it leaves thousands of pods in the peer."""


def read(outputs: Sequence[str], commit: str) -> Results:
    """Parse the output of each of `BENCHMARKS`. Raises ValueError unless they form one run."""
    hosts, rows = [], {}
    for benchmark, output in zip(BENCHMARKS, outputs, strict=True):
        hosts.append(_lines(output, "host"))
        rows[benchmark.title] = _lines(output, "figure")
        if not (hosts[-1] and rows[benchmark.title]):
            raise ValueError(f"the output of `{benchmark.command}` is incomplete")
        if hosts[-1] != hosts[0]:
            raise ValueError(f"the benchmarks ran on different hosts: {hosts[0]} and {hosts[-1]}")
        if benchmark.peer and not any(map(is_compared, rows[benchmark.title])):
            raise ValueError(f"`{benchmark.command}` has no results for its peer")
    return Results(commit, hosts[0][0]["host"], rows)


def _lines(output: str, first_key: str) -> list[Row]:
    return [json.loads(line) for line in output.splitlines() if line.startswith(f'{{"{first_key}"')]


def is_compared(row: Row) -> bool:
    """Whether the row has a rate or a duration for both sides, rather than a resource usage."""
    is_duration = row["unit"].split()[0] in ("s", "ms", "us") and "CPU" not in row["figure"]
    return bool(row["peer"]) and (_is_rate(row) or is_duration)


def speed(row: Row) -> float:
    """Return how many times as fast as the peer raykube is."""
    return float(row["raykube"] / row["peer"] if _is_rate(row) else row["peer"] / row["raykube"])


def _is_rate(row: Row) -> bool:
    return bool(row["unit"].endswith(("per s", "per_s", "/s")))
