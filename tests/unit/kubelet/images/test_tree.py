"""An image spreads as a tree. The peers and their servers are real, and the time is virtual."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Any
from urllib.parse import parse_qsl

import pytest
from loop_clock import LoopClock, run_inline
from random_cases import first_seed

from actors.seams import system_seams
from actors.simulation.loop import VirtualLoop
from cluster.engine.images import http
from cluster.engine.images.transfers import Phase, Transfer, Transfers
from cluster.kubelet.images.peer_server import USER, PeerServer
from cluster.kubelet.images.peers import Peers
from cluster.kubelet.images.tree import CHILDREN_MAX
from cluster.kubelet.serving.http_server import Request
from cluster.machinery.image_names import parse
from cluster.machinery.meta import Object

IMAGE = parse(f"example.com/app@sha256:{'a' * 64}")
CERTIFICATE = {"subject": ((("commonName", USER),),)}
COPY_S = 40
"""The duration of one download, which exceeds the limit for a peer without progress."""
REGISTRY = "registry"


class InlineLoop(VirtualLoop):
    run_in_executor = staticmethod(run_inline)


class Node(Peers):
    def __init__(self, name: str, nodes: dict[str, Node], randomness: random.Random) -> None:
        seams = replace(system_seams(), clock=LoopClock(), randomness=randomness)
        super().__init__(self, seams, name, {})
        self.has_image = self.is_down = self.is_old = False
        self._all = nodes
        self._transfers = Transfers()
        self._server = PeerServer(self, self._transfers, seams.clock)

    def blobs_of(self, _repository: str) -> set[str]:
        return {IMAGE.digest} if self.has_image else set()

    async def list(self, *_arguments: Any, **_options: Any) -> Object:
        status = {
            "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 1}},
        }
        return {"items": [{"metadata": {"name": name}, "status": status} for name in self._all]}

    async def _request(self, node: Object, target: str) -> tuple[int, bytes]:
        await asyncio.sleep(self._seams.randomness.uniform(0.001, 0.02))
        peer = self._all[node["metadata"]["name"]]
        if peer.is_down:
            raise http.RequestFailed("connection refused")
        if peer.is_old and "/children/" in target:
            return 404, b"not found"
        path, _, query = target.partition("?")
        request = Request("GET", path, dict(parse_qsl(query)), CERTIFICATE)
        response = await peer._server.handle(request)
        return response.status, b"".join([chunk async for chunk in response.body])

    async def pull(self, *, has_registry: bool) -> str:
        """Return the name of the source."""
        await asyncio.sleep(self._seams.randomness.uniform(0, 1))
        with self._transfers.track(Transfer(IMAGE, Phase.ASKING)) as transfer:
            offers = await (self.offers(transfer) if has_registry else self.search(transfer))
            holders = [each.node for each in offers if IMAGE.digest in each.blobs]
            transfer.phase = Phase.DOWNLOADING
            for second in range(COPY_S):
                transfer.done_bytes = second
                await asyncio.sleep(1)
            self.has_image = True
        return next((name for name in holders if not self._all[name].is_down), REGISTRY)


def create_nodes(count: int) -> list[Node]:
    seed = first_seed()
    print(f"RAYKUBE_SEED={seed}")
    randomness = random.Random(seed)
    nodes: dict[str, Node] = {}
    for number in range(count):
        nodes[f"node-{number:03}"] = Node(f"node-{number:03}", nodes, randomness)
    return [*nodes.values()]


def count_uploads(
    nodes: list[Node], *, has_registry: bool, after_5_s: Callable[[], None] = lambda: None
) -> Counter[str]:
    async def pull_all() -> Counter[str]:
        asyncio.get_running_loop().call_later(5, after_5_s)
        pulls = [node.pull(has_registry=has_registry) for node in nodes if not node.has_image]
        return Counter(await asyncio.gather(*pulls))

    with asyncio.Runner(loop_factory=InlineLoop) as runner:
        return runner.run(pull_all())


@pytest.mark.parametrize("count", [20, 60])
def test_no_node_uploads_more_than_a_few_copies_of_a_loaded_image(count: int) -> None:
    nodes = create_nodes(count)
    nodes[-1].has_image = True
    uploads = count_uploads(nodes, has_registry=False)
    assert REGISTRY not in uploads
    assert max(uploads.values()) == CHILDREN_MAX


def test_nodes_that_pull_together_download_once_from_the_registry() -> None:
    uploads = count_uploads(create_nodes(16), has_registry=True)
    assert uploads[REGISTRY] == 1
    assert max(uploads.values()) == CHILDREN_MAX


def test_the_descendants_of_a_lost_node_still_get_the_image() -> None:
    holder, *others = nodes = create_nodes(12)
    holder.has_image = True

    def lose_a_parent() -> None:
        parent = next(node for node in others if node._server._children._adopted_s)
        parent.is_down = True

    assert REGISTRY not in count_uploads(nodes, has_registry=False, after_5_s=lose_a_parent)


def test_a_lost_parent_does_not_send_its_children_to_the_registry() -> None:
    nodes = create_nodes(12)

    def lose_a_waiting_parent() -> None:
        parents = [node for node in nodes if node._server._children._adopted_s]
        waiting = [node for node in parents if node._transfers.find(IMAGE).phase is Phase.WAITING]
        waiting[0].is_down = True

    assert count_uploads(nodes, has_registry=True, after_5_s=lose_a_waiting_parent)[REGISTRY] == 1


def test_a_node_of_release_0_4_serves_all_others() -> None:
    nodes = create_nodes(6)
    nodes[0].has_image = nodes[0].is_old = True
    assert count_uploads(nodes, has_registry=False) == {"node-000": 5}
