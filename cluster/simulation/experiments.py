"""Experiments of `raykube chaos` on a simulated cluster: the same files, by the same rules."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from typing import Any

from actors.errors import ActorError
from actors.injection import Injection
from actors.seams.randomness import seeded_randomness
from cluster.chaos import targets
from cluster.chaos.actions import Actions
from cluster.chaos.experiment import Experiment, moments
from cluster.chaos.experiment import Fault as Planned
from cluster.chaos.targets import Picture
from cluster.client import Client
from cluster.simulation.nemesis import Fault, Nemesis
from cluster.simulation.whole_cluster import WholeCluster
from cluster.simulation.world import MANAGER, World
from cluster.verify.history import History
from raftstore.simulation.nemesis import Fault as StoreFault

KINDS = {
    "api": ("api-server", ""), "scheduler": ("scheduler", "kube-scheduler"), "node": ("node", ""),
    "manager": ("controller-manager", "kube-controller-manager"),
}  # fmt: skip
"""By machines' names: the kind of component, and the Lease by which it leads."""
CONTROLLERS = "system:serviceaccount:kube-system:"
"""Users that are one in simulations: there, controllers have no accounts of their own."""
DISK = {"full": "disk_full", "torn": "torn_power", "flipped_bits": "bit_flip"}
"""Faults of disks, and what they are in simulations of the store."""
RESTART_S = 0.5
ACTIONS = (
    "Kill", "Restart", "PowerOff", "Pause", "Partition", "Network", "Disk", "Clock", "API",
    "DeletePod", "EvictPod", "Drain",
)  # fmt: skip


def refusals(experiment: Experiment) -> Iterator[str]:
    """What of it cannot be simulated."""
    for number, fault in enumerate(experiment.faults):
        where, settings = f"spec.faults[{number}]", fault.settings
        if fault.action not in ACTIONS:
            yield f"{where}: {fault.action} is not simulated"
        elif fault.of_links and fault.target.of_pods:
            yield f"{where}: links of pods are not simulated"
        elif fault.action == "Network" and settings["bytes_per_s"]:
            yield f"{where}.network.bandwidth is not simulated"
        elif fault.action == "Clock" and settings["drift"]:
            yield f"{where}.clock.driftPercent is not simulated"
        elif fault.action == "Disk" and settings["delay_s"]:
            yield f"{where}.disk.delay is not simulated: simulated disks take no time"


class OfExperiment:
    """See `schedules.Schedule`. Load, checks and objectives of the experiment are not used: users
    act, and everything is checked, as in all simulations."""

    options = ""

    def __init__(self, experiment: Experiment, command: str) -> None:
        self._experiment, self.command = experiment, command

    async def play(
        self, world: World, nemesis: Nemesis, client: Client, history: History
    ) -> list[Any]:
        assert isinstance(world, WholeCluster)
        choice = seeded_randomness(f"{world.seed}/targets")
        told: list[str] = []
        begun_s = world.loop.time()

        async def break_at(moment_s: float, fault: Planned) -> None:
            await asyncio.sleep(moment_s)
            done = await actions.do(fault)
            what = targets.told(done.targets, done.problem)
            told.append(f"{world.loop.time() - begun_s:6.1f} s  {fault.action} {what}")

        duration_s = self._experiment.duration_s
        async with asyncio.TaskGroup() as group:
            components = SimulatedComponents(world, nemesis, history, group.create_task)
            actions = Actions(components, client, choice)
            group.create_task(asyncio.sleep(duration_s))
            for fault in self._experiment.faults:
                for moment_s in moments(fault, duration_s):
                    group.create_task(break_at(moment_s, fault))
        return told


