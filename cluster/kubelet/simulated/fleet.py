"""The fleet component: one process that acts as the kubelet of many simulated nodes.

It simulates every Node that is labelled with the fleet's name.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import read
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, Informer
from cluster.kubelet.serving.authorization import DelegatedAuthorization
from cluster.kubelet.serving.server import anybody
from cluster.kubelet.simulated import heartbeats, pods
from cluster.kubelet.simulated.behaviour import Rule
from cluster.kubelet.simulated.heartbeats import Heartbeats, Periods
from cluster.kubelet.simulated.nodes import FLEET
from cluster.kubelet.simulated.parsing import BehaviourError, rules
from cluster.kubelet.simulated.pods import Pods
from cluster.kubelet.simulated.server import SimulatedServer
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

RULES_NAMESPACE, RULES_NAME, RULES_KEY = "kube-system", "simulated-nodes", "behaviours.yaml"
"""The ConfigMap with the behaviour rules for pods. Changes apply immediately."""


@dataclass(frozen=True, kw_only=True)
class FleetSettings:
    name: str
    """The label value that selects the fleet's nodes."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    address: str
    """The IP address that all nodes of the fleet report."""
    port: int = 0
    """The port of the fleet's kubelet server. The default is any free port."""
    tls: Mapping[str, Any] | None = None
    """Serving certificate: the files `ca`, `cert` and `key`."""
    lease_s: float = Periods.lease_s
    """The duration of each node's Lease."""
    status_s: float = Periods.status_s
    """How often to report an unchanged status."""


class Fleet:
    """Acts as the kubelet of many simulated nodes.

    Heartbeats use separate API connections, so pod updates cannot delay them.
    """

    def __init__(self) -> None:
        self._stops: list[Callable[[], Awaitable[None]]] = []
        self._rules: tuple[Rule, ...] = ()
        self._begun = False
        self._failure = ""
        self.address: str | None = None

    async def start(self, seams: Seams, config: Config) -> None:
        settings = read(FleetSettings, config)
        self._name = settings.name
        client = self._client(seams, settings.client, pods.CONCURRENT)
        beating = self._client(seams, settings.client, heartbeats.CONCURRENT)
        self._nodes = Informer(
            client, "nodes", label_selector=f"{FLEET}={self._name}", compact=True
        )
        host = settings.address
        self._pods = Pods(client, seams, self._nodes, host, lambda: self._rules)
        tls = settings.tls or {}
        may = DelegatedAuthorization(client, seams, self._name).may if tls else anybody
        server = SimulatedServer(seams, self._pods, may)
        self._stops += [self._nodes.stop, self._pods.stop, server.stop]
        await server.start(host, settings.port, tls)
        self.address = f"{host}:{server.port}"
        periods = Periods(settings.lease_s, settings.status_s)
        self._beats = Heartbeats(beating, seams, self._nodes, (host, server.port), periods)
        self._stops.append(self._beats.stop)
        self._configured = Informer(
            client, "configmaps", RULES_NAMESPACE, field_selector=f"metadata.name={RULES_NAME}"
        )
        self._stops.append(self._configured.stop)
        self._tasks = Tasks(seams.clock)
        self._stops.append(self._tasks.stop)
        self._tasks.run("fleet", self._begin(), self._name)

    def _client(self, seams: Seams, servers: Config, concurrency: int) -> Client:
        config = ClientConfig.from_dict(servers)
        client = Client(config, seams, f"fleet/{self._name}", requests_at_once=concurrency)
        self._stops.append(client.close)
        return client

    async def _begin(self) -> None:
        """Start the heartbeats, and handle pods once the pods and rules have been listed.

        Listing many pods can take longer than the nodes' grace period.
        """
        for informer in (self._nodes, self._pods.informer, self._configured):
            informer.start()
        await self._nodes.synced()
        self._beats.start()
        for informer in (self._pods.informer, self._configured):
            await informer.synced()
        self._configured.subscribe(self._configure)
        await self._pods.start()
        self._begun = True

    def _configure(self, kind: str, old: Object | None, new: Object | None) -> None:
        text = ((new or {}).get("data") or {}).get(RULES_KEY, "")
        try:
            self._rules, self._failure = rules(text), ""
        except BehaviourError as error:  # The previous rules stay in effect.
            self._failure = f"ConfigMap {RULES_NAMESPACE}/{RULES_NAME}: {error}"
            log.warning("%s", self._failure)
        self._pods.look_again()

    async def stop(self) -> None:
        """Stop the fleet. A restarted fleet resumes from the state in the API."""
        for stop in reversed(self._stops):
            await stop()

    async def health(self) -> Health:
        if not self._begun:
            return Health(False, "waiting for the API server")
        facts = {"nodes": len(self._nodes.list()), "pods": len(self._pods)}
        return Health(True, self._failure, facts | {"reported_ready": self._beats.ready})
