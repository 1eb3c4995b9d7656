"""Enforces the NetworkPolicies of a node's pods, or reports that they are not enforced."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import read
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, EventRecorder, Informer
from cluster.client.problem_events import ProblemEvents
from cluster.machinery import meta
from cluster.machinery.ip_families import IPV4
from cluster.machinery.isolation import Problem
from cluster.machinery.meta import Object
from cluster.netfilter import command, families
from cluster.proxy.modes import nftables
from cluster.proxy.policies.pods import Pod, Pods, seen
from cluster.proxy.policies.table import PolicyTable
from cluster.proxy.service_checks import NOT_PROGRAMMED

log = logging.getLogger(__name__)

_QUIET_S, _RETRY_S, _LOOK_S = 0.02, 5.0, 30.0
_KIND = {"kind": "NetworkPolicy", "apiVersion": "networking.k8s.io/v1"}
_MESSAGE = (
    "no traffic is refused: this cluster does not enforce network policies. One that is started by "
    "`raykube up --proxy-mode nftables` does, where its nodes are root's"
)


@dataclass(frozen=True, kw_only=True)
class NetworkPoliciesSettings:
    node_name: str
    """The node whose pods are protected."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    table: str = ""
    """The name of the kernel rules. Without it, policies are not enforced."""
    families: Sequence[str] = (IPV4,)
    """The IP families of pods."""


class NetworkPolicies:
    """The node component that enforces NetworkPolicies.

    If no table is configured or nftables is unavailable, it records a warning event on each policy
    instead.
    """

    address = None

    def __init__(self) -> None:
        self._changed = asyncio.Event()
        self._tasks = Tasks()
        self._problem = ""

    async def start(self, seams: Seams, config: Config) -> None:
        self._seams, self._tasks = seams, Tasks(seams.clock)
        settings = read(NetworkPoliciesSettings, config)
        self._node = settings.node_name
        self._tables = {
            family: PolicyTable(settings.table, self._node, family, seams.clock.now)
            for family in families.ALL
            if family.name in settings.families
        }
        client = ClientConfig.from_dict(settings.client)
        self._client = Client(client, seams, f"network-policies/{self._node}")
        self._events = EventRecorder(self._client, seams, "network-policies", self._node)
        self._events.start()
        self._problems = ProblemEvents(self._events)
        self._policies = Informer(self._client, "networkpolicies.networking.k8s.io")
        self._pods = Informer(self._client, "pods", compact=True)
        self._namespaces = Informer(self._client, "namespaces", metadata_only=True)
        lacking = settings.table and await asyncio.to_thread(nftables.why_not)
        if not settings.table or lacking:
            self._policies.subscribe(self._tell)
        else:
            self._policies.subscribe(lambda *_: self._changed.set())
            self._namespaces.subscribe(lambda *_: self._changed.set())
            self._pods.subscribe(self._on_pod)
            self._tasks.keep("network policies", self._run)
        self._policies.start()

    def _tell(self, kind: str, _old: Any, new: Any) -> None:
        if kind == "add":
            self._events.event(_KIND | new, "Warning", "NotEnforced", _MESSAGE)

    def _on_pod(self, _kind: str, old: Any, new: Any) -> None:
        """Trigger an update only if a field that policies use has changed."""
        if self._seen(old) != self._seen(new):
            self._changed.set()

    def _seen(self, pod: Any) -> list[Pod | None]:
        return [seen(pod, family.name) for family in self._tables] if pod else []

    async def _run(self) -> None:
        await self._policies.synced()
        if not self._policies.list():
            for family, table in self._tables.items():
                await asyncio.to_thread(command.delete_table, table.name, family)
        while not self._policies.list():
            self._changed.clear()
            await self._changed.wait()
        for informer in (self._pods, self._namespaces):  # Large, so started only when needed.
            informer.start()
            await informer.synced()
        while True:
            self._changed.clear()
            await self._apply()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_S if self._problem else _LOOK_S):
                    await self._changed.wait()
                await self._seams.clock.sleep(_QUIET_S)  # Changes come in bursts.

    async def _apply(self) -> None:
        policies, failure = self._policies.list(), ""
        closed: dict[str, str] = {}
        for family, table in self._tables.items():
            pods = Pods(self._pods.list(), self._namespaces.list(), family.name)
            try:
                closed |= await table.apply(policies, pods)
            except OSError as error:
                failure = f"failed to update the {family.name} network policy rules: {error}"
                log.warning(failure)
        self._problem = failure
        by_key = {meta.key(each): each for each in policies}
        self._problems.replace("policies", [self._closed(by_key[k], closed[k]) for k in closed])

    def _closed(self, policy: Object, error: str) -> Problem:
        message = (
            f"node {self._node} failed to program the policy, so it allows no traffic and its pods "
            f"stay isolated; simplify or split the policy. Cause: {error}"
        )
        return Problem(_KIND | policy, NOT_PROGRAMMED, message)

    async def stop(self) -> None:
        """Stop the component. The rules are kept, because pods outlive their node's actor."""
        await self._tasks.stop()
        for informer in (self._policies, self._pods, self._namespaces):
            await informer.stop()
        await self._events.stop()
        await self._client.close()

    async def health(self) -> Health:
        return Health(not self._problem, self._problem, {"policies": len(self._policies.list())})
