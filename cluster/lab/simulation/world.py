"""The hosts of one simulation run, which run real components on a simulated clock and network."""

from __future__ import annotations

import asyncio
import datetime
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.x509.oid import NameOID

from actors.seams import Seams
from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.simulation.machine import Machine
from actors.simulation.network import Fabric
from actors.simulation.trace import Trace
from cluster.apiserver.server import ApiServer
from cluster.client import Client, ClientConfig
from cluster.controllers.manager import ControllerManager
from cluster.lab.simulation.demand import Demand
from cluster.lab.simulation.kubelet import Container, Containers, Kubelet
from cluster.lab.simulation.store import Link, ObservedStore, RemoteStore
from cluster.scheduler.scheduler import Scheduler
from raftstore.types import Event, Store

ELECTION = {"lease_s": 5.0, "renew_s": 3.5, "retry_s": 0.7}
NODE_GRACE_S, TOLERATION_S = 8.0, 5
ADMIN, MANAGER, SCHEDULER = "admin", "system:kube-controller-manager", "system:kube-scheduler"
"""User names, which also serve as their tokens."""
SHUT_DOWN_ROUNDS = 60
Observer = Callable[[int, Sequence[Event], float], None]

_VALID_FROM = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
_VALID_UNTIL = datetime.datetime(2120, 1, 1, tzinfo=datetime.UTC)


def _write_files(folder: str) -> dict[str, str]:
    """Write the token file and a placeholder certificate, which simulated connections never use."""
    certificate, key = fixed_certificate("simulation")
    parts = {"ca": certificate, "cert": certificate, "key": key}
    users = enumerate((ADMIN, MANAGER, SCHEDULER))
    lines = (f'{user},{user},{number},"system:masters"\n' for number, user in users)
    parts["tokens"] = "".join(lines).encode()
    for name, data in parts.items():
        Path(folder, name).write_bytes(data)
    return {name: str(Path(folder, name)) for name in parts}


