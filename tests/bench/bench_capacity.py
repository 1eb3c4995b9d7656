"""CPU time and memory per node, lease update and pod: the inputs of the capacity model.

usage: scripts/bench capacity [--nodes 5000] [--pods 10000,100000] [--duration 60] [leases] [pods]

leases: simulated nodes without pods. pods: `raykube stress --churn 20/s` on a new cluster for each
number of pods, with its verdict. Memory is the resident memory of the components; `used_mb` is the
growth of the host's memory in use, which includes Ray and the load generator.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import subprocess
import sys
import time
from collections.abc import Mapping
from typing import Any

from figures import tell
from whole import MACHINE, Usage, Whole, cpu_s, used_mb, whole

from cluster.lab.results import runs
from cluster.machinery import meta

SECTIONS = ("leases", "pods")
LEASES_S = 120.0
"""More than twice the time after which a node without heartbeats is marked as not Ready."""
UNTAINTED_S = 300.0
STARTED = re.compile(r"(\d+) pods started")


def _each(totals: Mapping[str, float], count: float) -> dict[str, float]:
    """Divide seconds or megabytes by `count`, and return milliseconds or kilobytes."""
    own = {kind: total for kind, total in totals.items() if kind != MACHINE}
    return {kind: round(total / count * 1e3, 3) for kind, total in own.items()}


def _grown(before: Mapping[str, float], after: Mapping[str, float]) -> dict[str, float]:
    return {kind: size - before.get(kind, 0.0) for kind, size in after.items()}


async def _wait_for_untainting(cluster: Whole) -> None:
    """Wait for the removal of new nodes' not-ready taints, which is not part of the idle load."""
    deadline_s = time.monotonic() + UNTAINTED_S
    while (
        b'"node.kubernetes.io/not-ready"' in (await cluster.client.raw("GET", "/api/v1/nodes")).body
    ):
        if time.monotonic() > deadline_s:
            print(
                "some nodes are still tainted, so the costs include their updates", file=sys.stderr
            )
            return
        await asyncio.sleep(5)


async def leases(cluster: Whole, nodes: int) -> None:
    cluster.client, empty = cluster.new_client(), cluster.memory_mb()
    cluster.raykube("nodes", "simulate", str(nodes))
    await _wait_for_untainting(cluster)
    before, began_s = await cluster.usage(), time.time()
    await asyncio.sleep(LEASES_S)
    spent = (await cluster.usage()).since(before)
    updates = spent.requests["PUT", "leases"]
    costs = _each(spent.cpu_s, updates)
    rate = round(updates / LEASES_S)
    tell("CPU per lease update", "ms", sum(costs.values()), None, per_s=rate, ms_of=costs)
    sizes = _each(_grown(empty, cluster.memory_mb()), nodes)
    tell("memory per node", "kB", sum(sizes.values()), None, nodes=nodes, kb_of=sizes)
    listed = (await cluster.client.list("nodes"))["items"]
    steady = sum(_is_ready_since(node, began_s) for node in listed)
    tell("nodes that stayed Ready", "nodes", steady, None, nodes=nodes)
    await cluster.client.close()


def _is_ready_since(node: meta.Object, since_s: float) -> bool:
    ready = meta.condition(node, "Ready") or {}
    return ready.get("status") == "True" and meta.parse_time(ready["lastTransitionTime"]) <= since_s


async def _result(cluster: Whole, process: asyncio.subprocess.Process) -> dict[str, Any]:
    """Wait for the result file, which a stress test writes after it has printed its summary."""
    while True:
        has_exited = process.returncode is not None
        for path in runs.directory(cluster.folder, runs.STRESS_DIRECTORY).glob(f"*/{runs.RESULT}"):
            return json.loads(path.read_bytes())
        if has_exited:
            raise SystemExit("the stress test has no result; see its output above")
        await asyncio.sleep(0.1)


async def pods(cluster: Whole, nodes: int, count: int, duration_s: int, unused_mb: int) -> None:
    """Run a stress test, and measure from its first progress line until all pods have started."""
    cluster.client = cluster.new_client()
    load = ("--nodes", nodes, "--pods", count, "--churn", "20/s", "--duration", f"{duration_s}s")
    process = await asyncio.create_subprocess_exec(
        *cluster.command("stress", *map(str, load)),
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=cluster.environment,
    )  # fmt: skip
    marks: list[tuple[int, float, Usage, dict[str, float]]] = []
    peak_mb = 0
    try:
        async for data in process.stdout:
            print(line := data.decode().rstrip(), file=sys.stderr, flush=True)
            peak_mb = max(peak_mb, used_mb() - unused_mb)
            found = STARTED.match(line)
            if found and (not marks or (len(marks) == 1 and int(found[1]) >= count)):
                usage = await cluster.usage()
                usage = Usage({**usage.cpu_s, "load generator": cpu_s(process.pid)}, {})
                marks.append((int(found[1]), time.monotonic(), usage, cluster.memory_mb()))
            if "failed requests:" in line:  # The last line of the result. `down` removes the rest.
                break
        result = await _result(cluster, process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()
        await cluster.client.close()
    facts = {"nodes": nodes, "pods": count, "verdict": result["verdict"]}
    for row in result["objectives"]:
        if row["measured"] is not None:
            tell(row["name"], row["unit"], row["measured"], None, limit=row["limit"], **facts)
    tell("peak memory growth of the host", "MB", peak_mb, None, **facts)
    if len(marks) < 2 or marks[0][0] >= count:
        print("no costs per pod: the pods started too quickly, or not at all", file=sys.stderr)
        return
    (first, began_s, before, empty), (last, ended_s, after, full) = marks
    costs = _each(after.since(before).cpu_s, last - first)
    rate = round((last - first) / (ended_s - began_s))
    tell("CPU per pod", "ms", sum(costs.values()), None, per_s=rate, ms_of=costs, **facts)
    sizes = _each(_grown(empty, full), last - first)
    tell("memory per pod", "kB", sum(sizes.values()), None, kb_of=sizes, used_mb=peak_mb, **facts)


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--pods", default="10000,100000")
    parser.add_argument("--duration", type=int, default=60)
    parser.add_argument("sections", nargs="*")
    asked = parser.parse_args()
    if unknown := set(asked.sections) - set(SECTIONS):
        parser.error(f"unknown section {unknown.pop()}")
    if "leases" in (asked.sections or SECTIONS):
        with whole("--nodes", "0") as cluster:
            asyncio.run(leases(cluster, asked.nodes))
    if "pods" in (asked.sections or SECTIONS):
        for count in map(int, asked.pods.split(",")):
            unused_mb = used_mb()
            with whole("--nodes", "0") as cluster:
                asyncio.run(pods(cluster, asked.nodes, count, asked.duration, unused_mb))


if __name__ == "__main__":
    main()
