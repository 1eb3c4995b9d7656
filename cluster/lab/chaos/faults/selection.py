"""Finds the pods, components and addresses that a fault's target matches now."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
from collections.abc import Iterable, Mapping

from actors.errors import ActorError
from cluster.client import Client
from cluster.lab.chaos.faults import pod_roles, targets
from cluster.lab.chaos.faults.components import Components
from cluster.lab.chaos.spec.experiment import Target
from cluster.machinery import meta
from cluster.machinery.meta import Object

LOAD_LABELS = "app=load"


class Selection:
    """Resolves fault targets against the live cluster.

    Its methods raise ApiError, ClientError or NoTarget.
    """

    def __init__(self, components: Components, client: Client) -> None:
        self._components, self._client = components, client
        self.load_namespace = ""

    async def pods(self, target: Target) -> dict[str, Object]:
        """Return the matching pods, keyed by name.

        If several namespaces are searched, the keys include the namespace.
        """
        selector = target.pods
        assert selector is not None
        labels = selector.labels
        if selector.of_load:
            labels = ",".join(filter(None, (labels, LOAD_LABELS)))
        found: list[Object] = []
        for namespace in self._namespaces(target):
            page = await self._client.list(
                "pods", namespace, label_selector=labels, field_selector=selector.fields
            )
            found += page["items"]
        is_by_node = target.zone or selector.node_labels
        nodes = await self._zones_of_nodes(selector.node_labels) if is_by_node else None
        pods = targets.fitting_pods(target, found, nodes)
        return (
            await pod_roles.select(self._client, pods, selector.where) if selector.where else pods
        )

    def _namespaces(self, target: Target) -> tuple[str, ...]:
        assert target.pods is not None
        if target.pods.of_load:
            return (self.load_namespace,) if self.load_namespace else ()
        return target.pods.namespaces or ("",)

    async def neighbours(self, target: Target) -> list[Object]:
        """Return all pods in the target's namespaces."""
        pages = [await self._client.list("pods", each) for each in self._namespaces(target)]
        return [pod for page in pages for pod in page["items"]]

    async def namesake(self, pod: Object) -> Object | None:
        """Return the pod that has this pod's name now."""
        return await self._client.find("pods", meta.name(pod), meta.namespace(pod))

    async def components(self, target: Target) -> list[str]:
        picture = self._components.picture()
        zones = targets.zones(picture, await self._zones_of_nodes()) if target.zone else {}
        return targets.fitting(target, picture, zones)

    async def _zones_of_nodes(self, labels: str = "") -> Mapping[str, str]:
        nodes = (await self._client.list("nodes", label_selector=labels))["items"]
        return {meta.name(node): meta.zone(node) for node in nodes}


async def external_addresses(given: Iterable[str]) -> list[str]:
    """Resolve host names to addresses, and pass addresses and CIDRs through. Raises ActorError."""
    found: list[str] = []
    for text in given:
        try:
            found.append(str(ipaddress.ip_network(text, strict=False)))
        except ValueError:
            found += await _resolve(text)
    return found


async def _resolve(host: str) -> list[str]:
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise ActorError(f"cannot resolve the external target {host!r}: {error}") from None
    return sorted({str(entry[4][0]) for entry in found})
