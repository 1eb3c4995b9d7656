"""Finds the other nodes that have an image's blobs. `peer_server` is the other side."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace

from actors.seams import Seams
from cluster.client import Client, ClientError
from cluster.engine.images import http
from cluster.engine.images.registry import RepositoryClient
from cluster.engine.images.settings import Endpoint
from cluster.engine.images.sharing import Offer
from cluster.engine.images.transfers import Phase, Transfer
from cluster.machinery import meta
from cluster.machinery.image_names import Reference
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

PREFIX = "/images"
_AT_ONCE = 16
"""The nodes that are asked together. A pull asks no others, because it has the registry."""
_RESPONSE_S, _POLL_S = 5.0, 0.5
_STALLED_S = 30.0
"""Stop waiting for a peer's download after this long without progress."""
_RESPONSE_BYTES_MAX = 4 << 20


async def ready_nodes(client: Client) -> list[Object]:
    """List the ready nodes that have an image store. Raises ApiError or ClientError."""
    selector = "raykube.dev/runtime,!raykube.dev/fleet"
    nodes = await client.list("nodes", label_selector=selector, resource_version="0")
    return [node for node in nodes["items"] if meta.condition_is(node, "Ready")]


class Peers:
    def __init__(
        self, client: Client, seams: Seams, node_name: str, identity: Mapping[str, str]
    ) -> None:
        self._client, self._seams = client, seams
        self._node_name, self._identity = node_name, identity

    async def offers(self, transfer: Transfer) -> list[Offer]:
        """Ask for an image by digest, and wait while another node is downloading the image."""
        nodes, clock = (await self._nodes(transfer.name))[:_AT_ONCE], self._seams.clock
        deadline_s = clock.now() + _STALLED_S
        while True:
            offers = await self._ask_all(nodes, transfer.name)
            ahead = [each.transfer for each in offers if each.goes_before(self._node_name)]
            is_offered = any(transfer.name.digest in each.blobs for each in offers)
            if is_offered or not ahead or clock.now() > deadline_s:
                return offers
            transfer.phase = Phase.WAITING
            for other in filter(None, ahead):
                if other.done_bytes > transfer.done_bytes:
                    transfer.done_bytes, transfer.total_bytes = other.done_bytes, other.total_bytes
                    deadline_s = clock.now() + _STALLED_S
            responsive = {each.node for each in offers}
            nodes = [node for node in nodes if meta.name(node) in responsive]
            await clock.sleep(_POLL_S)

    async def search(self, name: Reference) -> list[Offer]:
        """Ask all nodes, if necessary, for an image that no registry has."""
        nodes = await self._nodes(name)
        for start in range(0, len(nodes), _AT_ONCE):
            offers = await self._ask_all(nodes[start : start + _AT_ONCE], name)
            if any(name.digest in each.blobs for each in offers):
                return offers
        return []

    async def _nodes(self, name: Reference) -> list[Object]:
        """Return the other nodes, first those whose status lists the image."""
        try:
            nodes = await ready_nodes(self._client)
        except (ApiError, ClientError) as error:
            log.warning("failed to list the nodes that may have image %s: %s", name, error)
            return []
        names = {name.tagged, f"{name.name}@{name.digest}"}

        def lacks_image(node: Object) -> bool:
            images = node["status"].get("images") or ()
            return all(names.isdisjoint(image.get("names") or ()) for image in images)

        others = [node for node in nodes if meta.name(node) != self._node_name]
        return sorted(others, key=lacks_image)

    async def _ask_all(self, nodes: Sequence[Object], name: Reference) -> list[Offer]:
        responses = await asyncio.gather(*(self._ask(node, name) for node in nodes))
        # A random order spreads the downloads over the nodes that have the image.
        return sorted(filter(None, responses), key=lambda _: self._seams.randomness.random())

    async def _ask(self, node: Object, name: Reference) -> Offer | None:
        try:
            endpoint = self._endpoint(node)
            target = f"{PREFIX}/v2/{name.name}/offers/{name.digest}"
            async with (
                asyncio.timeout(_RESPONSE_S),
                http.request(self._seams.network, endpoint, target, {}) as response,
            ):
                offer = json.loads(await response.body(_RESPONSE_BYTES_MAX))
            transfer = None
            if state := offer["transfer"]:
                transfer = Transfer(name, Phase(state[0]), int(state[1]), int(state[2]))
            at_peer = replace(name, repository=name.name)
            client = RepositoryClient(self._seams, endpoint, at_peer, None, retries=0)
            return Offer(meta.name(node), client, frozenset(offer["blobs"]), transfer)
        except (http.RequestFailed, TimeoutError, ValueError, LookupError, TypeError) as error:
            log.info("failed to ask node %s for image %s: %r", meta.name(node), name, error)
            return None

    def _endpoint(self, node: Object) -> Endpoint:
        addresses = {each["type"]: each["address"] for each in node["status"]["addresses"][::-1]}
        port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"]
        return Endpoint(addresses["InternalIP"], port, path=PREFIX, identity=self._identity)
