"""The kube-proxy component. It watches Services and EndpointSlices and applies the rules."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_network
from itertools import chain
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import read
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, EventRecorder, Informer
from cluster.client.problem_events import ProblemEvents
from cluster.client.rejection_reporter import RejectionReporter
from cluster.machinery import ip_families, meta, rejection_reports
from cluster.machinery.ip_families import IPV4
from cluster.machinery.isolation import Problem
from cluster.machinery.rejection_reports import Report
from cluster.netfilter import neighbours
from cluster.proxy import machine_addresses, modes, own_health, rules, service_checks
from cluster.proxy.health_checks import HealthChecks
from cluster.proxy.locality import Ranges
from cluster.proxy.rules import Frontend, LocalNode, OwnedRules, Rule
from cluster.proxy.service_checks import NOT_PROGRAMMED, ServiceRules

log = logging.getLogger(__name__)

_QUIET_S = 0.02
_RETRY_S = 5.0
_LOOK_S = 30.0
"""Resync interval. Host addresses change and occupied ports become free without any event."""
_PODS, _OWN = "pods with ports of the node", "the proxy itself"


@dataclass(frozen=True, kw_only=True)
class ProxySettings:
    node_name: str
    """The node whose traffic is proxied."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    mode: str = "userspace"
    """The proxy mode: a module of `cluster.proxy.modes`."""
    ipvs_scheduler: str = "rr"
    """The scheduler in `ipvs` mode."""
    max_connections: int = 4096
    """The limit of concurrent connections in `userspace` mode."""
    table: str = ""
    """The name of the kernel rules."""
    for_machine: bool = False
    """Whether this proxy also serves the host's addresses. True for one node per host."""
    pods_cidr: str = ""
    """The cluster's pod CIDRs, one per IP family, if pods have their own networks."""
    beside: Mapping[str, str] = field(default_factory=dict)
    """The pod CIDR of each node on the same host, by node name."""
    load_balancers: Sequence[str] = ()
    """Load balancer address ranges to announce to other hosts on the network."""


