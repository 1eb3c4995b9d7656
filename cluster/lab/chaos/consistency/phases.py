"""The phases that every workload has before and after its faults.

Each phase repeats rounds, in which one client for each endpoint of each pod makes a new connection.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

from cluster.lab.agent.clients import PROBE_TIMEOUT_S
from cluster.lab.chaos.consistency.client_pod import RETRY_S, WorkloadError
from cluster.lab.chaos.consistency.spec import Workload
from cluster.lab.verify.consistency import read_back
from cluster.lab.verify.consistency.operations import Operation
from cluster.lab.verify.consistency.read_back import ReadBack

CONNECT_S, FIRST_WRITE_S = 20.0, 60.0
"""How long reads, and then writes, are retried before the first fault."""
RETRY_MIN_S = 5.0
"""How long a later phase is retried if earlier phases have used up the time for the recovery."""
_READING_MAX_S = 600.0
Round = Callable[[str, Mapping[int, Sequence[str]], float], Awaitable[Sequence[Operation]]]
"""Takes a task of `agent.clients`, the keys for each client that takes part, and a timeout."""


@dataclass
class Recovery:
    """The observations after the faults. The mappings have each client's last operation."""

    writable_before: set[str] = field(default_factory=set)
    """The endpoints that accepted writes before the faults."""
    last_writes: dict[int, Operation] = field(default_factory=dict)
    last_reads: dict[int, Operation] = field(default_factory=dict)
    reads: list[Operation] = field(default_factory=list)
    """The successful final reads."""
    unread_keys: int = 0
    read_back: ReadBack = field(default_factory=ReadBack)


def writable(workload: Workload, last_writes: Mapping[int, Operation]) -> set[str]:
    return {workload.endpoint(client) for client, last in last_writes.items() if not last.problem}


async def _attempts(within_s: float) -> AsyncIterator[float]:
    """Yield the remaining time before each attempt. The last attempt starts after the deadline."""
    deadline_s = time.monotonic() + within_s
    while (remaining_s := deadline_s - time.monotonic()) > 0:
        yield remaining_s
        await asyncio.sleep(RETRY_S)
    yield 0.0


