"""A simulated store, whose members run the production code on simulated hosts that can fail."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast

from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.simulation.machine import Machine
from actors.simulation.network import Fabric
from actors.simulation.trace import Trace
from actors.tasks import Tasks
from raftstore.client import StoreClient
from raftstore.failures import ApplyFailed, CorruptState
from raftstore.member import Member
from raftstore.raft.consensus import SafetyViolation
from raftstore.raft.core import Raft
from raftstore.raft.membership import MemberRemoved
from raftstore.raft.messages import (
    Message,
)
from raftstore.raft.snapshot import CorruptSnapshot
from raftstore.raft.wal import CorruptLog
from raftstore.types import Event
from raftstore.verify.history import Applied

PEER_PORT, CLIENT_PORT = 1, 2
SEGMENT_BYTES, CHUNK_BYTES = 16 << 10, 2 << 10
"""Small sizes, so that a minute's log has many segments and a snapshot has many chunks."""
_logger = logging.getLogger(__name__)


_UNEXPECTED_FAILURES = SafetyViolation, ApplyFailed, CorruptState
MAX_CLIENTS = 10
NORMAL_DELAY_S = (0.0002, 0.002)
OnRevision = Callable[[int, Sequence[Event]], None]


class SimulatedCluster:
    """A simulated store with the members "A", "B" and so on, and its clients.

    `fabric` is the network of an enclosing simulation, and `settings` overrides the members'
    settings.
    """

    def __init__(
        self, loop: VirtualLoop, seed: int, members: int, fabric: Fabric | None = None,
        settings: Mapping[str, Any] | None = None,
    ) -> None:  # fmt: skip
        self.loop, self.applied, self._settings = loop, Applied(), settings or {}
        self.fabric = fabric or Fabric(loop, seeded_randomness(f"{seed}/network"), Trace())
        self.trace = self.fabric.trace
        self.clients: Sequence[str] = [f"c{number}" for number in range(MAX_CLIENTS)]
        """The client hosts, whose links to the members fail too."""
        self.on_revision: OnRevision = lambda revision, events: None
        """Called once for each revision, before any client can see it."""
        self.founders = [chr(ord("A") + number) for number in range(members)]
        self.names = list(self.founders)
        """The names of the current and the joining members."""
        self.machines = {n: Machine(n, self.fabric, str(seed)) for n in self.names}
        self.members: dict[str, Member | None] = dict.fromkeys(self.names)
        self.rafts: list[Raft] = []
        """The Raft state of every member process that has started, even if it is down now."""
        self._tasks = Tasks()
        self._joining: dict[str, asyncio.Task[None]] = {}
        self.refusing: dict[str, str] = {}
        """The members that refuse to start because their disk has lost acknowledged data."""
        self.changing = False
        """Whether this run changes the membership."""
        self.damaged: set[str] = set()
        """The members whose disk was damaged. Only these may refuse to start."""
        self.last_words: dict[str, str] = {}
        """For each member, the message type after which it loses power."""
        self.violations: list[str] = []
        self.leading_s: list[float] = []
        """The times at which members became the leader."""
        self._seed = seed

    @property
    def endpoints(self) -> list[str]:
        return [f"{name}:{CLIENT_PORT}" for name in self.names]

    @property
    def counting_endpoints(self) -> list[str]:
        return [f"{name}:{CLIENT_PORT}" for name, _ in self._counting()]

    def add(self) -> str:
        """Create the host of a member that will join, and return its name."""
        name = chr(ord("A") + len(self.machines))
        self.machines[name] = Machine(name, self.fabric, str(self._seed))
        self.members[name] = None
        self.names.append(name)
        return name

    async def start(self, name: str) -> None:
        """Boot a host and start its member. A joining member waits until a peer connects."""
        if name in self.founders:
            await self._start(name)
        else:
            if name in self._joining:
                self._joining[name].cancel()
            self._joining[name] = self._tasks.run("member", self._start(name), name)

    async def revive(self, name: str) -> None:
        """Start a member that is down, unless its disk is damaged."""
        if name not in self.refusing and not self.is_up(name):
            self.stop(name, power_loss=False)
            await self.start(name)

    async def _start(self, name: str) -> None:
        """Start a member. If it fails to start, it stays down."""
        seams = self.machines[name].boot()
        member = Member()
        self._observe(name, member)
        self.members[name] = member
        try:
            await member.start(seams, self._config(name))
            assert member._node is not None
            self.rafts.append(member._node.raft)
            self._listen_for_last_words(name, member)
        except (CorruptLog, CorruptSnapshot, CorruptState) as error:
            self.refusing[name] = str(error)
            if name not in self.damaged:
                self.violations.append(
                    f"{name} refuses to start although its disk is intact: {error}"
                )
            self.stop(name, power_loss=True)
        except (OSError, MemberRemoved) as error:
            _logger.info("%s failed to start: %s", name, error)
            self.stop(name, power_loss=False)

    def _listen_for_last_words(self, name: str, member: Member) -> None:
        assert member._node is not None
        transport, machine = member._node.transport, self.machines[name]
        process, send = machine.process, transport.send

        def send_and_fall(peer: str, message: Message) -> bool:
            sent = send(peer, message)
            last = sent and machine.process is process and process is not None and process.alive
            if last and self.last_words.get(name) == message["type"]:
                del self.last_words[name]
                self.trace.add(self.loop.time(), "last words", name, message["type"])
                self.stop(name, power_loss=True)
            return sent

        transport.send = send_and_fall  # type: ignore[method-assign]

    def transfer(self, target: str) -> None:
        """Ask the current leader to transfer the leadership to `target`."""
        for name in self.leaders:
            node = cast(Member, self.members[name])._node
            if node is None or name == target:
                continue
            for key in node.raft.voters:
                if node.raft.configuration.name_of(key) == target:
                    node.move_leader(key, lambda moved: None)
                    break

    def stop(self, name: str, *, power_loss: bool) -> None:
        self.examine(name)
        self.machines[name].kill(power_loss=power_loss)
        self.members[name] = None

    def examine(self, name: str) -> None:
        """Record a violation if the member stopped for a reason that no fault explains."""
        member = self.members[name]
        if member is not None and isinstance(member._failure, _UNEXPECTED_FAILURES):
            self.violations.append(f"{name} stopped: {member._failure}")

    def is_up(self, name: str) -> bool:
        member, process = self.members[name], self.machines[name].process
        started = member is not None and member.address is not None and not member.failed
        return started and process is not None

    @property
    def leaders(self) -> list[str]:
        return [n for n, m in self._running() if m._node is not None and m._node.raft.is_leader]

    @property
    def is_disturbed(self) -> bool:
        """Whether a network fault or a pause can currently delay messages."""
        fabric, processes = self.fabric, [machine.process for machine in self.machines.values()]
        is_slow = fabric.slow or fabric.loss or fabric.delay_s != NORMAL_DELAY_S
        return bool(fabric.cut or is_slow or any(p and p.paused for p in processes))

    def running_rafts(self) -> dict[str, Raft]:
        """Return the Raft state of each running member, by member ID."""
        return {m._node.raft.key: m._node.raft for _, m in self._running() if m._node}

    def _running(self) -> list[tuple[str, Member]]:
        return [(n, m) for n, m in self.members.items() if m is not None and self.is_up(n)]

    def _counting(self) -> list[tuple[str, Member]]:
        """Return the running members that are in the leader's configuration."""
        leading = [m._node.raft for _, m in self._running() if m._node and m._node.raft.is_leader]
        known = [key for raft in leading for key in raft.members]
        return [(n, m) for n, m in self._running() if m._node and m._node.raft.key in known]

    async def client(self, number: int, timeout_s: float) -> StoreClient:
        machine = Machine(f"c{number}", self.fabric, str(self._seed))
        client = StoreClient(self.endpoints, timeout_s=timeout_s)
        await client.start(machine.boot())
        return client

    def states(self) -> dict[str, tuple[Any, ...]]:
        """Return each member's state. Members that have applied the same entries must be equal."""
        found = {}
        for name, member in self._counting():
            assert member._node is not None
            machine, raft = member._state.machine, member._node.raft
            configuration = raft.configuration_at(raft.applied_index).pack()
            found[name] = (machine.dump(), list(machine.store.cut()), configuration)
        return found

    async def wait_until_equal(self, timeout_s: float) -> bool:
        """Wait until all running members have the same state, and return whether they do."""
        deadline_s = self.loop.time() + timeout_s
        while self.loop.time() < deadline_s:
            states = list(self.states().values())
            if states and all(state == states[0] for state in states):
                return True
            await asyncio.sleep(0.5)
        return False

    def _config(self, name: str) -> dict[str, Any]:
        founders = {peer: f"{peer}:{PEER_PORT}" for peer in self.founders}
        joins = name not in founders
        return {
            "name": name,
            "peers": {} if joins else founders,
            "state": "existing" if joins else "new",
            "peer_address": f"{name}:{PEER_PORT}",
            "client_address": f"{name}:{CLIENT_PORT}",
            "data_dir": "/data",
            "snapshot_entries": 100,
            "keep_entries": 20,
            "segment_bytes": SEGMENT_BYTES,
            "chunk_bytes": CHUNK_BYTES,
            "watch_progress_s": 1.0,
            **self._settings,
        }

    def _observe(self, name: str, member: Member) -> None:
        """Record every revision that a member applies, and when it becomes the leader."""
        machine = member._state.machine
        tell = machine._on_revision

        def publish(revision: int, events: Sequence[Event]) -> None:
            is_new = revision not in self.applied.events
            self.applied.add(name, revision, events, self.loop.time())
            if is_new:
                self.on_revision(revision, events)
            tell(revision, events)

        established = member._established

        def begin(leads: bool) -> None:
            if leads:
                self.leading_s.append(self.loop.time())
            established(leads)

        machine._on_revision = publish
        member._established = begin  # type: ignore[method-assign]
