"""The API server compared with kube-apiserver: throughput, latency, fan-out, CPU time and memory.

usage: scripts/bench api [--peer KUBECONFIG] [--rounds 3] [--seconds 4] [--alone] [--api-servers 1]
                         [--only GROUP...]

--peer is the kubeconfig of a kube-apiserver on this host, with an administrator's client
certificate. Each round sends each load to both servers in turn, and the medians are printed.
--alone stops raykube's controller managers and schedulers, for a peer that has none. Requests use
TLS, tokens and authorization.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
import tempfile
from functools import partial
from pathlib import Path

import everyday_loads
from api_sides import CONNECTIONS, Side, Turns, alternate, parser, sides
from pods import pod
from watchers import compile_reader

from actors.seams import system_seams
from cluster.client import Client

WATCHERS = (100, 1000)
WATCHED = 50
"""The number of pods that each watcher watches."""
STATUS = json.dumps({"status": {"message": "request #", "phase": "Pending"}})
NOW = json.dumps({"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 0})


async def run(side: Side, seconds: float) -> Turns:
    """All loads, in a namespace of their own."""
    side.load("creates alone", seconds / 2, "POST", "pods", pod("alone-@"), connections=1)
    yield 0
    # The outcome of wrk's last requests is unknown.
    made = side.load("creates", seconds, "POST", "pods", pod("pod-@")) - CONNECTIONS
    yield 0
    side.load("gets", seconds, "GET", "pods/pod-@", limit=made)
    yield 0
    side.load("gets alone", seconds / 2, "GET", "pods/pod-@", limit=made, connections=1)
    count = await side.count(f"/api/v1/namespaces/{side.namespace}/pods")
    for name, query in (("lists", ""), ("lists at any revision", "?resourceVersion=0")):
        yield 0
        side.load(name, seconds / 2, "GET", f"pods{query}", connections=1, per=count)
    yield 0
    side.load("status patches", seconds, "PATCH", "pods/pod-@/status", STATUS, limit=made)
    for watchers in WATCHERS:
        yield 0
        await _watch(side, watchers, seconds)
    yield 0
    side.note_memory("memory")
    side.load("deletes", seconds, "DELETE", "pods/pod-@", NOW, limit=made)


async def _watch(side: Side, watchers: int, seconds: float) -> None:
    """All watch some pods while their statuses are patched."""
    client = Client(side.config, system_seams(), "bench")
    for number in range(1, WATCHED + 1):
        made = pod(f"watched-{watchers}-{number}", watchers)
        await client.create("pods", made, side.namespace)
    await client.close()
    target = f"/api/v1/namespaces/{side.namespace}/pods?watch=1&resourceVersion=0"
    target += f"&labelSelector=watched%3D{watchers}"
    path = f"pods/watched-{watchers}-@/status"
    change = partial(side.load, "", seconds, "PATCH", path, STATUS, limit=WATCHED)
    await side.watch(f"deliveries to {watchers} watchers", target, watchers, WATCHED, change)


async def measure(found: list[Side], rounds: int, seconds: float, groups: list[str]) -> None:
    with everyday_loads.serving_webhooks(found[0].folder) as hook:
        loads = {
            "pods": run,
            **everyday_loads.groups(hook, await everyday_loads.template(found[0])),
        }
        for number in range(rounds):
            for group in groups:
                for side in found:
                    await side.prepare(f"bench-{os.getpid()}-{number}-{group}")
                await alternate([loads[group](side, seconds) for side in found])
            print(f"{number + 1} of {rounds} rounds", file=sys.stderr)
            for key in found[0].figures:
                values = (f"{side.figures[key][-1]:.5g}" for side in found)
                print(f"  {', '.join(key)}:", *values, file=sys.stderr)


def main() -> None:
    options = parser((__doc__ or "").partition("usage: ")[2])
    options.add_argument("--rounds", type=int, default=3)
    groups = ["pods", *everyday_loads.GROUPS]
    options.add_argument("--only", nargs="+", choices=groups, default=groups)
    asked = options.parse_args()
    with tempfile.TemporaryDirectory(prefix="rk-") as home:
        compile_reader(Path(home))
        with sides(asked, Path(home)) as found:
            asyncio.run(measure(found, asked.rounds, asked.seconds, asked.only))


if __name__ == "__main__":
    main()