class Phases:
    """Methods raise WorkloadError."""

    def __init__(self, workload: Workload, run_round: Round) -> None:
        self._workload, self._round = workload, run_round
        self._timeout_s = max(PROBE_TIMEOUT_S, workload.timeout_s)
        routes = {
            (client % workload.pods, client % len(workload.endpoints)): client
            for client in reversed(range(workload.clients))
        }
        self._clients = sorted(routes.values())
        self.recovery = Recovery()

    async def rehearse(self) -> None:
        """Wait until each endpoint responds, each operation succeeds, and a write is read back.

        One writable endpoint is enough, because the others may be replicas.
        """
        for probe in (await self.await_responses(CONNECT_S)).values():
            if probe.error:
                endpoint = self._workload.endpoint(probe.client)
                raise WorkloadError(f"the client cannot use {endpoint}: {probe.error}")
        last, operations = await self._write(FIRST_WRITE_S, 1, mistakes_s=RETRY_MIN_S)
        self.recovery.writable_before = writable(self._workload, last)
        if not self.recovery.writable_before:
            raise self._failure(last[self._clients[0]])
        if expected := read_back.lasting_writes(operations):
            await self._await_visible(expected)

    async def _await_visible(self, expected: Sequence[read_back.Write]) -> None:
        keys = dict.fromkeys(self._clients, sorted({write.key for write in expected}))
        async for _ in _attempts(max(CONNECT_S, self._workload.settle_s)):
            reads = await self._round("read", keys, self._timeout_s)
            result = read_back.compare(expected, reads)
            if result.verified or result.diverged:
                return
        if failed := [read for read in reads if read.error]:
            raise self._failure(failed[0])
        raise WorkloadError(
            f"even without faults, `{expected[0]}` was acknowledged, but {reads[0].function} "
            f"returns {reads[0].result!s:.80}; check that the client commits its writes"
        )

    def _failure(self, operation: Operation) -> WorkloadError:
        what = f"{operation.function} at {self._workload.endpoint(operation.client)}"
        return WorkloadError(f"even without faults, {what} does not succeed: {operation.problem}")

    async def await_responses(self, within_s: float) -> dict[int, Operation]:
        """Probe until all endpoints respond, and return each client's last probe."""
        async for _ in _attempts(within_s):
            probes = await self._round("probe", dict.fromkeys(self._clients, ()), self._timeout_s)
            if not any(probe.error for probe in probes):
                break
        return {probe.client: probe for probe in probes}

    async def compete(self) -> None:
        """Try to acquire the lock, which a client may have held since before the faults."""
        await self._round("write", dict.fromkeys(self._clients, ()), self._timeout_s)

    async def write_again(self, within_s: float) -> None:
        """Write until as many endpoints accept writes as before. A failover may change which."""
        within_s, needed = max(within_s, RETRY_MIN_S), len(self.recovery.writable_before)
        self.recovery.last_writes, _ = await self._write(within_s, needed, mistakes_s=within_s)

    async def _write(
        self, within_s: float, endpoints: int, *, mistakes_s: float
    ) -> tuple[dict[int, Operation], list[Operation]]:
        """Return each client's last operation, and all operations.

        Errors in the client's own code are retried only for `mistakes_s`.
        """
        operations: list[Operation] = []
        clients = self._clients
        async for remaining_s in _attempts(within_s):
            operations += await self._round("write", dict.fromkeys(clients, ()), self._timeout_s)
            last = {operation.client: operation for operation in operations}
            clients = [client for client in clients if last[client].problem]
            is_broken = all(operation.is_clients_mistake for operation in last.values())
            if is_broken and within_s - remaining_s > mistakes_s:
                break
            if len(writable(self._workload, last)) >= endpoints:
                break
        return last, operations

    async def read_everything(self, history: Sequence[Operation], within_s: float) -> None:
        """Read each written key at each endpoint.

        A replica may lag, so writes count as lost only after all endpoints have agreed on that for
        the settling time, or at the deadline.
        """
        recovery, settle_s = self.recovery, self._workload.settle_s
        keys = {write.key for operation in history for write in read_back.writes(operation)}
        if not keys:  # A lock has no data.
            recovery.last_reads = await self.await_responses(within_s)
            return
        expected = await asyncio.to_thread(read_back.lasting_writes, history)
        unread = {client: set(keys) for client in self._clients}
        latest: dict[tuple[int, str], Operation] = {}
        timeout_s, changed_s = self._timeout_s, time.monotonic()
        async for remaining_s in _attempts(max(within_s, settle_s, RETRY_MIN_S)):
            await self._read(unread, latest, min(timeout_s, max(remaining_s, self._timeout_s)))
            if any(read.cause == "timeout" for read in recovery.last_reads.values()):
                timeout_s *= 2  # A large set can take long to read.
            recovery.reads = sorted({*latest.values()}, key=lambda read: read.invoked_s)
            recovery.unread_keys = len(set().union(*unread.values()))
            result = await asyncio.to_thread(read_back.compare, expected, recovery.reads)
            if recovery.unread_keys or result.lost.keys() != recovery.read_back.lost.keys():
                changed_s = time.monotonic()
            recovery.read_back = result
            is_settled = time.monotonic() - changed_s >= settle_s and not result.diverged
            if not is_settled and self._workload.kind != "register":  # A register must not lag.
                for own in unread.values():
                    own.update(write.key for write in (*result.lost, *result.diverged))
            if not any(unread.values()):
                return

    async def _read(
        self,
        unread: dict[int, set[str]],
        latest: dict[tuple[int, str], Operation],
        timeout_s: float,
    ) -> None:
        """Move keys from `unread` to `latest`, for as long as the reads make progress."""
        deadline_s, clients = time.monotonic() + _READING_MAX_S, {*unread}
        while time.monotonic() < deadline_s:
            keys = {client: sorted(unread[client]) for client in clients if unread[client]}
            if not keys:
                return
            clients = set()
            for read in await self._round("read", keys, timeout_s):
                self.recovery.last_reads[read.client] = read
                for key, _ in read_back.observations(read):
                    latest[read.client, key] = read
                    unread[read.client].discard(key)
                    clients.add(read.client)
