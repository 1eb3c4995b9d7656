"""A cluster on the simulated Ray. Each host has its own copy of the cluster directory."""

from __future__ import annotations

import asyncio
import itertools
import os
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from loop_clock import run_inline
from no_trace import NoTrace

from actors import component, ports
from actors.control import messages
from actors.errors import ActorError, HostUnavailable
from actors.fencing import Term
from actors.hosts.ray import Plan
from actors.seams.hosts import Message
from actors.seams.randomness import seeded_randomness
from actors.simulation.clock import EPOCH_S
from actors.simulation.loop import VirtualLoop
from cluster import compose
from cluster.compose import ClusterSpec, control_plane_hosts, copies, store_access
from cluster.compose.layout import layout, usual_ports
from cluster.lab.simulation.kubelet import Containers
from cluster.lab.simulation.world import MANAGER, SCHEDULER, World
from cluster.lifecycle import startup, supervisors
from cluster.lifecycle.directory import clusters, host_records
from cluster.lifecycle.hosts import host_cleanup
from cluster.rootless import capabilities
from cluster.scheduler.scheduler import Scheduler
from host_simulation.processes import Supervisor
from host_simulation.ray_cluster import Host, SimulatedRay
from host_simulation.store import Store

NAME = "simulated"
IDLE_S, HOST_GRACE_S = 20.0, 40.0
# Renewals of Leases would be most of the API's requests, and so most of a seed's cost.
_NODE_GRACE_S = 25.0
_CLOUD_ELECTION = {"lease_s": 20.0, "renew_s": 15.0, "retry_s": 6.0}
_PERMANENT_ELECTION = {"lease_s": 300.0, "renew_s": 200.0, "retry_s": 60.0}
"""For the controller manager and the scheduler, which no fault stops."""
_CONTROLLERS = (
    "daemonset",
    "node-lifecycle",
    "pod-garbage-collector",
    "replicaset",
    "serviceaccount",
    "taint-eviction",
)
_LINGER_S = 40.0
"""How long a supervisor runs on after Ray has wrongly declared its host lost."""


@dataclass(frozen=True)
class Shape:
    """The cluster with which a simulation begins."""

    is_elastic: bool
    """Whether nodes exist only while pods need them. Otherwise each host has one."""
    hosts: int = 1
    """With several hosts, the store has three members and the supervisor is not on Ray's head."""

    @property
    def members(self) -> int:
        return 1 if self.hosts == 1 else 3


class ApiTraffic(NoTrace):
    """Counts the messages to and from the API server instead of hashing all events."""

    def __init__(self, ray: SimulatedRay) -> None:
        super().__init__()
        self._ray = ray

    def add_message(self, now_s: float, route: str, data: bytes) -> None:
        self._ray.count("api", len(data))


