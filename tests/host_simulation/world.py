"""A cluster on the simulated Ray, whose nodes and cloud controller manager the supervisor runs."""

from __future__ import annotations

import asyncio
import itertools
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from actors.component import ActorSpec, Health
from actors.computation import ComputeThreads
from actors.control import messages
from actors.errors import ComponentFailed, MachineAway
from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.simulation.machine import Machine
from actors.supervisor import Supervisor
from cluster.client import ClientConfig
from cluster.cloud.manager import CloudControllerManager
from cluster.compose import ClusterSpec
from cluster.compose.layout import Instance
from cluster.lab.simulation.kubelet import Containers
from cluster.lab.simulation.world import ELECTION, MANAGER, World
from cluster.lifecycle.hosts import host_cleanup
from cluster.pki import Authority
from cluster.rootless import capabilities
from host_simulation.node import Node
from host_simulation.ray_cluster import Host, SimulatedHosts, SimulatedRay

NAME = "simulated"
CLOUD_MANAGER = "controller-manager-0"
IDLE_S, HOST_GRACE_S = 20.0, 40.0
_THREADS = ComputeThreads(1, "unused")


class Actor:
    """The supervisor's handle to a simulated process."""

    def __init__(self, world: HostWorld, spec: ActorSpec, host: Host, pid: int) -> None:
        self.spec = spec
        self.host = host
        self.pid = pid
        self._world = world
        self._machine = Machine(f"{spec.name}-{pid}", world.fabric, str(world.seed))
        seams = self._machine.boot()
        self.hosts = SimulatedHosts(world.ray, host, seams.clock)
        self._seams = replace(seams, hosts=self.hosts)
        self._exit = asyncio.Event()

    async def start(self) -> Mapping[str, Any]:
        if self.spec.kind == "node":
            await self._start_node()
        else:
            await CloudControllerManager().start(self._seams, self._world.cloud_config(self.pid))
        return {}

    async def _start_node(self) -> None:
        data_dir = self._world.directory / self.host.machine.address / self.spec.name
        data_dir.mkdir(parents=True, exist_ok=True)
        config = {**self.spec.components[0].config, "data_dir": str(data_dir)}
        containers = self._world.pods_of[self.host.machine.node_id, self.spec.name]
        node = Node(config, self.host.machine.address, containers)
        await node.start(self._seams, ClientConfig.from_dict(self._world.client_config()))

    async def ended(self) -> str:
        await self._exit.wait()
        return "killed"

    async def health(self) -> Health:
        if self._exit.is_set():
            raise ComponentFailed("the process has exited")
        return Health(True)

    def starved_s(self) -> float:
        return 0.0

    async def stop(self) -> None:
        self.crash()

    async def kill(self) -> None:
        self.crash()

    async def inject(self, _injection: object) -> dict[str, Any]:
        raise NotImplementedError

    def crash(self) -> None:
        self._machine.kill(power_loss=not self.host.is_alive)
        self._world.ray.demands.pop(self.hosts, None)
        self._world.actors.pop(self.pid, None)
        self._exit.set()


class HostWorld(World):
    """With `is_elastic`, nodes exist only while pods need them. Otherwise each host has one."""

    def __init__(self, loop: VirtualLoop, seed: int, *, is_elastic: bool) -> None:
        super().__init__(loop, seed, _ignore, _ignore, _ignore, servers=1, managers=1, nodes=0)
        loop.run_in_executor = _run_inline  # The provider signs certificates in a thread.
        self.directory = Path(self._folder.name)
        self.ray = SimulatedRay(seeded_randomness(f"{seed}/ray"))
        self.head = self.ray.join()
        self.actors: dict[int, Actor] = {}
        self.pods_of: dict[tuple[str, str], Containers] = defaultdict(dict)
        """The running pods, by the host's node ID and the node's name."""
        self._pids = itertools.count(1)
        self.spec = ClusterSpec(
            NAME,
            str(self.directory),
            16,
            home=self.head.machine.pin,
            nodes=0,
            each_machine=True,
            ray_autoscaling=is_elastic,
            share_resources=True,
            cloud_provider="ray",
            machine_grace_period_s=HOST_GRACE_S,
        )
        self._write_ca()
        self.ray.supervisors[NAME] = self._serve
        self.ray.functions = {
            _name(host_cleanup.is_foreign): lambda *_: False,
            _name(host_cleanup.end_pods): self._end_pods,
            _name(host_cleanup.remove_nodes): self._end_pods,
            _name(capabilities.probe): lambda *_: capabilities.Capabilities(is_root=True),
            "actors.ports:reserve": lambda _host, _folder, _address, ports: ports,
        }
        clock = Machine("supervisor", self.fabric, str(seed)).boot().clock
        manager = ActorSpec(CLOUD_MANAGER, "controller-manager", (), self.head.machine.pin)
        self.supervisor = Supervisor(self, (manager,), clock)

    def _write_ca(self) -> None:
        pair = Authority.create(NAME).pair
        (self.directory / "pki").mkdir()
        (self.directory / "pki/ca.crt").write_bytes(pair.certificate)
        (self.directory / "pki/ca.key").write_bytes(pair.key)

    def cloud_config(self, pid: int) -> dict[str, Any]:
        server = Instance("api-server-0", self.head.machine, self.head.machine.address)
        return {
            "name": f"cloud-{pid}",
            "client": self.client_config(MANAGER),
            "election": ELECTION,
            "cloud_provider": "ray",
            "cloud_config": {"idleSeconds": IDLE_S},
            "growth": {"spec": self.spec.to_dict(), "api_servers": [asdict(server)]},
        }

    async def begin(self) -> None:
        await super().begin()
        await self.supervisor.start()

    async def spawn(self, spec: ActorSpec) -> Actor:
        await asyncio.sleep(self.ray.randomness.uniform(0.1, 2.0))
        host = self.ray.find(spec.host)
        if host is None or host.deadline_s is not None:
            raise MachineAway(f"{spec.host} is not in the Ray cluster")
        actor = Actor(self, spec, host, next(self._pids))
        self.actors[actor.pid] = actor
        return actor

    async def _serve(self, request: messages.Request[Any]) -> Any:
        match request:
            case messages.GetStatus():
                return self.supervisor.picture()
            case messages.Add(spec):
                return self.supervisor.add(spec)
            case messages.Remove(name):
                return await self.supervisor.remove(name)
        raise NotImplementedError(request)

    def _end_pods(self, host: Host, _folder: str, nodes: Sequence[str]) -> None:
        for node in nodes:
            self.pods_of[host.machine.node_id, node].clear()

    def lose(self, host: Host, *, is_reclaimed: bool) -> None:
        host.is_alive = False
        host.is_reclaimed = is_reclaimed
        for actor in [each for each in self.actors.values() if each.host is host]:
            actor.crash()
        for (node_id, _), containers in self.pods_of.items():
            if node_id == host.machine.node_id:
                containers.clear()


def _ignore(*_arguments: object) -> None:
    """Observe nothing: `run` checks the state, not each revision."""


def _name(function: Callable[..., Any]) -> str:
    return f"{function.__module__}:{function.__name__}"


def _run_inline(_executor: object, function: Callable[..., Any], *arguments: Any) -> Any:
    return VirtualLoop.run_in_executor(asyncio.get_running_loop(), _THREADS, function, *arguments)
