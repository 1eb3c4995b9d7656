"""A control plane without a scheduler and kubelets, and raykube's version of it in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import ssl
from collections.abc import AsyncIterator, Callable

from fuzz.controllers import metrics_adapter, nodes, scenarios, view
from fuzz.controllers.stage import Diverged, Stage, Transcript

from actors.simulation.loop import VirtualLoop
from cluster.client import Client, Informer
from cluster.http.listener import HttpListener
from cluster.lab.simulation.run import deterministic
from cluster.lab.simulation.world import World
from cluster.machinery import meta
from cluster.machinery.meta import Object

AUTOSCALING_S = 5
_ELECTION = {"lease_s": 30.0, "renew_s": 20.0, "retry_s": 5.0}


def scenario_of(obj: Object) -> list[str]:
    """Return the namespace of the scenario that an object belongs to."""
    subject = obj.get("involvedObject") or obj["metadata"]
    name = obj["spec"]["nodeName"] if obj["kind"] == "VolumeAttachment" else subject.get("name", "")
    return [subject.get("namespace") or name.partition("--")[0]]


class Plane:
    needs_heartbeats = True

    def __init__(self, client: Client) -> None:
        self.client, self.started_s = client, client.seams.clock.wall()
        self.stages: dict[str, Stage] = {}
        self.caches = {
            resource: Informer(
                client,
                resource,
                field_selector="type=Warning" if resource == "events" else "",
                indexers={"scenario": scenario_of},
            )
            for resource in view.RESOURCES
        }

    async def settle(self, stage: Stage, timers_s: float, is_expected: Callable[[], bool]) -> None:
        """Wait until the controllers have nothing left to do for a scenario."""
        raise NotImplementedError

    async def restart_leader(self, stage: Stage) -> None:
        raise NotImplementedError

    @contextlib.asynccontextmanager
    async def opened(self, host: str, port: int, tls: ssl.SSLContext | None) -> AsyncIterator[None]:
        """Fill the caches, and serve metrics at this address."""
        async with contextlib.AsyncExitStack() as stack:
            handler = functools.partial(metrics_adapter.handle, self.stages)
            listener = HttpListener(self.client.seams, handler)
            await listener.start(host, port, tls)
            stack.push_async_callback(listener.stop)
            await metrics_adapter.register(self.client, host, port or listener.port)
            stack.push_async_callback(metrics_adapter.unregister, self.client)
            for cache in self.caches.values():
                cache.start()
                stack.push_async_callback(cache.stop)
                await cache.synced()
            yield

    async def play(self, name: str, stage: Stage) -> Transcript:
        self.stages[stage.namespace] = stage
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": stage.namespace}}
        await self.client.create("namespaces", namespace)
        async with asyncio.timeout(300):
            while not await self.client.find("serviceaccounts", "default", stage.namespace):
                await asyncio.sleep(1)
        async with asyncio.TaskGroup() as group:
            agents = [group.create_task(run(stage)) for run in (_send_heartbeats, _attach_volumes)]
            with contextlib.suppress(Diverged):
                await scenarios.play(name, stage)
            for agent in agents:
                agent.cancel()
        return stage.transcript


async def _send_heartbeats(stage: Stage) -> None:
    while stage.plane.needs_heartbeats:
        await asyncio.sleep(nodes.HEARTBEAT_S)
        await stage.nodes.heartbeat()


async def _attach_volumes(stage: Stage) -> None:
    """Confirm each VolumeAttachment, as a CSI driver would."""
    patch = {"status": {"attached": True}}
    while True:
        await asyncio.sleep(1)
        for each in stage.objects("volumeattachments"):
            if not each["status"].get("attached"):
                await stage.client.patch(
                    "volumeattachments", meta.name(each), patch, subresource="status"
                )


class _SimulatedPlane(Plane):
    def __init__(self, world: World) -> None:
        super().__init__(world.client())
        self._world = world

    async def settle(self, stage: Stage, timers_s: float, is_expected: Callable[[], bool]) -> None:
        await asyncio.sleep(stage.reaction_s + timers_s)

    async def restart_leader(self, stage: Stage) -> None:
        (manager,) = self._world.managers
        self._world.kill(manager)
        await self._world.start(manager)
        await asyncio.sleep(_ELECTION["lease_s"] + 2 * _ELECTION["retry_s"])


def simulate(name: str, seed: int = 0) -> Transcript:
    """Play a scenario on raykube's API server and controllers. `seed` decides their timing."""

    def ignore(*_: object) -> None:
        pass

    async def run(loop: VirtualLoop) -> Transcript:
        world = World(loop, seed, ignore, ignore, ignore, servers=1, managers=1, nodes=0)
        world.manager_settings = {"election": _ELECTION, "autoscaling_s": AUTOSCALING_S}
        world.manager_settings |= scenarios.options_of(name).settings
        try:
            for component in (*world.servers, *world.managers):
                await world.start(component)
            plane = _SimulatedPlane(world)
            async with plane.opened("user", 443, None):
                return await plane.play(name, Stage(plane, name, "simulated"))
        finally:
            await world.shut_down()

    crashes: list[str] = []
    return deterministic(run, crashes) + crashes
