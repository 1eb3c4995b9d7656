"""Scheduling end to end in whole clusters: from the creation of pods to their bindings."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import statistics
import time
import urllib.parse
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import uvloop
from figures import tell
from http1 import Http1, run_all
from scheduling_cases import FULL, LOW, PREEMPTING, Case, Kind, node
from whole import MACHINE, Reached, Usage, Whole, whole

from actors import collector
from cluster.client import ClientError
from cluster.client.config import ClientConfig
from cluster.kubelet.simulated.nodes import Model
from cluster.kubelet.simulated.registration import register
from release.host import wait_until_idle

CONNECTIONS = 32
CLEANUP_TIMEOUT_S = 1800
ZONES = tuple(f"zone-{number}" for number in range(10))
MEASURED = "raykube.dev/measured"
NODES = "/api/v1/nodes"
MERGE = "application/merge-patch+json"
UNTAINTED = {"spec": {"taints": None}}
CLASSES = {LOW.priority: "low", PREEMPTING.priority: "high"}
"""PriorityClasses by value."""


@dataclass(frozen=True)
class Measured:
    pods: int
    bound_per_s: float
    created_per_s: float
    spent: Usage


class Bench:
    """The end-to-end benchmark. With no `fleets`, nodes are bare objects whose pods never run."""

    def __init__(self, cluster: Reached, nodes: int, most: int, fleets: int = 0) -> None:
        self._cluster, self._nodes, self._most, self._fleets = cluster, nodes, most, fleets
        config = ClientConfig.from_kubeconfig(cluster.kubeconfig)
        url = urllib.parse.urlsplit(config.servers[0])
        self._context = config.tls()
        self._host, self._port = str(url.hostname), int(url.port or 443)
        self._links: list[Http1] = []
        self._bare: list[str] = []
        """URL paths of the nodes that exist only as objects."""
        self._made = 0

    async def begin(self) -> None:
        self._cluster.client = self._cluster.new_client()
        pending = await self._cluster.client.list("pods", field_selector="spec.nodeName=", limit=1)
        if pending["items"]:
            raise SystemExit("the peer has pending pods, which would slow it down: use a new peer")
        await self._connect()
        for value, name in CLASSES.items():
            made = {
                "apiVersion": "scheduling.k8s.io/v1",
                "kind": "PriorityClass",
                "metadata": {"name": name},
                "value": value,
            }
            await self._cluster.client.create("priorityclasses.scheduling.k8s.io", made)
        await self._register()

    async def _connect(self) -> None:
        """Reconnect before each load, since servers close idle connections."""
        assert self._context is not None
        for link in self._links:
            link.close()
        self._links = [
            await Http1.connect(self._host, self._port, self._context) for _ in range(CONNECTIONS)
        ]

    async def end(self) -> None:
        """Clean up, leaving the cluster as it was."""
        for name in CLASSES.values():
            await self._cluster.client.delete("priorityclasses.scheduling.k8s.io", name)
        if self._bare:
            await self._connect()
            gone = (self._request("DELETE", path, {}) for path in self._bare)
            await run_all(self._links, gone, 200)
        for link in self._links:
            link.close()
        await self._cluster.client.close()

    async def _register(self) -> None:
        if not isinstance(self._cluster, Whole) or not self._fleets:
            await self._register_bare()
            return
        names = [f"fleet-{number}" for number in range(self._fleets)]
        await register(self._cluster.client, self._nodes, Model(zones=ZONES), fleets=names)
        while sum(f.get("reported_ready", 0) for f in self._cluster.facts("fleet")) < self._nodes:
            await asyncio.sleep(0.2)

    async def _register_bare(self) -> None:
        """New nodes have the taint `not-ready`, and no controller removes it here."""
        made = [node(number) for number in range(self._nodes)]
        await run_all(self._links, (self._request("POST", NODES, each) for each in made), 201)
        self._bare = [f"{NODES}/{each['metadata']['name']}" for each in made]
        freed = (self._request("PATCH", path, UNTAINTED, MERGE) for path in self._bare)
        await run_all(self._links, freed, 200)

    async def measure(self, case: Case, space: str) -> Measured:
        await self._connect()
        async with self._namespace(space) as path:
            for kind, count in case.before:
                if there := count * self._nodes // FULL:
                    await self._create(path, self._pods(kind, there))
            await self._bound(space)
            count = min(self._most, case.count(self._nodes))
            await self._connect()
            before, start_s = await self._cluster.usage(), time.perf_counter()
            created = await self._create(path, self._mixed(case, count))
            await self._bound(space, f"{MEASURED}=true")
            duration_s = time.perf_counter() - start_s
            spent = (await self._cluster.usage()).since(before)
            await self._bound(space, f"{MEASURED}!=false")
        return Measured(count, count / duration_s, created, spent)

    def _mixed(self, case: Case, count: int) -> Iterator[dict[str, Any]]:
        """The measured pods, and those of the churn among them. Too large ones never fit."""
        for number, pod in enumerate(self._pods(case.measured[0], count, "true")):
            yield pod
            if case.churn and number % case.every == case.every - 1:
                yield from self._pods(case.churn, 1, "false" if case.hopeless else "later")

    def _pods(self, kind: Kind, count: int, measured: str = "") -> Iterator[dict[str, Any]]:
        for _ in range(count):
            self._made += 1
            pod = kind.pod(f"pod-{self._made}", "")
            pod["spec"]["terminationGracePeriodSeconds"] = 0
            if priority := pod["spec"].pop("priority"):
                pod["spec"]["priorityClassName"] = CLASSES[priority]
            if measured:
                pod["metadata"]["labels"][MEASURED] = measured
            yield pod

    async def _create(self, path: str, pods: Iterable[dict[str, Any]]) -> float:
        """Create the pods and return the creation rate per second."""
        made = await run_all(self._links, (self._request("POST", path, p) for p in pods), 201)
        return made.per_s

    async def _bound(self, space: str, labels: str = "") -> None:
        """Wait until all matching pods are bound."""
        while True:
            page = await self._cluster.client.list(
                "pods", space, label_selector=labels, field_selector="spec.nodeName=", limit=1
            )
            if not page["items"]:
                return
            await asyncio.sleep(0.05)

    @contextlib.asynccontextmanager
    async def _namespace(self, name: str) -> AsyncIterator[str]:
        """Create a namespace and yield the URL path of its pods. Delete the pods afterwards."""
        client = self._cluster.client
        made = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        await client.create("namespaces", made)
        while not (await client.list("serviceaccounts", name))["items"]:
            await asyncio.sleep(0.1)
        path = f"/api/v1/namespaces/{name}/pods"
        yield path
        while (await client.list("pods", name, limit=1))["items"]:
            with contextlib.suppress(ClientError):  # Deleting many pods times out after a minute.
                await client.raw("DELETE", f"{path}?gracePeriodSeconds=0")
        await client.delete("namespaces", name)
        # Deleting the namespace's Events would otherwise take CPU time from the other cluster.
        async with asyncio.timeout(CLEANUP_TIMEOUT_S):
            selector = f"metadata.name={name}"
            while (await client.list("namespaces", field_selector=selector))["items"]:
                await asyncio.sleep(0.2)

    def _request(
        self, method: str, target: str, body: Any, kind: str = "application/json"
    ) -> bytes:
        content = json.dumps(body).encode()
        head = (
            f"{method} {target} HTTP/1.1",
            f"Host: {self._host}",
            "User-Agent: bench",
            "Accept: application/json",
            f"Content-Type: {kind}",
            f"Content-Length: {len(content)}",
        )
        return "\r\n".join([*head, "", ""]).encode() + content


def _tell(case: Case, own: Sequence[Measured], peer: Sequence[Measured], **facts: Any) -> None:
    """Report the medians of all rounds, and the resource usage of the last round."""
    last, count = own[-1], own[-1].pods
    all_ms = {kind: round(s * 1e3 / count, 2) for kind, s in last.spent.cpu_s.items()}
    others = all_ms.pop(MACHINE) - sum(all_ms.values())
    tell(
        f"cluster: {case.name}",
        "pods_per_s",
        statistics.median(each.bound_per_s for each in own),
        statistics.median(each.bound_per_s for each in peer) if peer else case.threshold,
        peer_is="the cluster of --peer" if peer else "threshold at 5,000 nodes",
        **facts,
        pods=count,
        creates_per_s=round(last.created_per_s),
        cpu_ms_per_pod={kind: ms for kind, ms in all_ms.items() if ms},
        cpu_ms_per_pod_of_others=round(max(0.0, others), 2),
        requests_per_pod={
            f"{verb} {resource}": round(made / count, 2)
            for (verb, resource), made in last.spent.requests.items()
            if made >= count / 10
        },
    )


async def _compare(
    sides: Sequence[Bench], cases: Sequence[Case], rounds: int, **facts: Any
) -> None:
    """In every round, run each case on our cluster and then on the peer, if any."""
    for side in sides:
        await side.begin()
    for number, case in enumerate(cases):
        found: list[list[Measured]] = [[] for _ in sides]
        for round_ in range(rounds):
            for side, measured in zip(sides, found, strict=True):
                if len(sides) > 1:  # The other scheduler may still be sending queued Events.
                    await asyncio.to_thread(wait_until_idle, sample_s=2)
                measured.append(await side.measure(case, f"bench-{os.getpid()}-{number}-{round_}"))
        own, *peers = found
        _tell(case, own, peers[0] if peers else (), **facts)
    for side in sides:
        await side.end()


@dataclass(frozen=True)
class Settings:
    fleets: int
    members: int
    most_pods: int
    """The maximum number of measured pods per case."""
    peer: str
    """The peer's kubeconfig. Its nodes are bare objects, so ours are too when it is set."""
    rounds: int


def run(nodes: int, cases: Sequence[Case], given: Settings) -> None:
    collector.calm()
    uvloop.install()
    fleets, most, peer = 0 if given.peer else given.fleets, given.most_pods, given.peer
    shape = ("--nodes", "0", "--fleets", str(fleets), "--members", str(given.members))
    with whole(*shape, *(() if fleets else ("--controllers", "*,-node-lifecycle"))) as cluster:
        sides = [Bench(cluster, nodes, most, fleets)]
        sides += [Bench(Reached(peer), nodes, most)] if peer else []
        asyncio.run(_compare(sides, cases, given.rounds, nodes=nodes, simulated=bool(fleets)))