class SimulatedComponents:
    """See `cluster.chaos.components.Components`. They have the names that `raykube status` gives.
    `begin` runs what lasts, and waits for it."""

    def __init__(
        self, world: WholeCluster, nemesis: Nemesis, history: History,
        begin: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:  # fmt: skip
        self._world, self._nemesis, self._history, self._begin = world, nemesis, history, begin
        self._members = {f"store-{n}": name for n, name in enumerate(world.members.names)}
        self._machines = dict(self._members)
        for machine in (*world.servers, *world.managers, *world.schedulers, *world.nodes):
            kind, _, number = machine.partition("-")
            self._machines[f"{KINDS[kind][0]}-{number}"] = machine

    def picture(self) -> Picture:
        return {name: self._entry(name, machine) for name, machine in self._machines.items()}

    def _entry(self, name: str, machine: str) -> Mapping[str, Any]:
        if name in self._members:
            leads = machine in self._world.members.leaders
            return {"kind": "store", "facts": {"leader": leads}}
        kind, lease = KINDS[machine.partition("-")[0]]
        return {"kind": kind, "facts": {"leader": bool(lease) and self._holds(lease, machine)}}

    def _holds(self, lease: str, machine: str) -> bool:
        found = self._history.objects.get(f"coordination.k8s.io/leases/kube-system/{lease}") or {}
        holder = (found.get("spec") or {}).get("holderIdentity") or ""
        return bool(holder.partition("_")[0] == machine)

    async def kill(self, name: str, for_s: float, *, power_off: bool) -> None:
        store, other = ("power_loss", "power_off") if power_off else ("kill", "kill")
        await self._break(name, store if name in self._members else other, for_s)

    async def restart(self, name: str) -> None:
        await self.kill(name, RESTART_S, power_off=False)
        await asyncio.sleep(2 * RESTART_S)

    async def _break(self, name: str, kind: str, for_s: float) -> None:
        now_s, machine = self._world.loop.time(), self._machines[name]
        if name in self._members:
            await self._world.break_store([StoreFault(now_s, kind, machine, for_s)])
        else:
            self._begin(self._nemesis.execute([Fault(now_s, kind, machine, for_s)]))

    async def inject(
        self, name: str, fault: str, settings: Mapping[str, Any], for_s: float
    ) -> None:
        match fault:
            case "pause":
                await self._break(name, "pause", for_s)
            case "disk" if name in self._members:
                kind = next(
                    (kind for setting, kind in DISK.items() if settings[setting]), "sync_error"
                )
                await self._break(name, kind, for_s)
            case "clock":
                self._begin(self._jump(name, settings["ahead_s"], for_s))
            case "api":
                self._begin(self._mistreat_clients(name, settings, for_s))
            case _:
                raise ActorError(f"{name}: {fault} is not simulated")

    async def _jump(self, name: str, ahead_s: float, for_s: float) -> None:
        machines = self._world.members.machines if name in self._members else self._world.machines
        clock = machines[self._machines[name]].clock
        clock.jump(ahead_s)
        await asyncio.sleep(for_s)
        clock.jump(-ahead_s)

    async def _mistreat_clients(self, name: str, settings: Mapping[str, Any], for_s: float) -> None:
        requests = dict(settings["requests"])
        if requests["user"].startswith(CONTROLLERS):
            requests["user"] = MANAGER
        server = self._world.started_servers[self._machines[name]]
        undo: Any = server.faults()["api"].begin(
            Injection("api", {**settings, "requests": requests})
        )
        await asyncio.sleep(for_s)
        undo()

    async def break_links(
        self, name: str, others: Sequence[str], settings: Mapping[str, Any], for_s: float,
        *, one_way: bool,
    ) -> None:  # fmt: skip
        own = self._machines[name]
        ways = {(own, self._machines[other]) for other in others}
        ways |= set() if one_way else {(other, own) for _, other in ways}
        self._begin(self._links(ways, settings, for_s))

    async def _links(
        self, ways: set[tuple[str, str]], settings: Mapping[str, Any], for_s: float
    ) -> None:
        fabric = self._world.fabric
        if settings.get("cut"):
            fabric.cut |= ways
        else:
            delay_s, jitter_s = settings["delay_s"], settings["jitter_s"]
            fabric.slow.update(dict.fromkeys(ways, (delay_s, delay_s + jitter_s)))
            fabric.lossy.update(dict.fromkeys(ways, settings["loss"]))
        await asyncio.sleep(for_s)
        fabric.cut -= ways
        for way in ways:
            fabric.slow.pop(way, None)
            fabric.lossy.pop(way, None)
        fabric.heal()

    async def heal(self) -> None:
        """Simulations heal everything at their end."""