class HostWorld(World):
    def __init__(
        self,
        loop: VirtualLoop,
        seed: int,
        shape: Shape,
        violated: Callable[[str], None],
        note: Callable[[str], None],
    ) -> None:
        super().__init__(loop, seed, _ignore, _ignore, _ignore, servers=1, managers=1, nodes=0)
        loop.run_in_executor = run_inline  # The provider signs certificates in a thread.
        self.shape = shape
        self.note = note
        self._violated = violated
        self.ray = SimulatedRay(seeded_randomness(f"{seed}/ray"))
        self.trace = self.fabric.trace = ApiTraffic(self.ray)
        self.manager_settings |= {
            "controllers": _CONTROLLERS,
            "election": _PERMANENT_ELECTION,
            "node_grace_s": _NODE_GRACE_S,
        }
        self.head, *_ = [self.ray.join() for _ in range(shape.hosts)]
        self.members = Store(loop.time, violated)
        self.pods_of: dict[tuple[str, str], Containers] = defaultdict(dict)
        """The running pods, by the host's node ID and the node's name."""
        self.pids = itertools.count(1)
        self.supervisors: list[Supervisor] = []
        """Every supervisor process that has started."""
        self._registered: tuple[Plan, str] | None = None
        """The arguments and the host of the supervisor that Ray keeps restarting."""
        self.acting_term = Term()
        self.clock_offsets_s: dict[str, float] = {}
        self.ray.functions = {
            _name(host_cleanup.is_foreign): lambda *_: False,
            _name(host_cleanup.end_pods): self._end_pods,
            _name(host_cleanup.remove_nodes): self._end_pods,
            _name(capabilities.probe): lambda *_: capabilities.Capabilities(is_root=True),
            "actors.ports:reserve": self._reserve_ports,
        }
        for function in map(_name, (copies.offer, copies.read, host_cleanup.check_free)):
            self.ray.functions[function] = partial(self._call_in_own_folder, function)

    def _reserve_ports(
        self, host: Host, _folder: str, address: str, usual: Mapping[str, int]
    ) -> dict[str, int]:
        """Reserve ports as a real host does, except that no socket tests them."""
        with mock.patch.object(ports, "_is_unused", return_value=True):
            return ports.reserve(self.folder_on(host), address, usual)

    # The hosts' files.

    def folder_on(self, host: Host) -> str:
        """Return a host's cluster directory. On real hosts, all of them have the same path."""
        return os.path.join(self._folder.name, host.machine.address, NAME)

    def file_time_s(self, path: str) -> float:
        """Return the modification time of a file that is written now. Hosts' clocks differ."""
        address = os.fspath(path).removeprefix(self._folder.name).split("/")[1]
        if address not in self.clock_offsets_s:
            offsets = seeded_randomness(f"{self.seed}/{address}/clock")
            self.clock_offsets_s[address] = offsets.uniform(-180, 180)
        return EPOCH_S + self.loop.time() + self.clock_offsets_s[address]

    def _call_in_own_folder(self, function: str, host: Host, _folder: str, *others: Any) -> Any:
        return component.call(function, self.folder_on(host), *others)

    def _end_pods(self, host: Host, _folder: str, nodes: Sequence[str]) -> None:
        for node in nodes:
            self.pods_of[host.machine.node_id, node].clear()

    # The start.

    async def begin(self) -> None:
        await super().begin()
        home = self.ray.live[min(1, self.shape.hosts - 1)]
        self.launch(self._create_cluster(home), home.machine.pin)

    def _create_cluster(self, home: Host) -> Plan:
        """Write the cluster directory with the steps of `raykube up`."""
        machines = [host.machine for host in self.ray.live]
        cluster = ClusterSpec(
            NAME,
            self.folder_on(home),
            16,
            home=home.machine.pin,
            members=self.shape.members,
            min_hosts=self.shape.members,
            schedulers=1,
            controller_managers=1,
            metrics=False,
            ingress=False,
            nodes=len(machines),
            each_machine=True,
            ray_autoscaling=self.shape.is_elastic,
            share_resources=True,
            allow_ray_access=False,
            cloud_provider="ray",
            cloud_config={"idleSeconds": IDLE_S},
            cluster_cidr="10.16.0.0/12",
            service_cluster_ip_range="10.96.0.0/16",
            machine_grace_period_s=HOST_GRACE_S,
        )
        cluster = control_plane_hosts.assign(cluster, machines)
        usual = usual_ports(layout(cluster, machines))
        reserved: dict[str, int] = {}
        for host in self.ray.live:
            address = host.machine.address
            reserved |= self._reserve_ports(host, cluster.folder, address, usual[address])
        cluster = replace(cluster, ports=reserved)
        Path(cluster.folder, "pki").mkdir(parents=True)
        plan = compose.plan(clusters.save(cluster), machines)
        startup.save(cluster, plan, "auto")
        host_records.remember(cluster.folder, plan, machines, home.machine, machines)
        for name, place in store_access.places(cluster.folder).items():
            self.members.found(name, place.peer)
        return supervisors.prepare(cluster, plan)

    def cloud_config(self, planned: Mapping[str, Any]) -> dict[str, Any]:
        """Adapt a cloud controller manager's real config to the world's API server."""
        kept = ("name", "cloud_provider", "cloud_config", "growth", "machines")
        own = {"client": self.client_config(MANAGER), "election": _CLOUD_ELECTION}
        return {key: planned[key] for key in kept} | own

    async def _start_scheduler(self, name: str, seams: Any) -> None:
        client = self.client_config(SCHEDULER)
        config = {"name": name, "client": client, "election": _PERMANENT_ELECTION}
        await Scheduler().start(seams, config)

    # What Ray does with the supervisor.

    @property
    def supervisor(self) -> Supervisor:
        return self.supervisors[-1]

    def launch(self, plan: Plan, pin: str) -> None:
        if self._registered is not None:
            raise ActorError("the name of the supervisor is taken")
        self._registered = plan, pin
        self.ray.supervisors[NAME] = self._ask_through_ray
        self.note(f"the supervisor of term {plan.term.number} starts on {pin}")
        self._start_supervisor()

    def _start_supervisor(self) -> None:
        if self._registered is None:
            return
        plan, pin = self._registered
        has_started = self.supervisors and self.supervisor.plan is plan
        if has_started and not self.supervisor.reported_dead.done():
            return
        if (host := self.ray.find(pin)) and host.is_usable:
            self.supervisors.append(Supervisor(self, plan, host))

    def end_supervisor(self) -> None:
        self._registered = None
        self.ray.supervisors.pop(NAME, None)
        if not self.supervisor.host.is_cut_off:
            self.supervisor.halt()
        self.supervisor.report_dead()

    def crash_supervisor(self) -> None:
        if self.supervisor.is_running:
            self.supervisor.crash()
            self.loop.call_later(self.ray.randomness.uniform(0.5, 3.0), self._start_supervisor)

    async def _ask_through_ray(self, request: messages.Request[Any]) -> Any:
        if self.supervisor.reported_dead.done():  # Its process may still run.
            raise HostUnavailable("the supervisor's actor has died")
        return await self.supervisor.serve(request)

    async def ask_locally(self, host: Host, request: Message[Any], timeout_s: float = 30) -> Any:
        """Send a request through the socket in a host's cluster directory."""
        for supervisor in self.supervisors:
            if supervisor.host is host and supervisor.is_running:
                try:
                    async with asyncio.timeout(timeout_s):
                        response = await supervisor.serve(messages.decode(request.encode()))
                except TimeoutError:
                    break
                self.ray.count_response("ask_supervisor", response)
                return request.result(response)
        raise HostUnavailable("the supervisor does not respond")

    def record_action(self, term: Term, action: str) -> None:
        if term < self.acting_term:
            self._violated(
                f"two supervisors act: that of term {term.number} {action}, "
                f"after that of term {self.acting_term.number} has begun"
            )
        self.acting_term = max(term, self.acting_term)

    # What happens to hosts.

    def join(self, address: str = "") -> Host:
        host = self.ray.join(address)
        self._start_supervisor()  # Ray restarts a supervisor that has not been replaced.
        return host

    def lose(self, host: Host, *, is_reclaimed: bool = False, noticed_after_s: float = 0.0) -> None:
        """Turn a host off."""
        host.is_up = False
        host.is_reclaimed = is_reclaimed
        for process in [*self.ray.actors.values(), *self.supervisors]:
            if process.host is host:
                process.halt()
        self._end_all_pods(host)
        if noticed_after_s:
            self.loop.call_later(noticed_after_s, self._declare_lost, host)
        else:
            self._declare_lost(host)

    def cut_off(self, host: Host, noticed_after_s: float) -> None:
        """Cut a host's link to Ray's head. Its supervisor outlives the head's verdict."""
        host.is_cut_off = True
        self.loop.call_later(noticed_after_s, self._declare_lost, host)
        self.loop.call_later(noticed_after_s + _LINGER_S, self.lose, host)

    def _declare_lost(self, host: Host) -> None:
        self.ray.declare_lost(host)
        for actor in [each for each in self.ray.actors.values() if each.host is host]:
            actor.crash()
        self._end_all_pods(host)
        for supervisor in self.supervisors:
            if supervisor.host is host:
                supervisor.report_dead()

    def _end_all_pods(self, host: Host) -> None:
        for (node_id, _), containers in self.pods_of.items():
            if node_id == host.machine.node_id:
                containers.clear()


def _ignore(*_arguments: object) -> None:
    """Observe nothing: `checks` looks at the state, not at each revision."""


def _name(function: Callable[..., Any]) -> str:
    return f"{function.__module__}:{function.__name__}"
