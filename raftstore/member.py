"""The component that runs one member of the store."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any
from weakref import WeakValueDictionary

from actors import tls
from actors.component import Config, Health
from actors.errors import reason_of
from actors.seams import Seams
from actors.seams.clock import TimerHandle
from actors.seams.network import Listener
from actors.settings import read
from raftstore import wire
from raftstore.batcher import Batcher
from raftstore.compaction import CompactionPolicy, Compactions
from raftstore.errors import InvalidRequest, NoSpace, NotLeader, StoreError, Unavailable
from raftstore.failures import Reason
from raftstore.hash_check import HashCheck
from raftstore.identity import Organizations, format_id, own_organizations
from raftstore.lease import Lessor
from raftstore.member_admin import MemberAdmin
from raftstore.mvcc import requests
from raftstore.mvcc.hashing import hashing
from raftstore.mvcc.requests import grows
from raftstore.mvcc.state_machine import NO_CLIENT, Request
from raftstore.raft.core import Raft
from raftstore.raft.folder import BootstrapConfig
from raftstore.raft.interface import Timing
from raftstore.raft.membership import Peer
from raftstore.raft.node import RaftNode
from raftstore.raft.snapshotter import SnapshotPolicy
from raftstore.raft.transport import split_address
from raftstore.service import Answer, Connection, Query
from raftstore.settings import MemberSettings
from raftstore.state import ReplicatedState
from raftstore.types import Alarm, KeyValue, MemberStatus
from raftstore.watch import WatchHub
from raftstore.wire import Kind

_logger = logging.getLogger(__name__)

SWEEP_PAUSE_S = 0.005
"""The pause between two steps of a compaction, in which the member serves requests."""
UNDER_WAY = 100
"""A follower that has caught up stays ready while it lags by at most this many entries. Some lag is
normal, because it learns of each commit before it applies the entry.
"""
IN_PROCESS: WeakValueDictionary[str, Member] = WeakValueDictionary()
"""The members that run in this process, by client address, which a gateway can call directly."""


class Member:
    """A member of the store, which replicates the log, serves clients and expires leases."""

    def __init__(self) -> None:
        self._connections: dict[Connection, None] = {}  # Ordered, so that simulations replay.
        self._state = ReplicatedState()
        self._node: RaftNode | None = None
        self._listener: Listener | None = None
        self._address: str | None = None
        self._failure: BaseException | None = None
        self._ready = False
        self._hash_check: HashCheck | None = None
        self._progress_timer: TimerHandle | None = None
        self._compact_timer: TimerHandle | None = None
        self._sweep_timer: TimerHandle | None = None

    # ---- component

    @property
    def address(self) -> str | None:
        return self._address

    @property
    def failure(self) -> BaseException | None:
        """Return the error that stopped this member, if any."""
        return self._failure

    @property
    def failed(self) -> bool:
        """Return whether the disk or the consensus has failed, so that the member must restart."""
        return self._failure is not None

    @property
    def is_leader(self) -> bool:
        """Whether this member believes that it is the leader, which `read_barrier` confirms."""
        return self._node is not None and self._failure is None and self._node.raft.is_leader

    @property
    def hub(self) -> WatchHub:
        return self._state.hub

    async def start(self, seams: Seams, config: Config) -> None:
        """Recover from the disk, connect to the other members, and start serving.

        Raises CorruptLog, CorruptSnapshot, CorruptState, MemberRemoved or OSError.
        """
        settings = read(MemberSettings, config)
        self._seams, self._name = seams, settings.name
        self._quota_bytes = settings.quota_bytes
        self._watch_progress_s = settings.watch_progress_s
        server_tls, client_tls = _contexts(settings.tls)
        allowed = own_organizations(settings.tls)
        node = self._node = self._make_node(settings, server_tls, client_tls, allowed)
        self._batcher = Batcher(node.propose, self._leader_address)
        self._lessor = Lessor(seams.clock, lambda: self._state.machine.leases, self._revoke)
        self._state.machine.on_lease = self._lessor.changed
        self._state.machine.on_compaction = self._compacted
        await node.start(seams)
        self._members = MemberAdmin(node)
        self._alarm = Alarm(self._members.own_id, "nospace")
        self._hash_check = HashCheck(
            node, self._state, seams.clock, settings.hash_check_s, self._raise_corrupt_alarm
        )
        host, port = split_address(settings.client_address)
        self._listener = await seams.network.listen(
            host, port, lambda: Connection(self, self._connections, allowed), tls=server_tls
        )
        self._address = settings.client_address
        IN_PROCESS[self._address] = self
        self._report_progress()
        self._policy = CompactionPolicy.of(settings.compaction)
        self._compactions = Compactions(self._policy)
        if self._policy.mode != "off":
            self._compact()

    def _make_node(
        self,
        settings: MemberSettings,
        server: ssl.SSLContext | None,
        client: ssl.SSLContext | None,
        allowed: Organizations,
    ) -> RaftNode:
        shortest_s, longest_s = settings.election_timeout_s
        return RaftNode(
            _bootstrap_config(settings),
            _peer(settings),
            _peer_address(settings),
            settings.data_dir,
            self._state,
            timing=Timing((shortest_s, longest_s), settings.heartbeat_s),
            policy=SnapshotPolicy(
                settings.snapshot_entries,
                settings.keep_entries,
                settings.segment_bytes,
                settings.chunk_bytes,
            ),
            tls=(server, client) if server is not None and client is not None else None,
            allowed=allowed,
            on_leadership=self._leadership_changed,
            on_fatal=self._failed,
            current_peers=settings.current_peers,
        )

    async def stop(self) -> None:
        if self._address is not None and IN_PROCESS.get(self._address) is self:
            del IN_PROCESS[self._address]
        for timer in (self._progress_timer, self._compact_timer, self._sweep_timer):
            if timer is not None:
                timer.cancel()
        if self._node is not None:
            await self._node.hand_over()
        if self._listener is not None:
            await self._listener.close()
            self._listener = None
        if self._node is not None:
            self._lessor.stop()
            await self._node.stop()
        if self._hash_check is not None:
            self._hash_check.stop()
        for connection in list(self._connections):
            connection.abort()

    async def health(self) -> Health:
        """Report the member as ready if it has a leader and has applied the known committed
        entries.
        """
        if self._failure is not None:
            return Health(
                False,
                f"stopped: {self._failure}",
                {"reason": reason_of(self._failure)},
                failed=True,
            )
        if self._node is None or self._address is None:
            return Health(False, "starting")
        status = self._status()
        facts = status._asdict() | {"quota_bytes": self._quota_bytes, "watchers": self.hub.watchers}
        facts["hash_confirmed_index"] = self._hash_check.confirmed_index if self._hash_check else 0
        facts["is_voter"] = self._node.raft.key in self._node.raft.configuration.voters
        # The member keeps serving, because its memory may hold the last copy of the data.
        if path := self._node.lost_directory():
            facts["lost_directory"] = path
        self._ready = bool(status.leader) and self._has_caught_up(self._node.raft)
        if not status.leader:
            return Health(False, "no leader is known", facts | {"reason": Reason.NO_LEADER.value})
        return Health(self._ready, f"leader is {status.leader}" if self._ready else "behind", facts)

    def _has_caught_up(self, raft: Raft) -> bool:
        if raft.is_leader:
            return raft.has_committed_in_term
        allowed = UNDER_WAY if self._ready else 0
        return (
            raft.known_commit_index > 0 and raft.known_commit_index - raft.applied_index <= allowed
        )

    # ---- requests of clients

    def write(self, request: Request, answer: Answer) -> None:
        """Validate and replicate a write. Raises StoreError if it is rejected before
        replication.
        """
        raft = self._raft()
        if not raft.is_leader:
            raise NotLeader(self._leader_address())
        operation = wire.unpack(request.operation)
        requests.check(operation)
        self._check_quota(operation, len(request.operation))
        self._batcher.add(request, answer)

    def read(self, operation: Any, serializable: bool, ready: Callable[[Query], None]) -> None:
        """Serve a read by calling `ready` with a query function once the state is up to date.

        The caller may defer running the query function. It then sees a newer state, which is still
        valid because that state was current at some time after the request arrived.
        """
        question = wire.unpack(operation)
        requests.check_question(question)

        def confirmed(leads: bool) -> None:
            ready(lambda: self._read_now(question, leads))

        if serializable:
            confirmed(True)
            return
        self.read_barrier(confirmed)

    def read_barrier(self, done: Callable[[bool], None]) -> None:
        """Call `done(True)` once a read is linearizable, or `done(False)` on a follower."""
        self.check_running()
        assert self._node is not None
        self._node.read_barrier(done)

    def get(self, user: str, auth_revision: int, key: bytes) -> tuple[int, KeyValue | None]:
        """Read one key from this member's current state: see `Machine.get`."""
        self.check_running()
        return self._state.machine.get(user, auth_revision, key)

    def keep_alive(self, lease_id: int, answer: Answer) -> None:
        self._when_confirmed(lambda: wire.success(self._lessor.keep_alive(lease_id)), answer)

    def time_to_live(self, lease_id: int, answer: Answer) -> None:
        self._when_confirmed(lambda: wire.success(self._lessor.time_to_live(lease_id)), answer)

    def ping(self) -> Sequence[str]:
        if not self._raft().is_leader:
            raise NotLeader(self._leader_address())
        return self._members.client_addresses

    def member_list(self, linearizable: bool, answer: Answer) -> None:
        self._raft()
        if linearizable:
            self._when_confirmed(lambda: wire.success(self._members.list()), answer)
        else:
            answer(wire.success(self._members.list()))

    def change_members(self, action: str, arguments: Sequence[Any], answer: Answer) -> None:
        """Change the membership: see `MemberAdmin`. Raises NotLeader, InvalidRequest,
        Unavailable.
        """
        self.ping()
        self._members.change(action, arguments, answer)

    def move_leader(self, target_id: int, answer: Answer) -> None:
        """Transfer the leadership. Raises NotLeader or MemberNotFound."""
        self.ping()
        self._members.move_leader(target_id, answer)

    def status(self) -> Any:
        self._raft()
        return self._status()

    def hash_kv(self, revision: int, answer: Answer) -> None:
        """Compute the hash of this member's data up to `revision`, and pass it to `answer`.

        The hash is computed in small steps, so that the event loop is not blocked.
        """
        steps = hashing(self._state.machine.store, revision)

        def step() -> None:
            try:
                next(steps)
            except StopIteration as done:
                answer(wire.success(done.value))
            else:
                self._seams.clock.call_later(0.0, step)

        self._raft()
        step()

    def export(self, with_log: bool = False) -> Iterator[Any]:
        raft = self._raft()
        head, chunks = self._state.cut()
        if not with_log:
            return chain((head,), chunks)
        assert self._node is not None
        wal = self._node.wal
        entries = wal.slice(raft.applied_index + 1, wal.last_index + 1)
        return chain(([head, len(entries)],), entries, chunks)

    def describe_log(self) -> Sequence[Any]:
        raft = self._raft()
        assert self._node is not None
        _, index, term = self._node.wal.entries[-1]
        return format_id(self._members.list().cluster_id), raft.key, (term, index), [*raft.voters]

    def _read_now(self, question: Any, is_confirmed: bool) -> Any:
        self.check_running()
        if not is_confirmed:
            raise NotLeader(self._leader_address())
        try:
            return self._state.machine.query(question, in_steps=True)
        except (TypeError, ValueError) as error:  # This must not reach the replication code.
            _logger.exception("failed to execute a read that passed validation")
            raise InvalidRequest(f"malformed question: {error}") from error

    def _when_confirmed(self, work: Any, answer: Answer) -> None:
        """Confirm with a quorum that this member is the leader, and then respond with `work()`.

        If it is not the leader, the response is a NotLeader error.
        """

        def done(leads: bool) -> None:
            try:
                answer(work() if leads else wire.failure(NotLeader(self._leader_address())))
            except StoreError as error:
                answer(wire.failure(error))

        self.read_barrier(done)

    def _check_quota(self, operation: Any, size_bytes: int) -> None:
        """Activate the NOSPACE alarm and raise NoSpace if the operation would exceed the quota."""
        store = self._state.machine.store
        while size_bytes + store.size_bytes > self._quota_bytes and not store.is_swept:
            store.sweep()
        if size_bytes + store.size_bytes <= self._quota_bytes or not grows(operation):
            return
        if self._alarm not in self._state.machine.alarms.all():
            self._propose([Kind.ALARM, "raise", *self._alarm])
        raise NoSpace(f"the store would exceed its quota of {self._quota_bytes} bytes")

    def check_running(self) -> None:
        if self._node is None or self._failure is not None:
            raise Unavailable(f"member {self._name} is not running")

    def _raft(self) -> Raft:
        self.check_running()
        assert self._node is not None
        return self._node.raft

    # ---- what happens by itself

    def _leadership_changed(self) -> None:
        assert self._node is not None
        if self._node.raft.is_leader:
            self._node.read_barrier(self._established)
        else:
            self._lessor.stop()

    def _established(self, leads: bool) -> None:
        """Start the lease timers once a new leader has applied all earlier entries."""
        if leads:
            self._lessor.lead()

    def _revoke(self, lease_id: int) -> None:
        try:
            self._propose([Kind.LEASE_REVOKE, lease_id])
        except Unavailable:
            _logger.warning(
                "postponing the revocation of lease %d: too many writes are queued", lease_id
            )

    def _raise_corrupt_alarm(self) -> None:
        """Make all members reject requests. The ID 0 means that the wrong member is unknown."""
        try:
            self._propose([Kind.ALARM, "raise", 0, "corrupt"])
        except Unavailable:
            _logger.warning("postponing the alarm CORRUPT: too many writes are queued")

    def _propose(self, operation: Any) -> None:
        """Propose a write that originates from this member rather than a client.

        Raises Unavailable.
        """
        request = Request(NO_CLIENT, 0, 0, wire.pack(operation))
        self._batcher.add(request, lambda answer: None)

    def _compact(self) -> None:
        """Compact the store if a compaction is due.

        Followers also record the times of revisions, so that they can compact by age after becoming
        the leader.
        """
        store = self._state.machine.store
        now_s = self._seams.clock.now()
        revision = self._compactions.due(now_s, store.revision, store.compacted_revision)
        if revision and self._node is not None and self._node.raft.is_leader:
            self._propose([Kind.COMPACT, revision])
        self._compact_timer = self._seams.clock.call_later(self._policy.interval_s, self._compact)

    def _compacted(self) -> None:
        """Send progress notifications to idle watches after a compaction.

        Otherwise those watches would resume at a compacted revision after a failover.
        """
        for connection in self._connections:
            connection.report_progress()
        self._sweep_soon()

    def _sweep_soon(self) -> None:
        if self._sweep_timer is None and not self._state.machine.store.is_swept:
            self._sweep_timer = self._seams.clock.call_later(SWEEP_PAUSE_S, self._sweep)

    def _sweep(self) -> None:
        self._sweep_timer = None
        self._state.machine.store.sweep()
        self._sweep_soon()

    def _report_progress(self) -> None:
        assert self._node is not None
        self._node.record_progress()
        lost = self._node.raft.leader is None
        for connection in list(self._connections):
            if lost:
                connection.end_watches(Unavailable("this member has no leader"))
            else:
                connection.report_progress()
        self._progress_timer = self._seams.clock.call_later(
            self._watch_progress_s, self._report_progress
        )

    def _failed(self, error: BaseException) -> None:
        self._failure = error
        if self._hash_check is not None:
            self._hash_check.stop()
        self._lessor.stop()
        for connection in list(self._connections):
            connection.abort()

    # ---- facts

    def _leader_address(self) -> str:
        return self._members.leader_address

    def _status(self) -> MemberStatus:
        assert self._node is not None
        raft, store = self._node.raft, self._state.machine.store
        return MemberStatus(
            self._name,
            self._address or "",
            self._members.leader_name,
            raft.term,
            store.revision,
            raft.commit_index,
            raft.applied_index,
            store.size_bytes,
            self._failure is None,
            self._members.own_id,
            self._members.leader_id,
        )


def _peer_address(settings: MemberSettings) -> str:
    return settings.peer_address or (settings.peers or {})[settings.name]


def _peer(settings: MemberSettings) -> Peer:
    """Build the description that this member announces to its peers."""
    clients, urls = (settings.client_address,), tuple(settings.client_urls)
    return Peer((_peer_address(settings),), settings.name, clients, urls)


def _bootstrap_config(settings: MemberSettings) -> BootstrapConfig:
    assigned = settings.identity
    return BootstrapConfig(
        settings.name,
        {name: (address,) for name, address in (settings.peers or {}).items()},
        settings.cluster_token,
        settings.state == "existing",
        (int(assigned["cluster"], 16), int(assigned["member"], 16)) if assigned else None,
        int(settings.store_id, 16) if settings.store_id else None,
    )


def _contexts(files: Mapping[str, str] | None) -> tuple[Any, Any]:
    return (tls.server_context(files), tls.client_context(files)) if files else (None, None)
