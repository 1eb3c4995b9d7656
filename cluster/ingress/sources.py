"""Watches the Ingresses and related objects from which HAProxy's routing plan is built.

Each watch is started only when it is first needed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from cluster.client import Client, Informer, Informers
from cluster.ingress import ingresses, nginx, registration
from cluster.ingress.gateway.attachment import AttachmentResult, attach
from cluster.ingress.gateway.watches import GatewayWatches
from cluster.ingress.plan import Plan
from cluster.ingress.references import TLS_TYPE, ReferenceTargets, endpoints_of
from cluster.ingress.registration import SERVICE_NAME, SLICES
from cluster.ingress.routes import Certificate, Entry, Owner, Route, ServicePort
from cluster.machinery import meta
from cluster.machinery.endpoints import Backend as Endpoint
from cluster.machinery.isolation import Problem
from cluster.machinery.meta import Object

INGRESSES, CLASSES = "ingresses.networking.k8s.io", "ingressclasses.networking.k8s.io"


class Sources:
    """Builds HAProxy's routing plan from watched objects.

    The `changed` callback is called whenever the plan or its endpoints may have changed.
    """

    def __init__(self, client: Client, changed: Callable[[], None], *, sees_clients: bool) -> None:
        self._sees_clients = sees_clients
        self._password_secrets: set[str] = set()
        self._passwords: Informer | None = None
        self._informers, self._changed = Informers(client), changed
        self._gateways = GatewayWatches(self._informers, self._renew)
        self._followed: dict[str, Informer] = {}
        self._plan, self._outdated = Plan(), True
        self.served: list[Object] = []
        """The objects behind the last plan, which receive its problems as events."""
        self.owners: dict[Owner, Object] = {}
        """The Ingresses, Gateways and HTTPRoutes of the last plan."""
        self.problems: list[Problem] = []
        """The problems of single objects that the Ingress controller does not report."""
        self.closed: dict[Owner, str] = {}
        """Why objects respond with 503, where only a node can know that."""

    async def plan(self) -> Plan:
        """Return the current routing plan.

        The plan is not rebuilt if only endpoints have changed, so the same object is returned.
        """
        if self._outdated:
            self._outdated = False
            try:
                self._plan = await self._made()
            except BaseException:
                self._outdated = True
                raise
        return self._plan

    async def _made(self) -> Plan:
        routes: list[Route] = []
        certificates: list[Certificate] = []
        entries: dict[Entry, bool] = {}
        ours = await self._ingresses()
        owners = {Owner.of("Ingress", each): each for each in ours}
        problems, closed = [], {}
        if ours:
            entries |= ingresses.ENTRIES
            known = await self._known(ours)
            for each in ours:
                found = ingresses.wanted(each, known)
                routes += found.routes
                certificates += found.certificates
                local = (one for one in found.problems if one.is_local)
                for one in local:
                    problems.append(Problem(each, one.reason, one.message))
                    closed[Owner.of("Ingress", each)] = one.message
        if world := await self._gateways.world():
            attached = attach(world)
            routes += attached.routes
            certificates += attached.certificates
            entries |= attached.entries
            ours += world.own_gateways
            owners |= {Owner.of("Gateway", each): each for each in world.own_gateways}
            owners |= {Owner.of("HTTPRoute", each): each for each in world.routes}
            problems += _unaccepted(world.routes, attached)
        plan = Plan.of(entries, routes, certificates)
        problems += [Problem(owners[who], one.reason, one.message) for who, one in plan.problems]
        closed |= {
            who: one.message for who, one in plan.problems if one.reason == ingresses.NOT_SERVED
        }
        self.served, self.owners, self.problems, self.closed = ours, owners, problems, closed
        return plan

    async def _known(self, ours: Iterable[Object]) -> ReferenceTargets:
        """Return the Services and Secrets that these Ingresses can refer to.

        Opaque Secrets are watched only once an Ingress uses basic authentication.
        """
        self._password_secrets = {*filter(None, map(nginx.secret_key, ours))}
        if self._password_secrets and self._passwords is None:
            self._passwords = self._informers.of("secrets", f"type={nginx.SECRET_TYPE}")
            self._passwords.subscribe(self._on_password_secret)
        if self._passwords is not None:
            await self._passwords.synced()
        secrets = await self._follow("secrets", f"type={TLS_TYPE}")
        return ReferenceTargets(
            await self._follow("services"), secrets, self._passwords, self._sees_clients
        )

    def _on_password_secret(self, _kind: str, old: Object | None, new: Object | None) -> None:
        if any(meta.key(each) in self._password_secrets for each in (old, new) if each):
            self._renew()

    async def _ingresses(self) -> list[Object]:
        classes = (await self._follow(CLASSES)).list()
        found = (await self._follow(INGRESSES)).list()
        return [each for each in found if ingresses.is_ours(each, classes)]

    async def endpoints(self, ports: Iterable[ServicePort]) -> dict[ServicePort, list[Endpoint]]:
        services, slices = await self._follow("services"), await self._follow(SLICES)
        slices.add_index("service", _service_of)
        found = {}
        for each in ports:
            key = f"{each.namespace}/{each.service}"
            pieces = slices.by_index("service", key)
            found[each] = endpoints_of(services.get(key), each.port, pieces)
        return found

    async def registered(self, node: str) -> dict[str, Object]:
        """Return the EndpointSlices that register this node's HAProxy as an endpoint, keyed by
        name.
        """
        slices = await self._follow(SLICES)
        slices.add_index("nodes", registration.index)
        found = slices.by_index("nodes", registration.ALL)
        mine = (each for each in found if registration.node_of(each) == node)
        return {each["metadata"]["name"]: each for each in mine}

    async def get(self, resource: str, key: str) -> Object | None:
        return (await self._follow(resource)).get(key)

    def _renew(self) -> None:
        self._outdated = True
        self._changed()

    async def stop(self) -> None:
        await self._informers.stop()

    async def _follow(self, resource: str, field_selector: str = "") -> Informer:
        if resource not in self._followed:
            informer = self._informers.of(resource, field_selector)
            endpoints = resource == SLICES
            informer.subscribe(lambda *_: self._changed() if endpoints else self._renew())
            self._followed[resource] = informer
        await self._followed[resource].synced()
        return self._followed[resource]


def _unaccepted(routes: Iterable[Object], attached: AttachmentResult) -> Iterator[Problem]:
    for route in routes:
        for _, conditions in attached.parents[meta.key(route)]:
            unsupported = (each for each in conditions if each.reason == "UnsupportedValue")
            yield from (Problem(route, ingresses.NOT_SERVED, each.message) for each in unsupported)


def _service_of(piece: Object) -> list[str]:
    name = (piece["metadata"].get("labels") or {}).get(SERVICE_NAME)
    return [f"{piece['metadata']['namespace']}/{name}"] if name else []