class World:
    """The hosts and components of a simulation.

    `observer` is called for every revision, `started` for every container start, and `late` for
    every write by a leader whose term has expired.
    """

    command = "scripts/simulate controllers --seeds "

    def __init__(
        self, loop: VirtualLoop, seed: int, observer: Observer, started: Callable[..., None],
        late: Callable[[str], None], *, servers: int = 2, managers: int = 2, nodes: int = 4,
    ) -> None:  # fmt: skip
        self.loop, self.seed, self.trace = loop, seed, Trace()
        self.fabric = Fabric(loop, seeded_randomness(f"{seed}/network"), self.trace)
        self.store = ObservedStore(self._observed, late)
        self._observer, self._started = observer, started
        self.servers = [f"api-{number}" for number in range(servers)]
        self.managers = [f"manager-{number}" for number in range(managers)]
        self.schedulers = ["scheduler-0"]
        self.nodes = [f"node-{number}" for number in range(nodes)]
        self.links = {name: Link() for name in self.servers}
        self.containers: dict[str, Containers] = {name: {} for name in self.nodes}
        names = [*self.servers, *self.managers, *self.schedulers, *self.nodes, "user"]
        self.machines = {name: Machine(name, self.fabric, str(seed)) for name in names}
        self.when_pods_change: list[Callable[[], None]] = []
        """One-shot callbacks that run in the middle of a controller's work."""
        self.endpoints: list[str] = []
        """The endpoints of the store members, if these are real."""
        self.demand = Demand(loop.time)
        self.manager_settings: dict[str, Any] = {
            "election": ELECTION,
            "node_grace_s": NODE_GRACE_S,
            "gone_node_grace_s": 10.0,
            "metrics": self.demand,
            "autoscaling_s": 3.0,
        }
        self.server_settings: dict[str, Any] = {}
        self._running: list[Any] = []
        self.started_servers: dict[str, ApiServer] = {}
        """The most recently started API server of each host."""
        self._folder = tempfile.TemporaryDirectory(prefix="raykube-simulation-")
        self._files = _write_files(self._folder.name)

    def client_config(self, user: str = ADMIN) -> dict[str, Any]:
        return {"servers": [f"http://{name}:1" for name in self.servers], "token": user}

    def _observed(self, revision: int, events: Sequence[Event]) -> None:
        for event in events:
            self.trace.add(self.loop.time(), "store", revision, event.type, event.kv.key)
        self._observer(revision, events, self.loop.time())
        if any(event.kv.key.startswith(b"/registry/pods/") for event in events):
            waiting, self.when_pods_change = self.when_pods_change, []
            for call in waiting:
                call()

    async def begin(self) -> None:
        for name in (*self.servers, *self.schedulers, *self.managers, *self.nodes):
            await self.start(name)

    def store_faults(self, until_s: float) -> Sequence[Any]:
        """Generate the faults to inject into the store's members. The in-memory store has none."""
        return ()

    async def break_store(self, faults: Sequence[Any]) -> None:
        """Inject the store faults, and return once the last one has started."""

    async def heal_store(self) -> None:
        """Remove all store faults."""

    async def judge_store(self) -> list[str]:
        """Return the store's invariant violations."""
        return []

    async def start(self, name: str) -> None:
        """Boot a host and start its component."""
        seams = self.machines[name].boot()
        kind = name.partition("-")[0]
        await {
            "api": self._start_server, "manager": self._start_manager,
            "scheduler": self._start_scheduler, "node": self._start_node,
        }[kind](name, seams)  # fmt: skip

    def kill(self, name: str) -> None:
        """Kill a host's process. A node's containers keep running."""
        self.machines[name].kill(power_loss=False)

    def power_off(self, name: str) -> None:
        self.machines[name].kill(power_loss=True)
        if name in self.containers:
            self.containers[name].clear()

    def is_up(self, name: str) -> bool:
        return self.machines[name].process is not None

    def client(self, name: str = "user") -> Client:
        config = ClientConfig.from_dict(self.client_config())
        return Client(config, self.machines[name].boot(), name, timeout_s=8.0)

    def _store_of(self, server: str, seams: Seams) -> Store | None:
        return RemoteStore(self.store, seams, self.links[server])

    async def _start_server(self, name: str, seams: Seams) -> None:
        server = ApiServer(self._store_of(name, seams))
        files = self._files
        number = self.servers.index(name)
        config: dict[str, Any] = {
            "name": name, "address": f"{name}:1", "advertise_address": f"10.0.0.{number + 1}",
            "store": self.endpoints, "store_tls": None, "service_cidr": "10.96.0.0/16",
            "tls": {part: files[part] for part in ("ca", "cert", "key")},
            "token_file": files["tokens"], "default_toleration_s": TOLERATION_S,
            "kubelet_tls": {part: files[part] for part in ("ca", "cert", "key")},
        }  # fmt: skip
        await server.start(seams, config | self.server_settings)
        self._running.append(server)
        self.started_servers[name] = server

    async def _start_manager(self, name: str, seams: Seams) -> None:
        manager = ControllerManager()
        config = {"name": name, "client": self.client_config(MANAGER), **self.manager_settings}
        await manager.start(seams, config)
        self._running.append(manager)

    async def _start_scheduler(self, name: str, seams: Seams) -> None:
        scheduler = Scheduler()
        config = {"name": name, "client": self.client_config(SCHEDULER), "election": ELECTION}
        await scheduler.start(seams, config)
        self._running.append(scheduler)

    async def _start_node(self, name: str, seams: Seams) -> None:
        kubelet = Kubelet(name, self.containers[name], self._began)
        await kubelet.start(seams, ClientConfig.from_dict(self.client_config()))
        self._running.append(kubelet)

    def _began(self, node: str, container: Container) -> None:
        self._started(node, container)

    async def shut_down(self) -> None:
        """Stop all tasks, so that none of them runs code later during garbage collection.

        A cancelled task may block forever in its cleanup, so the cancellation is repeated.
        """
        for process in self.fabric.processes:
            process.kill()
        for _ in range(SHUT_DOWN_ROUNDS):
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()
            await asyncio.sleep(0)
        self._folder.cleanup()


# A certificate that is identical in every process, since servers publish it and traces hold it.


def fixed_certificate(name: str) -> tuple[bytes, bytes]:
    """Return a self-signed PEM certificate and its non-secret key. Ed25519 signs
    deterministically.
    """
    key = Ed25519PrivateKey.from_private_bytes(name.encode().ljust(32, b"."))
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    basic = x509.BasicConstraints(ca=True, path_length=None)
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), 1, _VALID_FROM, _VALID_UNTIL)
        .add_extension(basic, critical=True)
        .sign(key, None)
    )
    pem, none = serialization.Encoding.PEM, serialization.NoEncryption()
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, none)
    return certificate.public_bytes(pem), private
