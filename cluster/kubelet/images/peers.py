"""Finds the other nodes that have an image's blobs. `peer_server` is the other side."""

from __future__ import annotations

import asyncio
import json
import logging
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from actors.seams import Seams
from cluster.client import Client, ClientError
from cluster.engine.images import http
from cluster.engine.images.registry import RepositoryClient
from cluster.engine.images.settings import Endpoint
from cluster.engine.images.sharing import Offer
from cluster.engine.images.transfers import Phase, Transfer
from cluster.kubelet.images.tree import Adoption
from cluster.machinery import host_features, meta
from cluster.machinery.image_names import Reference
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

T = TypeVar("T")
_Collector = Callable[[Reference, Sequence[Object]], Awaitable[list[Offer]]]
PREFIX = "/images"
_AT_ONCE = 16
"""The nodes that are asked together. A pull asks no others, because it has the registry."""
_POLL_S = 0.5
_SURVEY_S = 5.0
"""The timeout for nodes that may lack the image. It is short because lost nodes delay pulls."""
_STALLED_S = 30.0
"""Give up on a node that the pull needs after this long without a response or progress.

A node that sends an image is busy. If its slow response counted as a failure, the other nodes would
leave the tree and all download from the same node.
"""
_DESCENT_S = 2 * _STALLED_S
"""A pull stops looking for a parent after this time, which allows for one silent node."""
_RESPONSE_BYTES_MAX = 4 << 20
_PARENT_REQUESTS_MAX = 32
_PARENTS_MAX = 3
"""How many parents a pull tries, before it takes the image from any source."""
_FAILURES = (http.RequestFailed, TimeoutError, ValueError, LookupError, TypeError)
_PIECE_BYTES = 2 << 20
_REPORT_POLLS, _REPORT_POLL_S = 15, 0.2


async def ready_nodes(client: Client) -> list[Object]:
    """List the ready nodes that have an image store. Raises ApiError or ClientError."""
    selector = "raykube.dev/runtime,!raykube.dev/fleet"
    nodes = await client.list("nodes", label_selector=selector, resource_version="0")
    return [node for node in nodes["items"] if meta.condition_is(node, "Ready")]


async def wait_until_reported(client: Client, names: Sequence[str]) -> None:
    """Wait briefly until no node reports that the host's files could replace these images.

    The API server would otherwise warn about a pod that is created right after a load.
    """
    for _ in range(_REPORT_POLLS):
        features = [_features(node) for node in await ready_nodes(client)]
        known = [each.irreplaceable_images for each in features if each.replaces_images]
        if all(set(names).issubset(each) for each in known):
            return
        await asyncio.sleep(_REPORT_POLL_S)


def _features(node: Object) -> host_features.HostFeatures:
    annotations = node["metadata"].get("annotations") or {}
    return host_features.decode(annotations.get(host_features.ANNOTATION, ""))


async def upload(
    client: Client,
    node: str,
    blob: Path,
    digest: str,
    advance: Callable[[int], None] = lambda _bytes: None,
) -> None:
    """Send a blob to a node through the API server. Raises ClientError or OSError."""
    # A node keeps blobs by their digest alone, so the repository in the path has no effect.
    target = f"/api/v1/nodes/{node}/proxy{PREFIX}/v2/upload/blobs/{digest}"
    with await asyncio.to_thread(blob.open, "rb") as file:
        size_bytes = os.fstat(file.fileno()).st_size
        for offset in range(0, size_bytes or 1, _PIECE_BYTES):
            piece = await asyncio.to_thread(file.read, _PIECE_BYTES)
            query = f"offset={offset}&size={size_bytes}"
            response = await client.raw("PUT", f"{target}?{query}", body=piece)
            if response.status == 201:
                advance(size_bytes - offset)
                return
            if response.status != 202:
                cause = response.body[:200].decode(errors="replace").strip()
                raise OSError(f"failed to send a layer to {node}: {cause}")
            advance(len(piece))


