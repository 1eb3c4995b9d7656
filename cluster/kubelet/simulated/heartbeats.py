"""Sends the heartbeats of simulated nodes: Node status updates and Lease renewals."""

from __future__ import annotations

import itertools
from dataclasses import dataclass

from actors.seams import Seams
from cluster.client import Client, Informer, WorkQueue
from cluster.client.workers import Workers
from cluster.kubelet.host import node_object
from cluster.kubelet.simulated import nodes
from cluster.kubelet.simulated.understood import Node, understood
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

LEASES, LEASE_NAMESPACE = "leases.coordination.k8s.io", "kube-node-lease"
CONCURRENT = 128
"""Enough for 250 renewals per second while an overloaded API server takes 0.5 s to respond."""
LIMIT = 1_000_000
RENEWALS_PER_S = 200.0
SLOTS = 200
"""A fleet renews its Leases in this many groups per interval."""
_NO_RANGE = "container runtime network not ready: the Node has no spec.podCIDR"


@dataclass
class _Beat:
    """The heartbeat state of one node.

    `version` is the resource version of the Node from which the last status update was computed.
    """

    uid: str
    number: int
    lease: Object | None = None
    lease_due_s: float = 0.0
    status_due_s: float = 0.0
    version: str = ""
    ready: bool = False
    checked: tuple[str, str] | None = None
    """The resource version and problem for which the Node's status was last found correct."""


@dataclass(frozen=True)
class Periods:
    """The heartbeat intervals."""

    lease_s: float = 40.0
    status_s: float = 300.0

    def renew_s(self, nodes: int) -> float:
        """Return the Lease renewal interval, normally a quarter of the lease duration.

        Large fleets renew less often to stay within `RENEWALS_PER_S`, but always at least twice per
        lease duration.
        """
        bounded = max(self.lease_s / 4, nodes / RENEWALS_PER_S)
        return min(bounded, self.lease_s / 2)

    def next_renewal_s(self, now_s: float, number: int, nodes: int) -> float:
        """Return the next start of the time slot in which the node `number` renews its Lease.

        Fixed slots keep the rate even after a stall, which would otherwise leave a burst in every
        later interval. The renewals of one slot share system calls and the store's fsync.
        """
        interval_s = self.renew_s(nodes)
        offset_s = number % SLOTS * interval_s / SLOTS
        return now_s + interval_s - (now_s - offset_s) % interval_s


class Heartbeats:
    """Sends heartbeats for the informer's nodes, all of which report `address`."""

    def __init__(
        self,
        client: Client,
        seams: Seams,
        informer: Informer,
        address: tuple[str, int],
        periods: Periods,
    ) -> None:
        self._client = client
        self._clock = seams.clock
        self._uniform = seams.randomness.uniform
        self._informer = informer
        self._address = address
        self._periods = periods
        self._beats: dict[str, _Beat] = {}
        self._numbers = itertools.count()
        self._queue = WorkQueue(seams.clock, first_backoff_s=0.1, max_backoff_s=10.0, limit=LIMIT)
        self._workers = Workers("node", self._queue, self._reconcile, CONCURRENT)

    @property
    def ready(self) -> int:
        """The number of nodes that were reported as Ready."""
        return sum(beat.ready for beat in self._beats.values())

    def start(self) -> None:
        self._informer.subscribe(self._changed)
        self._workers.start()

    async def stop(self) -> None:
        await self._workers.stop()

    def _changed(self, kind: str, old: Object | None, new: Object | None) -> None:
        self._queue.add((new or old or {})["metadata"]["name"])

    async def _reconcile(self, name: str) -> float | None:
        found = self._informer.get(name)
        if found is None:
            self._beats.pop(name, None)
            return None
        node = understood(found)
        if not node.own.powered:
            return None
        uid = found["metadata"]["uid"]
        beat = self._beats.get(name)
        if beat is None or beat.uid != uid:
            beat = self._beats[name] = _Beat(uid, next(self._numbers))
        wait_s = await self._report(node, beat)
        await self._renew(name, beat)
        due_s = min(beat.status_due_s, beat.lease_due_s) - self._clock.now()
        return max(0.0, min(due_s, wait_s or due_s))

    async def _report(self, node: Node, beat: _Beat) -> float | None:
        """Update the node's status if an update is due or the status has changed.

        Return the seconds until the node finishes booting, or None if it has already booted.
        """
        now_s, found = self._clock.wall(), node.object
        boots_in_s = nodes.boots_until_s(found, node.own) - now_s
        problem = node.problem or ("" if found["spec"].get("podCIDR") else _NO_RANGE)
        if boots_in_s > 0:
            problem = problem or "the node is booting"
        due = beat.status_due_s <= self._clock.now()
        state = found["metadata"]["resourceVersion"], problem
        if not due and beat.checked == state:
            return boots_in_s if boots_in_s > 0 else None
        reported = nodes.status(found, node.own, problem, *self._address, now_s)
        seen = beat.version != state[0]
        if due or (seen and nodes.differs(found, reported)):
            await self._client.patch(
                "nodes",
                found["metadata"]["name"],
                {"metadata": {"uid": beat.uid}, "status": reported},
                kind="strategic",
                subresource="status",
            )
            beat.version = found["metadata"]["resourceVersion"]
            # Nodes that register together would otherwise all report together in every period.
            share = self._uniform(0.9 if beat.status_due_s else 0.1, 1.0)
            beat.status_due_s = self._clock.now() + self._periods.status_s * share
            beat.ready = not problem and dict(node.own.conditions).get("Ready", "True") == "True"
        elif seen:
            beat.checked = state
        return boots_in_s if boots_in_s > 0 else None

    async def _renew(self, name: str, beat: _Beat) -> None:
        if beat.lease_due_s > self._clock.now():
            return
        wanted = node_object.lease(name, beat.uid, self._periods.lease_s, self._clock.wall())
        try:
            beat.lease = await self._put(wanted, beat.lease)
        except ApiError as error:
            if error.code not in (404, 409):
                raise
            beat.lease = await self._put_anyway(name, wanted)
        now_s, count = self._clock.now(), len(self._beats)
        beat.lease_due_s = self._periods.next_renewal_s(now_s, beat.number, count)

    async def _put(self, wanted: Object, known: Object | None) -> Object:
        """Create or update a Lease, and return it as stored."""
        if known is None:
            return await self._client.create(LEASES, wanted)
        version = known["metadata"]["resourceVersion"]
        metadata = wanted["metadata"] | {"resourceVersion": version}
        return await self._client.update(LEASES, wanted | {"metadata": metadata})

    async def _put_anyway(self, name: str, wanted: Object) -> Object:
        """Write a Lease after a conflict: update its current version, or create it if missing."""
        try:
            known = await self._client.get(LEASES, name, LEASE_NAMESPACE)
        except ApiError as error:
            if error.code != 404:
                raise
            return await self._put(wanted, None)
        return await self._put(wanted, known)
