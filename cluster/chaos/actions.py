"""Carries out the actions of an experiment. Each ends by itself after its time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass

from actors.errors import ActorError
from actors.seams import Randomness
from cluster.chaos import draining, partitions, pod_links, ray_faults, targets
from cluster.chaos.components import Components
from cluster.chaos.experiment import Fault, Target
from cluster.client import Client, ClientError
from cluster.client.pods import evict
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

INJECTED = {
    "Pause": "pause", "Disk": "disk", "Clock": "clock", "CPU": "cpu", "Memory": "memory",
    "FileDescriptors": "descriptors", "PIDs": "pids", "API": "api", "DNS": "dns",
}  # fmt: skip
"""Actions that are faults inside the component's process: see `actors.injection`."""
NOTHING_FITS = "nothing fits the target now"
TARGET_TRIES, TARGET_RETRY_S = 20, 0.5
"""The leader may be about to be elected when it is to be killed."""


@dataclass(frozen=True)
class Done:
    """What was broken, and why not more was."""

    targets: list[str]
    problem: str = ""


class Actions:
    """`randomness` chooses the targets."""

    def __init__(self, components: Components, client: Client, randomness: Randomness) -> None:
        self._components, self._client, self._randomness = components, client, randomness

    async def do(self, fault: Fault) -> Done:
        """Choose targets and break them. What cannot be done is told, and nothing raised."""
        for _ in range(TARGET_TRIES):
            done = await self._try(fault)
            if done.problem != NOTHING_FITS:
                break
            await asyncio.sleep(TARGET_RETRY_S)
        return done

    async def _try(self, fault: Fault) -> Done:
        hit: list[str] = []
        try:
            async for names in self._hit(fault):
                hit += names
        except (ActorError, ApiError, ClientError, OSError) as error:
            return Done(hit, str(error) or type(error).__name__)
        return Done(hit, "" if hit else NOTHING_FITS)

    async def _hit(self, fault: Fault) -> AsyncIterator[list[str]]:
        """Yields what it has hit, step by step."""
        if fault.action == "KillRayHead":
            await ray_faults.kill_head(self._components, fault.for_s)
            yield ["Ray's head"]
        elif fault.of_links and fault.target.of_pods:
            async for names in self._break_pod_links(fault):
                yield names
        elif not (names := await self._chosen(fault.target)):
            return
        elif fault.action == "KillRaylet":
            yield await ray_faults.kill_raylets(self._components, names, fault.for_s)
        elif fault.shape:
            await self._cut_among(fault, names)
            yield names
        else:
            for name in names:
                await self._break(fault, name)
                yield [name]

    async def _cut_among(self, fault: Fault, names: list[str]) -> None:
        if len(names) < (fewest := partitions.FEWEST[fault.shape]):
            raise ActorError(f"a {fault.shape} needs {fewest} components, and {len(names)} fit")
        for name, others in partitions.cuts(fault.shape, names).items():
            await self._components.break_links(
                name, others, fault.settings, fault.for_s, one_way=True
            )

    async def _chosen(self, target: Target) -> list[str]:
        found = [*await self._pods(target)] if target.of_pods else await self._fitting(target)
        return targets.choose(found, target, self._randomness)

    async def _pods(self, target: Target) -> dict[str, Object]:
        found = await self._client.list("pods", target.namespace, label_selector=target.selector)
        zones = await self._zones_of_nodes() if target.zone else {}
        return targets.fitting_pods(target, found["items"], zones)

    async def _break_pod_links(self, fault: Fault) -> AsyncIterator[list[str]]:
        pods = pod_links.linked(await self._pods(fault.target))
        peers = pod_links.linked(await self._pods(fault.to)) if fault.to else {}
        if fault.to and not peers:
            return
        chosen = [pods[name] for name in targets.choose([*pods], fault.target, self._randomness)]
        for node, there in pod_links.by_node(chosen).items():
            settings = pod_links.settings(fault, there, peers.values())
            await self._components.inject(node, "pod-links", settings, fault.for_s)
            yield [*map(meta.name, there)]

    async def _fitting(self, target: Target) -> list[str]:
        zones = await self._zones() if target.zone else {}
        return targets.fitting(target, self._components.picture(), zones)

    async def _zones(self) -> Mapping[str, str]:
        return targets.zones(self._components.picture(), await self._zones_of_nodes())

    async def _zones_of_nodes(self) -> Mapping[str, str]:
        nodes = (await self._client.list("nodes"))["items"]
        return {meta.name(node): meta.zone(node) for node in nodes}

    async def _break(self, fault: Fault, name: str) -> None:
        if fault.action == "DeletePod":
            await self._client.delete("pods", name, fault.target.namespace)
        elif fault.action == "EvictPod":
            await evict(self._client, name, fault.target.namespace)
        elif fault.action == "Drain":
            now_s = self._client.seams.clock.wall()
            await draining.drain(self._client, name, fault.for_s, now_s)
        elif fault.action in ("Kill", "PowerOff"):
            power_off = fault.action == "PowerOff"
            await self._components.kill(name, fault.for_s, power_off=power_off)
        elif fault.action == "Restart":
            await self._components.restart(name)
        elif fault.of_links:
            await self._break_links(fault, name)
        else:
            kind = INJECTED[fault.action]
            await self._components.inject(name, kind, fault.settings, fault.for_s)

    async def _break_links(self, fault: Fault, name: str) -> None:
        to = [*self._components.picture()] if fault.to is None else await self._fitting(fault.to)
        others = [other for other in to if other != name]
        await self._components.break_links(
            name, others, fault.settings, fault.for_s, one_way=fault.one_way
        )

    async def heal(self) -> None:
        """End every fault now. What cannot be reached mends itself when its time is up."""
        await self._components.heal()
        with contextlib.suppress(ApiError, ClientError):
            await draining.undo(self._client)