class Proxy:
    address = None

    def __init__(self) -> None:
        self._changed = asyncio.Event()
        self._informers: list[Informer] = []
        self._tasks = Tasks()
        self._rules, self._outdated = OwnedRules(), set[str]()
        self._places: Sequence[LocalNode] = ()
        self._service_problems: dict[str, list[Problem]] = {}
        self._failed: dict[Frontend, OSError] = {}
        self._problem, self._updated_s = "waiting for the API server", 0.0

    async def start(self, seams: Seams, config: Config) -> None:
        self._seams, self._tasks = seams, Tasks(seams.clock)
        own = self._settings = read(ProxySettings, config)
        self._node_name = own.node_name
        self._checks = HealthChecks(seams)
        self._state = own_health.State(
            lambda: self._problem,
            lambda: self._updated_s,
            lambda: self._nodes.get(self._node_name),
            seams.clock.wall,
        )
        self._proxy = modes.create(own.mode, seams, _of_mode(own))
        client = ClientConfig.from_dict(own.client)
        self._client = Client(client, seams, f"kube-proxy/{self._node_name}")
        self._events = EventRecorder(self._client, seams, "kube-proxy", self._node_name)
        self._events.start()
        self._problems = ProblemEvents(self._events)
        self._reporter = RejectionReporter(
            self._client, seams, rejection_reports.SERVICES, self._node_name
        )
        self._services = Informer(self._client, "services")
        by_service = {"service": rules.service_of}
        self._slices = Informer(
            self._client, "endpointslices.discovery.k8s.io", indexers=by_service
        )
        name = f"metadata.name={self._node_name}"
        self._nodes = Informer(self._client, "nodes", field_selector=name)
        here = f"spec.nodeName={self._node_name}"
        self._pods = Informer(self._client, "pods", field_selector=here)
        self._informers = [self._services, self._slices, self._nodes, self._pods]
        handlers = (self._on_service, self._on_slice, self._on_node, self._on_pod)
        for informer, handler in zip(self._informers, handlers, strict=True):
            informer.subscribe(handler)
            informer.start()
        self._tasks.keep("proxy rules", self._run)

    def _on_service(self, _kind: str, old: Any, new: Any) -> None:
        self._outdated.add(meta.key(new or old))
        self._changed.set()

    def _on_slice(self, _kind: str, old: Any, new: Any) -> None:
        for version in filter(None, (old, new)):
            self._outdated.update(rules.service_of(version))
        self._changed.set()

    def _on_node(self, _kind: str, old: Any, new: Any) -> None:
        """Trigger an update when the node's addresses, CIDRs or zone change."""
        if _place(old) != _place(new):
            self._changed.set()

    def _on_pod(self, _kind: str, old: Any, new: Any) -> None:
        if rules.host_ports(new or old):
            self._changed.set()

    async def _run(self) -> None:
        for informer in (self._services, self._slices):
            await informer.synced()
        while True:
            self._changed.clear()
            await self._apply()
            try:
                async with asyncio.timeout(_RETRY_S if self._problem else _LOOK_S):
                    await self._changed.wait()
            except TimeoutError:
                continue
            await self._seams.clock.sleep(_QUIET_S)  # Changes come in bursts.

    async def _apply(self) -> None:
        self._update(self._where())
        await self._checks.apply()
        wanted, overridden = self._rules.all()
        try:
            failed = await self._proxy.apply(wanted)
        except OSError as error:
            self._problem = f"failed to update the Service rules: {error}"
            log.warning(self._problem)
            return
        self._announce({frontend.host for frontend in wanted})
        problems = [*self._frontend_problems(wanted, failed, overridden)]
        self._problems.replace(_OWN, problems)
        self._reporter.replace(_reports(chain(problems, *self._service_problems.values())))
        self._failed, self._problem, self._updated_s = failed, "", self._seams.clock.wall()

    def _announce(self, hosts: set[str]) -> None:
        """Announce IPv6 load balancer addresses, if this node serves the host's addresses."""
        pool = self._settings.load_balancers if self._settings.for_machine else ()
        try:
            neighbours.set_proxied(hosts, pool)
        except OSError as error:
            log.warning("failed to announce IPv6 load balancer addresses: %s", error)

    def _update(self, places: Sequence[LocalNode]) -> None:
        """Recompute the rules of the changed Services, or of all Services if the node changed."""
        outdated, self._outdated = self._outdated, set()
        if places != self._places:
            outdated = outdated | set(self._services.keys())
            self._places = places
            own = own_health.answers(places, self._settings.mode, self._state)
            self._checks.replace(_OWN, own)
        for key in outdated:
            service, slices = self._services.get(key), [*self._slices.by_index("service", key)]
            found = service_checks.program(service, slices, places) if service else ServiceRules()
            self._rules.replace(key, found.rules)
            self._checks.replace(key, found.checks)
            self._problems.replace(key, found.problems)
            self._service_problems.pop(key, None)
            if found.problems:
                self._service_problems[key] = found.problems
        host_ports = dict[Frontend, Rule]()
        for address in filter(None, (here.ip for here in places)):
            host_ports |= rules.of_host_ports(self._pods.list(), address)
        self._rules.replace(_PODS, host_ports)

    def _where(self) -> Sequence[LocalNode]:
        """Return this node's addresses and zone, as one `LocalNode` per IP family of the
        cluster.
        """
        ips, pods, zone = _place(self._nodes.get(self._node_name))
        families = ip_families.of_list(self._settings.pods_cidr) or [IPV4]
        return [self._here(family, ips, pods, zone) for family in families]

    def _here(self, family: str, ips: Sequence[str], pods: Sequence[str], zone: str) -> LocalNode:
        ip, own = ip_families.first(ips, family), ip_families.first(pods, family)
        ranges = None
        if own and self._settings.pods_cidr:
            every = ip_families.first(self._settings.pods_cidr, family)
            ranges = Ranges(ip_network(own), ip_network(every))
        machine = machine_addresses.table(family) if self._settings.for_machine and ip else ()
        others = tuple(address for address in machine if address != ip)
        beside = tuple(self._settings.beside)
        return LocalNode(self._node_name, ip, ranges, zone, beside, others, family)

    def _frontend_problems(
        self,
        desired: Mapping[Frontend, Rule],
        failed: Mapping[Frontend, OSError],
        overridden: Iterable[tuple[Frontend, Rule]],
    ) -> Iterator[Problem]:
        """Yield the problems with frontends that could not be served.

        At most one is reported per owner and reason, because a Service can have thousands of
        frontends.
        """
        found: dict[tuple[str, str, str], str] = {}
        for frontend, error in sorted(failed.items()):
            rule, where = desired[frontend], _describe(frontend)
            if isinstance(error, modes.RuleRejected):
                reason, text = NOT_PROGRAMMED, f"failed to program {where}"
            else:
                reason, text = "FailedToBindPort", f"cannot listen on {where}"
            message = f"node {self._node_name} {text}: {error}"
            is_first = found.setdefault((rule.kind, rule.owner, reason), message) is message
            if is_first and frontend not in self._failed:
                log.warning("%s %s: %s", rule.kind, rule.owner, message)
        for frontend, rule in overridden:
            text = "belongs to another Service or pod; choose another address or port"
            found.setdefault(
                (rule.kind, rule.owner, "AddressInUse"), f"{_describe(frontend)} {text}"
            )
        for (kind, key, reason), message in found.items():
            if owner := {"Service": self._services, "Pod": self._pods}[kind].get(key):
                yield Problem({"kind": kind, "apiVersion": "v1"} | owner, reason, message)

    async def stop(self) -> None:
        await self._tasks.stop()
        for informer in self._informers:
            await informer.stop()
        if self._informers:
            await self._events.stop()
            await self._reporter.stop()
            await self._proxy.stop()
            await self._checks.stop()
            await self._client.close()

    async def health(self) -> Health:
        facts = {"rules": len(self._proxy.frontends), "not_bound": len(self._failed)}
        return Health(not self._problem, self._problem, facts)


def _reports(problems: Iterable[Problem]) -> dict[str, Report]:
    """Return the first error of each Service, keyed by UID, for publishing in the Service's
    status.
    """
    found: dict[str, Report] = {}
    for subject, reason, message in problems:
        if subject["kind"] == "Service":
            found.setdefault(subject["metadata"]["uid"], Report.of(subject, reason, message))
    return found


def _describe(frontend: Frontend) -> str:
    return f"{frontend.host}:{frontend.port}/{frontend.protocol}"


def _of_mode(settings: ProxySettings) -> modes.Settings:
    return modes.Settings(
        connections_max=settings.max_connections,
        table=settings.table,
        pods=settings.beside.get(settings.node_name, "") if settings.pods_cidr else "",
        beside=tuple(settings.beside.values()),
        all_pods=settings.pods_cidr,
        for_machine=settings.for_machine,
        scheduler=settings.ipvs_scheduler,
    )


def _place(node: Any) -> tuple[list[str], list[str], str]:
    """Return the node's addresses, pod CIDRs and zone."""
    spec = (node or {}).get("spec") or {}
    pods = spec.get("podCIDRs") or [each for each in (spec.get("podCIDR"),) if each]
    return _internal_ips(node), pods, meta.zone(node or {})


def _internal_ips(node: Any) -> list[str]:
    addresses = ((node or {}).get("status") or {}).get("addresses") or ()
    return [str(each["address"]) for each in addresses if each["type"] == "InternalIP"]
