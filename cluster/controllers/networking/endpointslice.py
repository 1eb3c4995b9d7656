"""The EndpointSlice controller. It lists each Service's endpoints in slices of 100."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Result, Watch
from cluster.controllers.networking import endpoint_addresses as addresses
from cluster.controllers.networking import slices as slices
from cluster.controllers.networking import topology_hints
from cluster.controllers.networking.services import ServiceController
from cluster.controllers.networking.slices import MANAGED_BY, SERVICE_NAME, SLICES
from cluster.controllers.nodes.node_lifecycle import index_by_node
from cluster.machinery import ip_families, meta
from cluster.machinery.ip_families import IPV4
from cluster.machinery.meta import Object

MANAGER = "endpointslice-controller.k8s.io"
_keys_of_slice = slices.keys_of_slice(MANAGER)
MAX_ENDPOINTS = 100
_NEAR = ("PreferClose", "PreferSameZone", "PreferSameNode")


class EndpointSliceController(ServiceController):
    name = "endpointslice"
    account = "endpointslice-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._slices = self.informers.indexed(SLICES, "service", _keys_of_slice)
        self._nodes = self.informers.of("nodes")
        self._by_zones = self.informers.indexed("services", "topology hints", _if_auto)
        self._pods.add_index("node", index_by_node)
        self._nodes.subscribe(self._on_node)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("services"),
            Watch("pods", self.keys_of_pod),
            Watch(SLICES, _keys_of_slice),
            Watch("nodes", lambda _: map(meta.key, self._by_zones.by_index("topology hints", ""))),
        ]

    async def reconcile(self, key: str) -> Result | None:
        service = self._services.get(key)
        current = {s["metadata"]["name"]: s for s in self._slices.by_index("service", key)}
        if service is None:
            new: list[Object] = []
        elif addresses.has_own_endpoints(service):
            members = self.members(service)
            if not service["spec"].get("publishNotReadyAddresses"):
                members = [pod for pod in members if not self._has_lost_node(pod)]
            new = wanted(service, members, current, self._zones(members))
            if topology_hints.is_auto(service):
                self._add_hints(service, new)
        else:
            return None
        # The garbage collector would delete the new slices of a terminating Service again.
        may_create = service is not None and not pods.is_deleting(service)
        await slices.replace(self.client, new, current.values(), may_create=may_create)
        return None

    def _on_node(self, kind: str, old: Object | None, new: Object | None) -> None:
        """Enqueue the Services of a node's pods if the node was added, deleted or rezoned."""
        if old is None or new is None or meta.zone(old) != meta.zone(new):
            for pod in self._pods.by_index("node", meta.name(new or old or {})):
                for key in self.keys_of_pod(pod):
                    self.queue.add(key)

    def _has_lost_node(self, pod: Object) -> bool:
        name = pods.node_name(pod)
        return bool(name) and self._nodes.get(name) is None

    def _zones(self, members: Iterable[Object]) -> dict[str, str]:
        names = {pods.node_name(pod) for pod in members}
        return {name: meta.zone(self._nodes.get(name) or {}) for name in names}

    def _add_hints(self, service: Object, new: Sequence[Object]) -> None:
        """Add topology hints that assign endpoints to zones in proportion to each zone's CPU
        capacity.
        """
        for family in addresses.families(service):
            found = _ready_endpoints(new, family)
            try:
                share = topology_hints.shares(self._nodes.list())
                hints = topology_hints.given([each.get("zone", "") for each in found], share)
            except topology_hints.NoHints as error:
                text = f"{error}: clients of all zones reach all endpoints ({family})"
                self.events.event(service, "Warning", "TopologyAwareHintsDisabled", text)
                continue
            for endpoint, zone in zip(found, hints, strict=True):
                endpoint["hints"] = {"forZones": [{"name": zone}]}


def _if_auto(service: Object) -> list[str]:
    return [""] if topology_hints.is_auto(service) else []


def _ready_endpoints(found: Iterable[Object], family: str) -> list[Object]:
    same = (each for each in found if each["addressType"] == family)
    return [each for item in same for each in item["endpoints"] if each["conditions"]["ready"]]


