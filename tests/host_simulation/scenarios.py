"""Scripted faults at moments that random faults rarely hit. They need Ray's autoscaler."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

from actors.errors import HostUnavailable
from cluster.client import Client
from cluster.client.errors import Unreachable
from host_simulation.ray_cluster import SimulatedHosts
from host_simulation.run import Scenario, Simulation
from host_simulation.world import HOST_GRACE_S

ELASTIC_SEED = 1
WORKER = "node-1"


@contextmanager
def _once_before(
    owner: type, method: str, applies: Callable[..., bool], action: Callable[[], Awaitable[None]]
) -> Iterator[asyncio.Event]:
    """Run `action` before the first call of a method to which it applies."""
    original = getattr(owner, method)
    has_run = asyncio.Event()

    async def intercept(*arguments: Any, **options: Any) -> Any:
        if not has_run.is_set() and applies(*arguments, **options):
            has_run.set()
            await action()
        return await original(*arguments, **options)

    with mock.patch.object(owner, method, intercept):
        yield has_run


async def _scale_down(simulation: Simulation, interception: Any) -> None:
    """Get a worker's node, and leave it idle until the intercepted step of its removal."""
    await simulation.scale(5)
    await simulation.settle(5)
    with interception as has_run:
        await simulation.scale(0)
        await asyncio.wait_for(has_run.wait(), 200)


def _lists_pods_of_worker(_client: Client, *_arguments: Any, **options: Any) -> bool:
    return options.get("field_selector") == f"spec.nodeName={WORKER}"


async def failed_list(simulation: Simulation) -> None:
    """The list of a tainted node's pods fails, and a pod has just been bound to the node."""

    async def bind_and_fail() -> None:
        container = {"name": "web", "image": "web", "resources": {"requests": {"cpu": "1"}}}
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "web-late", "namespace": "default"},
            "spec": {"nodeName": WORKER, "containers": [container]},
        }
        await simulation.client.create("pods", pod)
        raise Unreachable("the API server restarts")

    await _scale_down(
        simulation, _once_before(Client, "list", _lists_pods_of_worker, bind_and_fail)
    )
    await simulation.scale(5)
    await simulation.settle(5)
    await simulation.client.delete("pods", "web-late", "default")


async def concurrent_taint(simulation: Simulation) -> None:
    """A user adds a taint between the autoscaler's read of a Node and its write."""

    def writes_taints(
        _client: Client, resource: str, _name: str, patch: Any, *_: Any, **__: Any
    ) -> bool:
        return resource == "nodes" and "taints" in patch.get("spec", {})

    async def add_taint() -> None:
        await simulation.add_user_taint(WORKER)

    await _scale_down(simulation, _once_before(Client, "patch", writes_taints, add_taint))


async def _time_out() -> None:
    raise HostUnavailable("Ray's head does not respond")


async def failed_release(simulation: Simulation) -> None:
    """Ray does not respond between the removal of a node's actor and of its reservations."""
    await _scale_down(
        simulation, _once_before(SimulatedHosts, "release_all", lambda *_: True, _time_out)
    )
    await simulation.settle(0)  # A later node of the same name would remove the reservations.


async def failed_cleanup(simulation: Simulation) -> None:
    """The call that stops the DaemonSet pods of a removed node fails."""
    await _scale_down(simulation, _once_before(SimulatedHosts, "ask", lambda *_: True, _time_out))


async def drained_host(simulation: Simulation) -> None:
    """Pods must leave a draining host before its deadline."""
    await simulation.scale(5)
    await simulation.settle(5)
    host = simulation.ray.live[-1]
    simulation.drain(host, 30)
    await asyncio.sleep(25)
    pods = simulation.world.pods_of[host.machine.node_id, WORKER].values()
    if left := [pod.name for pod in pods if pod.running and pod.name.startswith("web")]:
        simulation.violated(f"{left} still run on the draining host")


async def lost_host(simulation: Simulation) -> None:
    """A lost host's reservations must not stay for as long as its node's name is kept."""
    await simulation.scale(5)
    await simulation.settle(5)
    host = simulation.ray.live[-1]
    simulation.world.lose(host, is_reclaimed=False)
    await asyncio.sleep(HOST_GRACE_S / 2)
    if host.allocations:
        simulation.violated(f"{[*host.allocations]} are left on the lost host")


SCENARIOS: dict[str, Scenario] = {
    each.__name__: each
    for each in (
        failed_list,
        concurrent_taint,
        failed_release,
        failed_cleanup,
        drained_host,
        lost_host,
    )
}
