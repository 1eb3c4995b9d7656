"""Manages raykube's IngressClass and the Services that expose Ingresses and Gateways.

Each Service exists only while it has an Ingress or Gateway to serve. Every serving node registers
one EndpointSlice for it (see `cluster.ingress.registration`), and unready nodes get no traffic.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.removal import remove
from cluster.ingress import ingresses, registration
from cluster.ingress.gateway.attachment import attach
from cluster.ingress.gateway.watches import GatewayWatches
from cluster.ingress.registration import ALL, NAMESPACE, SLICES
from cluster.ingress.sources import CLASSES, INGRESSES
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

CLASS = "raykube"
_KEY = "all Services"


class IngressFrontController(Controller):
    name = "ingress-front"
    account = "ingress-controller"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._classes, self._ingresses = self.informers.of(CLASSES), self.informers.of(INGRESSES)
        self._services = self.informers.indexed("services", "front", _fronts)
        self._slices = self.informers.indexed(SLICES, "front", registration.index)
        self._nodes = self.informers.of("nodes")
        self._gateways = GatewayWatches(self.informers, lambda: self.queue.add(_KEY))

    def watches(self) -> Sequence[Watch]:
        return [
            Watch(CLASSES, lambda _class: [_KEY]),
            Watch(INGRESSES, lambda _ingress: [_KEY]),
            Watch("services", lambda service: [_KEY] if registration.is_front(service) else []),
            Watch(SLICES, lambda piece: [_KEY] if registration.is_node_slice(piece) else []),
            Watch("nodes", self._of_node),
        ]

    def _of_node(self, node: Object) -> Iterable[str]:
        serving = map(registration.node_of, self._slices.by_index("front", ALL))
        return [_KEY] if node["metadata"]["name"] in serving else []

    async def background(self) -> None:
        """Create the IngressClass once. It is not recreated if a user deletes it."""
        self.queue.add(_KEY)
        known = self._classes.list()
        if any(each["spec"].get("controller") == ingresses.CONTROLLER for each in known):
            return
        default = not any(map(ingresses.is_default, known))
        try:
            await self.client.create(CLASSES, ingresses.class_object(CLASS, default=default))
        except ApiError as error:
            if error.code != 409:
                raise

    async def reconcile(self, key: str) -> Result | None:
        wanted = await self._wanted()
        for service in self._services.by_index("front", ALL):
            if service["metadata"]["name"] not in wanted:
                await remove(self.client, "services", service, "no Ingress or Gateway needs it")
        failure: ApiError | None = None
        for front, (about, ports) in wanted.items():
            try:
                await self._keep(front, about, ports)
            except ApiError as error:  # One rejected Service must not block the others.
                failure = error
        for piece in self._slices.by_index("front", ALL):
            await self._follow_node(piece)
        if failure is not None:
            raise failure
        return None

    async def _wanted(self) -> dict[str, tuple[str, set[int]]]:
        """Return the purpose and the ports of each desired Service, by name."""
        found: dict[str, tuple[str, set[int]]] = {}
        classes = self._classes.list()
        if any(ingresses.is_ours(each, classes) for each in self._ingresses.list()):
            found[registration.INGRESS] = "ingresses", {entry.port for entry in ingresses.ENTRIES}
        world = await self._gateways.world()
        for each in attach(world).listeners if world else ():
            if each.is_served:
                entry = each.entry
                found.setdefault(entry.front, ("gateway", set()))[1].add(entry.port)
        return found

    async def _keep(self, front: str, about: str, ports: set[int]) -> None:
        known = self._services.get(f"{NAMESPACE}/{front}")
        if known is None:
            await self.client.create("services", registration.service(front, about, ports))
        elif registration.is_front(known) and (change := registration.with_ports(known, ports)):
            await self.client.patch("services", front, change, NAMESPACE)

    async def _follow_node(self, piece: Object) -> None:
        node = self._nodes.get(registration.node_of(piece))
        if node is None:
            await remove(self.client, SLICES, piece, "its node is gone")
            return
        ready = meta.condition_is(node, "Ready")
        if change := registration.with_readiness(piece, ready=ready):
            name, namespace = piece["metadata"]["name"], piece["metadata"]["namespace"]
            await self.client.patch(SLICES, name, change, namespace)


def _fronts(service: Object) -> list[str]:
    return [ALL] if registration.is_front(service) else []
