"""An image spreads as a tree. The peers and their servers are real, and the time is virtual."""

from __future__ import annotations

import asyncio
import errno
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
from cluster.engine.images.sharing import Offer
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
NEVER_S = 1e6


class InlineLoop(VirtualLoop):
    run_in_executor = staticmethod(run_inline)


class Node(Peers):
    def __init__(self, name: str, nodes: dict[str, Node], randomness: random.Random) -> None:
        seams = replace(system_seams(), clock=LoopClock(), randomness=randomness)
        super().__init__(self, seams, name, {})
        self.has_image = self.is_down = self.is_old = False
        self.delay_s = 0.0
        """How long each response takes."""
        self.waited_s = 0.0
        """How long the node's pull took to choose a source."""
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
        await asyncio.sleep(peer.delay_s)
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
            began_s = self._seams.clock.now()
            offers = await (self.offers(transfer) if has_registry else self.search(transfer))
            self.waited_s = self._seams.clock.now() - began_s
            holders = [each.node for each in offers if IMAGE.digest in each.blobs]
            transfer.phase = Phase.DOWNLOADING
            for second in range(COPY_S):
                transfer.done_bytes = second
                await asyncio.sleep(1)
            self.has_image = True
        sources = [self._all[name] for name in holders]
        reachable = [each for each in sources if not each.is_down and each.delay_s < NEVER_S]
        return reachable[0]._node_name if reachable else REGISTRY


def create_nodes(count: int) -> list[Node]:
    seed = first_seed()
    print(f"RAYKUBE_SEED={seed}")
    randomness = random.Random(seed)
    nodes: dict[str, Node] = {}
    for number in range(count):
        nodes[f"node-{number:03}"] = Node(f"node-{number:03}", nodes, randomness)
    return [*nodes.values()]


def count_uploads(
    nodes: list[Node], *, has_registry: bool, at_s: tuple[float, Callable[[], None]] | None = None
) -> Counter[str]:
    """Let all nodes pull, and count their sources. `at_s` is a time and a fault to inject then."""

    async def pull_all() -> Counter[str]:
        if at_s:
            asyncio.get_running_loop().call_later(*at_s)
        pulls = [node.pull(has_registry=has_registry) for node in nodes if not node.has_image]
        return Counter(await asyncio.gather(*pulls))

    with asyncio.Runner(loop_factory=InlineLoop) as runner:
        return runner.run(pull_all())


def slow_down(nodes: list[Node], delay_s: float = 8) -> Callable[[], None]:
    def fault() -> None:
        for node in nodes:
            node.delay_s = delay_s

    return fault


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


def test_nodes_download_once_although_the_first_node_did_not_see_the_others_start() -> None:
    nodes = create_nodes(16)
    # Every node is still waiting for this node's response when the next node starts.
    nodes[-1].delay_s = 3
    assert count_uploads(nodes, has_registry=True)[REGISTRY] == 1


def test_the_descendants_of_a_lost_node_still_get_the_image() -> None:
    holder, *others = nodes = create_nodes(12)
    holder.has_image = True

    def lose_a_parent() -> None:
        parent = next(node for node in others if node._server._children._adopted_s)
        parent.is_down = True

    assert REGISTRY not in count_uploads(nodes, has_registry=False, at_s=(5, lose_a_parent))


def test_a_lost_parent_does_not_send_its_children_to_the_registry() -> None:
    nodes = create_nodes(12)

    def lose_a_waiting_parent() -> None:
        parents = [node for node in nodes if node._server._children._adopted_s]
        waiting = [node for node in parents if node._transfers.find(IMAGE).phase is Phase.WAITING]
        waiting[0].is_down = True

    uploads = count_uploads(nodes, has_registry=True, at_s=(5, lose_a_waiting_parent))
    assert uploads[REGISTRY] == 1


@pytest.mark.parametrize("delay_s", [6, 20])
def test_a_slow_holder_uploads_no_more_copies_than_a_fast_holder(delay_s: float) -> None:
    nodes = create_nodes(20)
    nodes[0].has_image = True
    nodes[0].delay_s = delay_s
    uploads = count_uploads(nodes, has_registry=False)
    assert REGISTRY not in uploads
    assert max(uploads.values()) == CHILDREN_MAX


def test_a_holder_that_is_slow_after_its_offer_still_refers_nodes_to_its_children() -> None:
    holder, *_ = nodes = create_nodes(12)
    holder.has_image = True
    holder.delay_s = 4.5
    uploads = count_uploads(nodes, has_registry=False, at_s=(4, slow_down([holder])))
    assert REGISTRY not in uploads
    assert max(uploads.values()) == CHILDREN_MAX


