"""When a node that stops renewing its Lease is considered lost."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from actors.seams import system_seams
from cluster.controllers.framework import Context
from cluster.controllers.nodes.node_lifecycle import NodeLifecycleController
from cluster.machinery import meta

GRACE_S = 50.0
READY = {"type": "Ready", "status": "True"}
NODE = {
    "metadata": {"name": "node-1", "uid": "n", "resourceVersion": "1"},
    "spec": {},
    "status": {"conditions": [READY]},
}
LEASE = {
    "metadata": {"name": "node-1", "namespace": "kube-node-lease"},
    "spec": {"renewTime": "2026-01-01T00:00:00.000000Z"},
}


class World:
    """A fake clock and a slow API."""

    def __init__(self, answer_s: float) -> None:
        self.now_s, self._answer_s = 0.0, answer_s
        self.node: dict[str, Any] = NODE
        self.lease = LEASE
        self.handlers: list[Any] = []

    def now(self) -> float:
        return self.now_s

    wall = now

    def of(self, resource: str) -> Any:
        found = self.node if resource == "nodes" else self.lease
        return SimpleNamespace(
            get=lambda key: found, list=lambda: [found], subscribe=self.handlers.append
        )

    def indexed(self, *_: object) -> Any:
        return SimpleNamespace(by_index=lambda *_: [])

    async def ask(self, resource: str, key: str) -> Any:
        self.now_s += self._answer_s
        return self.of(resource).get(key)

    async def update(self, _: str, node: dict[str, Any], **__: object) -> dict[str, Any]:
        self.node = node
        return node

    async def patch(self, *_: object, **__: object) -> None:
        """Ignore taint patches, which these tests do not check."""


def controller_of(world: World) -> NodeLifecycleController:
    seams = SimpleNamespace(clock=world, randomness=system_seams().randomness)
    given = {"client": world, "seams": seams, "informers": world}
    controller = NodeLifecycleController(
        Context(**cast(Any, given), config={"node_grace_s": GRACE_S})
    )
    controller.events = cast(Any, SimpleNamespace(event=lambda *_: None))
    return controller


def test_a_renewal_of_a_ready_node_is_recorded_without_a_reconciliation() -> None:
    controller = controller_of(world := World(0))
    on_lease, _on_node = world.handlers
    asyncio.run(controller.reconcile("node-1"))
    world.now_s, world.lease = 10, LEASE | {"spec": {"renewTime": "2026-01-01T00:00:10.000000Z"}}
    on_lease("update", LEASE, world.lease)
    assert not len(controller.queue)
    for now_s, status in ((GRACE_S + 9, "True"), (GRACE_S + 11, "Unknown")):
        world.now_s = now_s
        asyncio.run(controller.reconcile("node-1"))
        assert meta.condition_is(world.node, "Ready", status)
    on_lease("update", LEASE, world.lease)
    assert len(controller.queue) == 1
    assert asyncio.run(controller.queue.get()) == "node-1"


@pytest.mark.parametrize(("answer_s", "status"), [(0.01, "Unknown"), (20.0, "True")])
def test_a_silent_node_is_marked_unknown_unless_the_api_was_down_too(
    answer_s: float, status: str
) -> None:
    world = World(answer_s)
    controller = controller_of(world)

    async def looked_at() -> None:
        await controller.reconcile("node-1")
        world.now_s += GRACE_S + 1
        await controller.reconcile("node-1")

    asyncio.run(looked_at())
    assert (meta.condition(world.node, "Ready") or {})["status"] == status
