"""The node component that serves Ingresses and Gateways by keeping HAProxy up to date."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import read
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, ClientError, EventRecorder
from cluster.client.problem_events import ProblemEvents
from cluster.client.rejection_reporter import RejectionReporter
from cluster.ingress import configuration, haproxy, registration, servers
from cluster.ingress.attempts import Attempt
from cluster.ingress.haproxy import Haproxy, Refused
from cluster.ingress.ingresses import NOT_SERVED
from cluster.ingress.plan import Plan
from cluster.ingress.registration import entries
from cluster.ingress.rejections import RejectedObjects
from cluster.ingress.routes import ServicePort
from cluster.ingress.servers import Places
from cluster.ingress.sources import Sources
from cluster.machinery import ip_families, rejection_reports
from cluster.machinery.endpoints import Backend
from cluster.machinery.isolation import Problem
from cluster.machinery.meta import Object
from cluster.machinery.rejection_reports import Report
from cluster.machinery.status import ApiError
from cluster.translation.closed_ports import ClosedPort
from cluster.translation.node_network import real_address

log = logging.getLogger(__name__)

_QUIET_S, _LOADED_S = 0.05, 0.5
"""The delays after a change and after a reload, because changes come in bursts."""
_LOOK_S = 10.0
"""Resync interval. HAProxy may have been installed or may have exited."""
_AGAIN_S = 300.0
"""The delay before a rejected configuration is retried."""
_SEARCHES_MAX = 3
"""Per change. An object that HAProxy rejects even with 503 responses takes two searches."""
_COMMANDS_MAX = 2000
"""More runtime commands than this take longer than a reload."""
_NOT_INSTALLED = "HAProxy is not installed on node {}: raykube install-helpers"


@dataclass(frozen=True, kw_only=True)
class IngressProxySettings:
    node_name: str
    """The node that this component runs on."""
    address: str
    """The node's address, or one per IP family ("A,B")."""
    folder: str
    """HAProxy's directory. It is inside the node's, so that node cleanup finds the process."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    beside: Sequence[str] = ()
    """The names of all nodes on the same host."""
    at_node: bool = True
    """Whether to also listen on the node's ports 80 and 443. Off if load balancers use them."""
    sees_clients: bool = True
    """Whether the Service proxy preserves client addresses. Source ranges depend on it."""


@dataclass(frozen=True)
class _LoadedConfiguration:
    """The configuration that HAProxy is running.

    `wanted` is the configuration that was requested, excluding endpoints.
    """

    wanted: object
    attempt: Attempt
    places: Mapping[ServicePort, Places]


