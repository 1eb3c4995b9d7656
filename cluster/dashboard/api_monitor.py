"""Watches pods, nodes, workloads and warning events through one API server at a time.

The health probe and the watches use the same server, so a successful probe means that the data is
current. After a failure, everything is listed again from the next server, and the old data is kept
until then.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from actors.seams import Seams
from actors.tasks import alongside
from cluster.client import Client, ClientConfig, ClientError
from cluster.client.paths import resource_of
from cluster.client.reflector import Reflector
from cluster.dashboard import objects
from cluster.dashboard.state import State
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

PERIOD_S, PROBE_TIMEOUT_S, LIST_TIMEOUT_S = 0.25, 3.0, 30.0
WARNINGS_MAX = 5000
WORKLOADS = ("deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch")


class ApiMonitor:
    """Keeps the dashboard's Kubernetes objects up to date.

    `directory` holds the addresses and credentials that the feed has provided.
    """

    def __init__(self, state: State, seams: Seams, directory: Path) -> None:
        self._state, self._seams, self._directory = state, seams, directory
        self._client: Client | None = None

    @property
    def client(self) -> Client:
        """The client for the current API server.

        Raises ClientError while no API server responds.
        """
        if self._client is None:
            raise ClientError(self._state.api.problem or "connecting to the API server")
        return self._client

    async def run(self) -> None:
        """Watch the API servers until cancelled, moving to the next server after each failure."""
        for attempt in itertools.count():
            client = Client(
                self._config(attempt), self._seams, "raykube-dashboard", timeout_s=LIST_TIMEOUT_S
            )
            try:
                await self._probe(client)
                self._client = client
                await self._watch(client)
            except (ApiError, ClientError, TimeoutError) as error:
                self._state.api.problem = _describe(error)
            finally:
                self._client = None
                await client.close()
            await asyncio.sleep(PERIOD_S)

    def _config(self, attempt: int) -> ClientConfig:
        config = ClientConfig.from_kubeconfig(str(self._directory / "kubeconfig"))
        servers = [e for e in self._state.components.values() if e["kind"] == "api-server"]
        if self._state.supervisor.is_current(time.time()):
            servers = [entry for entry in servers if entry["ready"]] or servers
        urls = [f"https://{entry['addresses'][0]}" for entry in servers if entry["addresses"]]
        return replace(config, servers=(urls[attempt % len(urls)],)) if urls else config

    async def _probe(self, client: Client) -> None:
        """Probe the API server with a consistent read, which also tests the store.

        Errors propagate.
        """
        begun_s = time.time()
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                await client.list("namespaces", limit=1, metadata_only=True)
        except (ApiError, ClientError, TimeoutError) as error:
            self._state.api_probe.record(_describe(error), begun_s, time.time())
            raise
        self._state.api_probe.record("", begun_s, time.time())

    async def _watch(self, client: Client) -> None:
        state, reflectors = self._state, [*self._reflectors(client)]
        async with alongside(*(reflector.run() for reflector in reflectors)) as tasks:
            while True:
                done, _ = await asyncio.wait(tasks, timeout=PERIOD_S, return_when="FIRST_COMPLETED")
                for task in done:
                    task.result()
                await self._probe(client)
                for reflector in reflectors:
                    if reflector.last_error is not None:
                        raise reflector.last_error
                if all(reflector.version for reflector in reflectors):
                    state.api.succeeded(now_s := time.time())
                    pods = state.objects.pods.values()
                    state.ready_pods.add(now_s, sum(p.healthy and not p.finished for p in pods))

    def _reflectors(self, client: Client) -> Iterator[Reflector]:
        found = self._state.objects
        yield _reflector(client, "nodes", found.nodes, objects.node)
        yield _reflector(client, "pods", found.pods, objects.pod)
        yield _reflector(
            client, "events", found.warnings, objects.event, "type=Warning", WARNINGS_MAX
        )
        for name in WORKLOADS:
            reduce = partial(objects.workload, resource_of(name).kind)
            yield _reflector(client, name, found.workloads.setdefault(name, {}), reduce)


def _reflector(
    client: Client, name: str, table: dict[str, Any], reduce: Callable[[Object], Any],
    selector: str = "", most: int | None = None,
) -> Reflector:  # fmt: skip
    """Return a reflector that keeps `table` up to date, dropping the oldest entries beyond
    `most`.
    """

    def apply(change: str, item: Any) -> None:
        table.pop(item.key, None)
        if change != "DELETED":
            table[item.key] = item
        if most is not None and len(table) > most:
            del table[next(iter(table))]

    def replace_all(items: list[Any]) -> None:
        table.clear()
        for item in sorted(items, key=lambda each: each.at_s) if most else items:
            apply("ADDED", item)

    selectors = {"field_selector": selector}
    return Reflector(client, resource_of(name), "", selectors, replace_all, apply, reduce)


def _describe(error: Exception) -> str:
    return str(error) or f"no response within {PROBE_TIMEOUT_S:g} s"