def _holders(offers: Sequence[Offer], name: Reference) -> list[str]:
    """Return the nodes that have the whole image."""
    return [each.node for each in offers if name.digest in each.blobs]


class Peers:
    def __init__(
        self, client: Client, seams: Seams, node_name: str, identity: Mapping[str, str]
    ) -> None:
        self._client, self._seams = client, seams
        self._node_name, self._identity = node_name, identity

    async def offers(self, transfer: Transfer) -> list[Offer]:
        """Ask for an image by digest, and wait while another node is downloading the image."""
        return await self._with_parent(transfer, self._survey)

    async def search(self, transfer: Transfer) -> list[Offer]:
        """Ask all nodes, if necessary, for an image that no registry has."""
        return await self._with_parent(transfer, self._find_holders)

    async def _with_parent(self, transfer: Transfer, collect_offers: _Collector) -> list[Offer]:
        """Join the image's tree, and put the parent's offer first once the parent has the image."""
        nodes = {meta.name(node): node for node in await self._nodes(transfer.name)}
        offers = await collect_offers(transfer.name, [*nodes.values()])
        for _ in range(_PARENTS_MAX):
            entries = self._entries(offers, transfer.name)
            parent = await self._find_parent(transfer.name, entries, nodes)
            if parent is None:
                break
            if offer := await self._wait_for(parent, transfer):
                return [offer, *(each for each in offers if each.node != offer.node)]
            # Other nodes may have got the image during the wait.
            del nodes[meta.name(parent)]
            transfer.phase = Phase.ASKING
            offers = await collect_offers(transfer.name, [*nodes.values()])
        return offers

    async def _survey(self, name: Reference, nodes: Sequence[Object]) -> list[Offer]:
        """Collect offers, and wait briefly for peers that have not chosen their source yet."""
        clock = self._seams.clock
        offers = await self._ask_all(nodes[:_AT_ONCE], name, _SURVEY_S)
        deadline_s = clock.now() + _SURVEY_S
        # A peer that asked before this pull began did not see it, and may start its own download.
        while not self._entries(offers, name) and clock.now() < deadline_s:
            undecided = {each.node for each in offers if each.is_undecided}
            if not undecided:
                break
            await clock.sleep(_POLL_S)
            asked = [node for node in nodes if meta.name(node) in undecided]
            updates = {each.node: each for each in await self._ask_all(asked, name, _SURVEY_S)}
            offers = [updates.get(each.node, each) for each in offers]
        return offers

    async def _find_holders(self, name: Reference, nodes: Sequence[Object]) -> list[Offer]:
        """Return the offers of the first group that has the image, or else of all downloaders."""
        responses: list[Offer] = []
        for start in range(0, len(nodes), _AT_ONCE):
            offers = await self._ask_all(nodes[start : start + _AT_ONCE], name, _SURVEY_S)
            if _holders(offers, name):
                return offers
            responses += offers
        # There is no other source, so a busy node that may have the image is worth waiting for.
        responded = {each.node for each in responses}
        silent = [node for node in nodes if meta.name(node) not in responded]
        offers = await self._ask_all(silent[:_AT_ONCE], name, _STALLED_S)
        if _holders(offers, name):
            return offers
        return [each for each in (*responses, *offers) if each.is_downloading]

    def _entries(self, offers: Sequence[Offer], name: Reference) -> list[str]:
        """Return the nodes from which to descend into the image's tree."""
        ahead = [each.node for each in offers if each.goes_before(self._node_name)]
        return _holders(offers, name) or ahead

    async def _find_parent(
        self, name: Reference, entries: Sequence[str], nodes: Mapping[str, Object]
    ) -> Object | None:
        """Descend from one of the `entries` to a node that accepts another child."""
        clock = self._seams.clock
        deadline_s = clock.now() + _DESCENT_S
        candidates = [*entries]
        asked: set[str] = set()
        while candidates and len(asked) < _PARENT_REQUESTS_MAX and clock.now() < deadline_s:
            candidate = candidates.pop(0)
            if candidate in asked or candidate not in nodes:
                continue
            asked.add(candidate)
            adoption = await self._ask_to_adopt(nodes[candidate], name)
            if adoption.is_accepted:
                return nodes[candidate]
            candidates[:0] = self._shuffled(adoption.children)
        return None

    async def _wait_for(self, parent: Object, transfer: Transfer) -> Offer | None:
        """Return the parent's offer once it has the image, or None if it fails or stalls."""
        clock = self._seams.clock
        deadline_s = clock.now() + _STALLED_S
        while offer := await self._ask(parent, transfer.name, _STALLED_S):
            if transfer.name.digest in offer.blobs:
                return offer
            if offer.transfer is None:
                return None
            transfer.phase = Phase.WAITING
            # A waiting parent repeats its own parent's progress, and then starts again from zero.
            if offer.transfer.done_bytes != transfer.done_bytes:
                transfer.done_bytes = offer.transfer.done_bytes
                transfer.total_bytes = offer.transfer.total_bytes
                deadline_s = clock.now() + _STALLED_S
            if clock.now() > deadline_s:
                return None
            await clock.sleep(_POLL_S)
        return None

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

    async def _ask_all(
        self, nodes: Sequence[Object], name: Reference, timeout_s: float
    ) -> list[Offer]:
        responses = await asyncio.gather(*(self._ask(node, name, timeout_s) for node in nodes))
        return self._shuffled([*filter(None, responses)])

    def _shuffled(self, items: Sequence[T]) -> list[T]:
        """Return the items in a random order, which spreads the requests over the nodes."""
        return sorted(items, key=lambda _: self._seams.randomness.random())

    async def _request(self, node: Object, target: str) -> tuple[int, bytes]:
        endpoint = self._endpoint(node, _STALLED_S)
        async with http.request(self._seams.network, endpoint, target, {}) as response:
            return response.status, await response.body(_RESPONSE_BYTES_MAX)

    async def _ask_to_adopt(self, node: Object, name: Reference) -> Adoption:
        target = f"{PREFIX}/v2/{name.name}/children/{name.digest}?node={self._node_name}"
        try:
            async with asyncio.timeout(_STALLED_S):
                status, body = await self._request(node, target)
            if status == 404:  # Release 0.4 has no such route, and serves any number of nodes.
                return Adoption(True)
            return Adoption(**json.loads(body))
        except _FAILURES as error:
            log.info("failed to ask node %s for image %s: %r", meta.name(node), name, error)
            return Adoption(False)

    async def _ask(self, node: Object, name: Reference, timeout_s: float) -> Offer | None:
        try:
            target = f"{PREFIX}/v2/{name.name}/offers/{name.digest}"
            async with asyncio.timeout(timeout_s):
                _, body = await self._request(node, target)
            offer = json.loads(body)
            transfer = None
            if state := offer["transfer"]:
                transfer = Transfer(name, Phase(state[0]), int(state[1]), int(state[2]))
            at_peer = replace(name, repository=name.name)
            # The download gives a busy node as much time to connect as this request did.
            endpoint = self._endpoint(node, timeout_s)
            client = RepositoryClient(self._seams, endpoint, at_peer, None, retries=0)
            return Offer(meta.name(node), client, frozenset(offer["blobs"]), transfer)
        except _FAILURES as error:
            log.info("failed to ask node %s for image %s: %r", meta.name(node), name, error)
            return None

    def _endpoint(self, node: Object, timeout_s: float) -> Endpoint:
        """Return a node's endpoint, with a connection timeout of at least `timeout_s`."""
        addresses = {each["type"]: each["address"] for each in node["status"]["addresses"][::-1]}
        port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"]
        endpoint = Endpoint(addresses["InternalIP"], port, path=PREFIX, identity=self._identity)
        return replace(endpoint, connect_timeout_s=max(timeout_s, endpoint.connect_timeout_s))