class IngressProxy:
    """Runs HAProxy, which survives a restart of this component and stops with the node."""

    address: str | None = None

    def __init__(self) -> None:
        self._tasks, self._changed = Tasks(), asyncio.Event()
        self._client: Client | None = None
        self._loaded: _LoadedConfiguration | None = None
        self._failed: object = None
        """The last configuration that HAProxy rejected entirely."""
        self._is_rejected = False
        """Whether the last load failed for a reason that has not been searched for."""
        self._refusal = ""
        self._registered: dict[str, Object] = {}
        self._problem = ""

    async def start(self, seams: Seams, config: Config) -> None:
        self._seams, self._tasks = seams, Tasks(seams.clock)
        self._tried_s = seams.clock.now()
        self._settings = read(IngressProxySettings, config)
        client = Client(ClientConfig.from_dict(self._settings.client), seams, "ingress")
        self._client, self._haproxy = client, Haproxy(self._settings.folder)
        self._events = EventRecorder(client, seams, "ingress", self._settings.node_name)
        self._events.start()
        self._sources = Sources(client, self._changed.set, sees_clients=self._settings.sees_clients)
        self._problems, self._rejected = (
            ProblemEvents(self._events),
            RejectedObjects(seams.clock.now),
        )
        self._reporter = RejectionReporter(
            client, seams, rejection_reports.INGRESSES, self._settings.node_name
        )
        self._tasks.keep("ingress proxy", self._run)

    async def _run(self) -> None:
        while True:
            self._changed.clear()
            self._forget_refusals()
            before = self._loaded
            try:
                await self._apply(await self._sources.plan())
            except (ApiError, ClientError, OSError) as error:
                self._problem = str(error)
                log.info(
                    "failed to update Ingresses, keeping the previous configuration: %s", error
                )
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_LOOK_S):
                    await self._changed.wait()
            same = before is None or self._loaded is None or before.attempt is self._loaded.attempt
            await self._seams.clock.sleep(_QUIET_S if same else _LOADED_S)

    def _forget_refusals(self) -> None:
        """Periodically forget load failures, so that the rejected configuration is tried again.

        For example, a port that was in use may have become free.
        """
        now_s = self._seams.clock.now()
        if now_s - self._tried_s < _AGAIN_S:
            return
        self._tried_s, self._failed = now_s, None
        if self._loaded is not None and self._loaded.attempt.refused:
            self._loaded = replace(self._loaded, wanted=None)

    async def _apply(self, plan: Plan) -> None:
        remaining = self._rejected.leave_out(plan)
        if not remaining.open:
            await self._haproxy.end()
            self._loaded, self._problem = None, ""
            self._registered.clear()
        elif not haproxy.is_installed():
            self._problem = _NOT_INSTALLED.format(self._settings.node_name)
        else:
            await self._serve(remaining)
            for _ in range(_SEARCHES_MAX):
                if not self._is_rejected or not await self._rejected.find(plan, self._check):
                    break
                await self._serve(self._rejected.leave_out(plan))
            self._is_rejected = False
            await self._register()
            self._problem = self._refusal
        self._tell()

    async def _serve(self, plan: Plan) -> None:
        """Apply a routing plan to HAProxy, reloading it only if its runtime API cannot make the
        change.
        """
        known = self._loaded.places if self._loaded else {}
        found = servers.within_limit(await self._sources.endpoints(plan.services), plan.services)
        reachable = {port: await self._real_addresses(each) for port, each in found.items()}
        places = servers.all_placed(known, reachable)
        self._is_rejected = False
        wanted = plan, servers.emptied(places)
        if self._loaded and self._loaded.wanted == wanted and await self._follow(places):
            self._loaded = replace(self._loaded, places=places)
            self._refusal = self._refusal if self._loaded.attempt.refused else ""
        elif wanted != self._failed:
            await self._load(wanted, await self._attempt(plan), places)

    async def _real_addresses(self, endpoints: Sequence[Backend]) -> list[Backend]:
        """Return the addresses at which HAProxy, which runs outside pods, reaches endpoints."""
        addresses = []
        for each in endpoints:
            try:
                address = await real_address(self._seams.network, each.host, each.port)
            except ClosedPort as error:
                log.warning("Ingresses do not use the endpoint %s: %s", each.host, error)
            else:
                addresses.append(Backend(*address))
        return addresses

    async def _check(self, plan: Plan) -> str:
        attempt = await self._attempt(plan)
        found = servers.within_limit(await self._sources.endpoints(plan.services), plan.services)
        return await self._haproxy.check(
            attempt.text(servers.all_placed({}, found)), attempt.files()
        )

    async def _attempt(self, plan: Plan) -> Attempt:
        """Build the HAProxy configuration for a routing plan.

        The target ports that this node's EndpointSlices already publish are kept.
        """
        settings = self._settings
        slices = await self._sources.registered(settings.node_name)
        known = {entry: port for each in slices.values() for entry, port in entries(each).items()}
        as_nobody = haproxy.may_become_nobody()
        return Attempt.of(
            plan, settings.address, known, at_node=settings.at_node, as_nobody=as_nobody
        )

    async def _follow(self, places: Mapping[ServicePort, Places]) -> bool:
        """Update HAProxy's endpoints at runtime. Return False if a reload is needed."""
        assert self._loaded is not None
        before = self._loaded.places
        commands = [
            command
            for name, backend in configuration.backends(self._loaded.attempt.plan).items()
            if (port := backend.service) and before[port] != places[port]
            for command in servers.changes(name, before[port], places[port])
        ]
        if len(commands) > _COMMANDS_MAX:
            return False
        try:
            await self._haproxy.tell(commands)
            return await self._haproxy.process() is not None
        except (Refused, OSError) as error:
            log.warning("failed to update HAProxy at runtime, reloading it: %s", error)
            return False

    async def _load(
        self, wanted: object, attempt: Attempt, places: Mapping[ServicePort, Places]
    ) -> None:
        """Load a configuration into HAProxy, retrying without the parts that HAProxy rejects."""
        self._refusal = ""
        while True:
            try:
                await self._haproxy.load(attempt.text(places), attempt.files())
            except Refused as error:
                self._refusal = f"HAProxy on node {self._settings.node_name}: {error}"
                log.warning(self._refusal)
                if (less := attempt.without(str(error))) is None:
                    self._failed, self._is_rejected = wanted, True
                    return
                attempt = less
            else:
                self._loaded = _LoadedConfiguration(wanted, attempt, places)
                return

    def _tell(self) -> None:
        """Report the problems with Ingresses and HTTPRoutes as events, and for inclusion in their
        status.

        A failure that no single object causes is recorded as an event on every object. It is not
        added to their status, because other nodes or the previous configuration still serve them.
        """
        sources, node = self._sources, self._settings.node_name
        problems = [*sources.problems]
        reports = {
            who: Report.of(sources.owners[who], NOT_SERVED, f"node {node}: {message}")
            for who, message in sources.closed.items()
        }
        for owner, error in self._rejected.errors.items():
            if owner in sources.owners:
                message = f"HAProxy on node {node} rejects this {owner.kind}; change it. {error}"
                problems.append(Problem(sources.owners[owner], NOT_SERVED, message))
                secrets = self._rejected.secrets.get(owner, ())
                report = Report.of(sources.owners[owner], NOT_SERVED, message, secrets)
                reports.setdefault(owner, report)
        self._reporter.replace(
            {sources.owners[who]["metadata"]["uid"]: each for who, each in reports.items()}
        )
        if self._problem:
            problems += [Problem(each, NOT_SERVED, self._problem) for each in sources.served]
        self._problems.replace("plan", problems)

    async def _register(self) -> None:
        """Create or update this node's EndpointSlice for each Service that exposes HAProxy."""
        known = await self._sources.registered(self._settings.node_name)
        for address in ip_families.each(self._settings.address):
            answered = self._loaded.attempt.answered(address) if self._loaded else {}
            for front in {entry.front for entry in answered}:
                ports = {entry.port: own for entry, own in answered.items() if entry.front == front}
                service = await self._sources.get("services", f"{registration.NAMESPACE}/{front}")
                if service is not None and registration.is_front(service):
                    node, beside = self._settings.node_name, self._settings.beside
                    wanted = registration.node_slice(service, node, address, ports, beside)
                    await self._write(wanted, known)

    async def _write(self, wanted: Object, known: Collection[str]) -> None:
        """Write this node's EndpointSlice to the API, unless it exists and is unchanged."""
        assert self._client is not None
        name = wanted["metadata"]["name"]
        if wanted == self._registered.get(name) and name in known:
            return
        where = (name, wanted, registration.NAMESPACE)
        await self._client.patch(registration.SLICES, *where, kind="apply", force=True)
        self._registered[name] = wanted

    async def stop(self) -> None:
        """Stop the component. HAProxy keeps running."""
        await self._tasks.stop()
        if self._client is not None:
            await self._sources.stop()
            await self._events.stop()
            await self._reporter.stop()
            await self._client.close()

    async def health(self) -> Health:
        """Always report ready, because a node works without ingress."""
        served = len(self._loaded.attempt.plan.routes) if self._loaded else 0
        return Health(True, self._problem, {"ingress_routes": served})