def wanted(
    service: Object,
    members: Sequence[Object],
    current: Mapping[str, Object],
    zones: Mapping[str, str] | None = None,
) -> list[Object]:
    """Return the desired slices of a Service. Endpoints stay in their current slice.

    Names depend only on IP family, ports and position, so a stale cache cannot cause a duplicate
    slice. Without endpoints, each family has one empty slice. `zones` maps nodes to zones.
    """
    return [
        item
        for family in addresses.families(service)
        for item in _of_family(service, family, members, current, zones or {})
    ]


def _of_family(
    service: Object,
    family: str,
    members: Sequence[Object],
    current: Mapping[str, Object],
    zones: Mapping[str, str],
) -> Iterator[Object]:
    found = addresses.with_address(members, family)
    for ports, group in sorted((addresses.group(service, found) or {(): []}).items()):
        names = _names(service, family, ports, len(group))
        # A slice that was reused for these ports still has its earlier name.
        shape = family, _slice(service, family, ports, "", [])["ports"] or None
        existing = [
            name
            for name, each in current.items()
            if (each["addressType"], each.get("ports") or None) == shape
        ]
        existing.sort(key=lambda name: (-len(current[name].get("endpoints") or ()), name))
        names = [*dict.fromkeys(existing + names)][: len(names)]
        for name, chunk in zip(names, _chunks(names, group, current), strict=True):
            endpoints = [_endpoint(service, family, pod, zones) for pod in chunk]
            yield _slice(service, family, ports, name, endpoints)


def _chunks(
    names: Sequence[str], group: Sequence[Object], current: Mapping[str, Object]
) -> list[list[Object]]:
    """Distribute pods over the slices, keeping each pod in its current slice where possible."""
    waiting = {pod["metadata"]["uid"]: pod for pod in group}
    chunks: list[list[Object]] = [[] for _ in names]
    for name, chunk in zip(names, chunks, strict=True):
        slice_ = current.get(name) or {}
        for endpoint in slice_.get("endpoints") or ():
            pod = waiting.pop((endpoint.get("targetRef") or {}).get("uid", ""), None)
            chunk += [pod] if pod else []
    for pod in waiting.values():
        next(chunk for chunk in chunks if len(chunk) < MAX_ENDPOINTS).append(pod)
    return chunks


def _names(service: Object, family: str, ports: addresses.PortSet, count: int) -> list[str]:
    """Return the slice names for `count` pods. IPv4 names omit the family, for compatibility."""
    beginning = f"{ports}" if family == IPV4 else f"{family} {ports}"
    numbers = range(max(1, -(-count // MAX_ENDPOINTS)))
    return [slices.name(service, f"{beginning} {number}") for number in numbers]


def _slice(
    service: Object,
    family: str,
    ports: addresses.PortSet,
    name: str,
    endpoints: list[Object],
) -> Object:
    labels = addresses.inherited_labels(service)
    labels |= {SERVICE_NAME: service["metadata"]["name"], MANAGED_BY: MANAGER}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "name": name,
            "generateName": f"{service['metadata']['name']}-",
            "namespace": service["metadata"]["namespace"],
            "labels": labels,
            "ownerReferences": [meta.owner_reference(service)],
        },
        "addressType": family,
        "endpoints": endpoints,
        "ports": [{"name": "", **port} for port in addresses.port_objects(ports)],
    }


def _endpoint(service: Object, family: str, pod: Object, zones: Mapping[str, str]) -> Object:
    serving, terminating = pods.is_ready(pod), pods.is_deleting(pod)
    every = bool(service["spec"].get("publishNotReadyAddresses", False))
    endpoint: Object = {
        "addresses": [ip_families.of_pod(pod, family)],
        "conditions": {
            "ready": every or (serving and not terminating),
            "serving": serving,
            "terminating": terminating,
        },
        "hostname": addresses.hostname(service, pod),
        "nodeName": pods.node_name(pod),
        "zone": zones.get(pods.node_name(pod)),
        "targetRef": addresses.target_ref(pod),
    }
    if endpoint["conditions"]["ready"]:
        endpoint["hints"] = _hints(service, endpoint)
    return {name: value for name, value in endpoint.items() if value}


def _hints(service: Object, endpoint: Object) -> Object:
    """Return an endpoint's hints according to the Service's trafficDistribution."""
    near = service["spec"].get("trafficDistribution")
    if near not in _NEAR or topology_hints.is_auto(service):
        return {}
    found = {"forZones": endpoint["zone"]}
    if near == "PreferSameNode":
        found["forNodes"] = endpoint["nodeName"]
    return {kind: [{"name": name}] for kind, name in found.items() if name}
