"""The Endpoints controller. It lists the ready and unready addresses of each Service."""

from __future__ import annotations

import copy
import math
from collections.abc import Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Result, Watch
from cluster.controllers.namespaces import is_ending
from cluster.controllers.networking import endpoint_addresses as addresses
from cluster.controllers.networking.services import ServiceController
from cluster.controllers.removal import remove
from cluster.machinery import ip_families, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
MAX_ADDRESSES = 1000
PARTS = ("addresses", "notReadyAddresses")
MANAGED_BY = "endpoints.kubernetes.io/managed-by"


class EndpointsController(ServiceController):
    name = "endpoints"
    account = "endpoint-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._abandoned: dict[str, Object | None] = {}
        """By key: the Endpoints that a Service had when it was deleted."""
        self._services.subscribe(self._on_service)

    def _on_service(self, kind: str, old: Object | None, new: Object | None) -> None:
        if old is not None and new is None:
            self._abandoned[meta.key(old)] = self.informers.of("endpoints").get(meta.key(old))

    def watches(self) -> Sequence[Watch]:
        return [Watch("services"), Watch("pods", self.keys_of_pod), Watch("endpoints")]

    async def reconcile(self, key: str) -> Result | None:
        service = self._services.get(key)
        current = self.informers.of("endpoints").get(key)
        abandoned = self._abandoned.get(key)
        if service is None:
            await self._delete(current, abandoned)
        elif addresses.has_own_endpoints(service):
            await self._write(wanted(service, self.members(service)), current)
        if self._abandoned.get(key) is abandoned:
            self._abandoned.pop(key, None)
        return None

    async def _delete(self, current: Object | None, abandoned: Object | None) -> None:
        """Delete Endpoints without a Service, unless a user wrote them for a future Service."""
        if current is None:
            return
        if current is abandoned or MANAGED_BY in (current["metadata"].get("labels") or {}):
            await remove(self.client, "endpoints", current, "no Service manages them")

    async def _write(self, new: Object, current: Object | None) -> None:
        if current is None:
            try:
                await self.client.create("endpoints", new)
            except ApiError as error:
                if not is_ending(error):
                    raise
            return
        changed = copy.deepcopy(current) | {"subsets": new["subsets"]}
        metadata = changed["metadata"]
        metadata["labels"] = new["metadata"]["labels"]
        annotations = metadata.get("annotations") or {}
        others = {name: text for name, text in annotations.items() if name != OVER_CAPACITY}
        metadata["annotations"] = {**others, **(new["metadata"].get("annotations") or {})}
        if not metadata["annotations"]:
            del metadata["annotations"]
        if {"subsets": [], **current} != changed:
            await self.client.update("endpoints", changed)


def wanted(service: Object, members: Sequence[Object]) -> Object:
    """Return the desired Endpoints of a Service."""
    labels = addresses.inherited_labels(service) | {MANAGED_BY: "endpoint-controller"}
    metadata = {k: service["metadata"][k] for k in ("name", "namespace")}
    every = service["spec"].get("publishNotReadyAddresses", False)
    members = addresses.with_address(members, addresses.families(service)[0])
    members = [pod for pod in members if every or not pods.is_deleting(pod)]
    groups = addresses.group(service, members)
    if service["spec"].get("ports"):
        groups.pop((), None)  # Only EndpointSlices list pods that have none of the ports.
    subsets = [_subset(service, ports, group) for ports, group in sorted(groups.items())]
    found: Object = {
        "apiVersion": "v1",
        "kind": "Endpoints",
        "metadata": {**metadata, "labels": labels},
        "subsets": subsets,
    }
    if truncate(subsets):
        found["metadata"]["annotations"] = {OVER_CAPACITY: "truncated"}
    return found


def truncate(subsets: list[Object]) -> bool:
    """Truncate the subsets to 1,000 addresses in place, like upstream's truncateEndpoints.

    Ready addresses have priority, and subsets shrink proportionally. Returns whether any address
    was dropped.
    """
    counts = {part: [len(subset.get(part) or ()) for subset in subsets] for part in PARTS}
    ready, waiting = (sum(counts[part]) for part in PARTS)
    if ready + waiting <= MAX_ADDRESSES:
        return False
    part, most = (PARTS[0], MAX_ADDRESSES) if ready > MAX_ADDRESSES else (
        PARTS[1], MAX_ADDRESSES - ready
    )  # fmt: skip
    left = most
    for subset, count in zip(subsets, counts[part], strict=True):
        share = min(left, math.ceil(count / sum(counts[part]) * most))
        left -= min(share, count)
        if count:
            subset[part] = subset[part][:share]
        if part == PARTS[0]:
            subset.pop(PARTS[1], None)
        if not subset.get(part):
            subset.pop(part, None)
    return True


def _subset(service: Object, ports: addresses.PortSet, members: Sequence[Object]) -> Object:
    every = service["spec"].get("publishNotReadyAddresses", False)
    ready = [_address(service, pod) for pod in members if every or pods.is_ready(pod)]
    waiting = [_address(service, pod) for pod in members if not (every or pods.is_ready(pod))]
    parts = {
        "addresses": ready,
        "notReadyAddresses": waiting,
        "ports": addresses.port_objects(ports),
    }
    return {name: value for name, value in parts.items() if value}


def _address(service: Object, pod: Object) -> Object:
    """Build a pod's Endpoints address, which uses only the Service's primary IP family."""
    ip = ip_families.of_pod(pod, addresses.families(service)[0])
    address: Object = {"ip": ip, "hostname": addresses.hostname(service, pod)}
    address |= {"nodeName": pods.node_name(pod), "targetRef": addresses.target_ref(pod)}
    return {name: value for name, value in address.items() if value}