def test_nodes_keep_their_parents_when_all_nodes_become_slow() -> None:
    nodes = create_nodes(20)
    nodes[0].has_image = True
    uploads = count_uploads(nodes, has_registry=False, at_s=(5, slow_down(nodes)))
    assert REGISTRY not in uploads
    assert max(uploads.values()) == CHILDREN_MAX


def test_a_download_waits_for_a_slow_handshake_with_the_parent() -> None:
    class BusyNetwork:
        async def connect(self, *_arguments: Any, **_options: Any) -> None:
            await asyncio.sleep(20)
            raise OSError(errno.ECONNRESET, "the handshake did not time out")

    holder, child = create_nodes(2)
    holder.has_image = True
    child._seams = replace(child._seams, network=BusyNetwork())

    async def download() -> None:
        (offer,) = await child.search(Transfer(IMAGE, Phase.ASKING))
        await offer.client.manifest(IMAGE.digest)

    with (
        asyncio.Runner(loop_factory=InlineLoop) as runner,
        pytest.raises(http.Unreachable, match="connection reset"),
    ):
        runner.run(download())


@pytest.mark.parametrize(("has_registry", "limit_s"), [(True, 6), (False, 36)])
def test_a_pull_gives_up_on_a_holder_that_never_responds(has_registry: bool, limit_s: int) -> None:
    holder, other = nodes = create_nodes(2)
    holder.has_image = True
    holder.delay_s = NEVER_S
    assert count_uploads(nodes, has_registry=has_registry) == {REGISTRY: 1}
    assert other.waited_s < limit_s


def test_a_pull_stops_looking_for_a_parent_when_all_holders_become_silent() -> None:
    *holders, other = nodes = create_nodes(10)
    for holder in holders:
        holder.has_image = True
        holder.delay_s = 3
    count_uploads(nodes, has_registry=True, at_s=(2, slow_down(holders, NEVER_S)))
    assert 60 < other.waited_s < 65


def test_the_descendants_of_a_silent_node_find_other_parents() -> None:
    holder, *others = nodes = create_nodes(12)
    holder.has_image = True

    def silence_a_parent() -> None:
        parent = next(node for node in others if node._server._children._adopted_s)
        parent.delay_s = NEVER_S

    uploads = count_uploads(nodes, has_registry=False, at_s=(5, silence_a_parent))
    assert REGISTRY not in uploads
    assert max(uploads.values()) == CHILDREN_MAX
    assert max(node.waited_s for node in others) < 10 * COPY_S


def test_a_node_that_loses_the_only_holder_waits_for_another_download() -> None:
    holder, downloader, late = create_nodes(3)
    holder.has_image = True

    async def pull_both() -> list[Offer]:
        download = asyncio.create_task(downloader.pull(has_registry=False))
        await asyncio.sleep(5)
        # The holder adopts the late node, and fails before it responds to the next request.
        holder.delay_s = 1
        asyncio.get_running_loop().call_later(1.5, setattr, holder, "is_down", True)
        offers = await late.search(Transfer(IMAGE, Phase.ASKING))
        await download
        return offers

    with asyncio.Runner(loop_factory=InlineLoop) as runner:
        offers = runner.run(pull_both())
    assert [each.node for each in offers if IMAGE.digest in each.blobs] == ["node-001"]


def test_a_pull_stops_waiting_for_a_peer_that_never_chooses_its_source() -> None:
    first, stuck = create_nodes(2)
    with stuck._transfers.track(Transfer(IMAGE, Phase.ASKING)):
        assert count_uploads([first], has_registry=True) == {REGISTRY: 1}
    assert 5 < first.waited_s < 7


def test_few_nodes_replace_a_silent_node_that_was_downloading_from_the_registry() -> None:
    nodes = create_nodes(16)

    def silence_the_root() -> None:
        root = next(
            each for each in nodes if each._transfers.find(IMAGE).phase is Phase.DOWNLOADING
        )
        root.delay_s = NEVER_S

    uploads = count_uploads(nodes, has_registry=True, at_s=(10, silence_the_root))
    assert uploads[REGISTRY] <= 1 + CHILDREN_MAX


def test_a_node_of_release_0_4_serves_all_others() -> None:
    nodes = create_nodes(6)
    nodes[0].has_image = nodes[0].is_old = True
    assert count_uploads(nodes, has_registry=False) == {"node-000": 5}
