"""Generates load by creating, replacing, updating, reading and listing a set of objects."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Any

from actors.tasks import Tasks
from cluster.client.paths import path, resource_of, with_query
from cluster.lab.chaos.load.history import Call
from cluster.lab.stress.pod_tracker import PodTracker
from cluster.lab.stress.profile import POD_START, ObjectSet
from cluster.lab.stress.reconciliation import Reconciliations
from cluster.lab.stress.session import Session, timed
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

NAMESPACE, SET_LABEL = "stress", "raykube.dev/stress-set"
FILL_CLIENTS = 32
STARTING_MAX, STALLED_S, POLL_S = 1000, 10.0, 0.1
"""A fill pauses while this many pods are starting, unless none has started for this long."""
WRITES_AT_ONCE = 256
LATE_S = 0.01
"""An object gets this much longer than its limit, so that rounding cannot hide the miss."""
READS_PER_S, LIST_EVERY_S = 10.0, 5.0


@dataclass(frozen=True)
class Plan:
    """The parameters of a stress test.

    `pods` is the number of pods to maintain, and `churn_per_s` is how many of them are replaced
    each second.
    """

    pods: int
    churn_per_s: float
    watchers: int
    duration_s: float
    experiment: Sequence[str] = ()
    """The command that injects faults for the duration."""


class Population:
    """Maintains a set of objects and sends requests for them.

    A failed request is recorded and does not stop the test. `churn`, `update`, `read` and `list`
    run until they are cancelled.
    """

    def __init__(
        self, session: Session, tasks: Tasks, tracker: PodTracker, spec: ObjectSet,
        resource: Resource,
    ) -> None:  # fmt: skip
        self._session, self._tasks, self._tracker = session, tasks, tracker
        self.spec, self._resource = spec, resource
        self.calls: list[Call] = []
        self.objects = deque[Object]()
        self._numbers = count(1)
        self._selector = f"{session.selector},{SET_LABEL}={spec.name}"
        self.reconciliations: Reconciliations | None = None
        self.filled_s = 0.0
        """When the last fill began."""
        self.replaced = self.updated = 0
        """The number of writes that the last calls of `churn` and `update` have begun."""
        self._updating: set[str] = set()
        self._position = 0
        self._writing: set[asyncio.Task[None]] = set()
        self._creating = 0

    def await_operator(self, condition: str) -> None:
        """Measure how long new objects take to satisfy a readiness condition."""
        self.reconciliations = own = Reconciliations(self.spec.name, condition, self.spec.ready_s)
        client = self._session.client
        self._tasks.keep("stress", lambda: own.watch(client, self._resource, self._selector))

    async def fill(self, keep: int = 0) -> None:
        """Delete all but `keep` objects, and then create objects up to the set's count."""
        if self.spec.count and not self._resource.namespaced:
            await self._session.check_unused(self._resource, meta.name(self.spec.build(1)))
        self.filled_s, keep = time.monotonic(), min(keep, len(self.objects), self.spec.count)
        surplus = iter(range(len(self.objects) - keep))
        missing = iter(range(self.spec.count - keep))

        async def some() -> None:
            for _ in surplus:
                await self._delete_oldest()
            for _ in missing:
                while self._is_ahead_of_pods():  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
                await self._create()

        async with asyncio.TaskGroup() as group:
            for _ in range(FILL_CLIENTS):
                group.create_task(some())

    def _is_ahead_of_pods(self) -> bool:
        """Return whether more creations would only delay the pods that are starting."""
        if self._resource.kind != "Pod" or self.reconciliations:  # An operator's burst is measured.
            return False
        is_progressing = time.monotonic() - self._tracker.last_started_s < STALLED_S
        return is_progressing and self._tracker.pending >= STARTING_MAX

    async def unready(self) -> int:
        """Return how many objects still wait for their operator or controller."""
        test = readiness.TESTS.get(self._resource.group_kind)
        if self.reconciliations:
            return len(self.reconciliations.backlog) + len(self.reconciliations.terminating)
        if not test or self._resource.kind in ("Pod", "Job", "PersistentVolumeClaim"):
            return 0
        found = await self._session.client.list(
            self._resource, NAMESPACE, label_selector=self._selector
        )
        return sum(not test(item) for item in found["items"])

    async def churn(self) -> None:
        self.replaced = 0
        await self._pace(self.spec.churn_per_s, self._replace)

    async def update(self) -> None:
        self.updated = 0
        await self._pace(self.spec.updates_per_s, self._update_next)

    async def _pace(self, per_s: float, write: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Begin writes at a fixed rate, catching up after any delay."""
        begun_s = time.monotonic()
        for number in count(1) if per_s else ():
            await asyncio.sleep(max(0.0, begun_s + number / per_s - time.monotonic()))
            if len(self._writing) >= WRITES_AT_ONCE:
                await asyncio.wait(self._writing, return_when=asyncio.FIRST_COMPLETED)
            # A cancelled replacement could leave an object that the set does not know.
            self._writing.add(task := self._tasks.run("stress", write()))
            task.add_done_callback(self._writing.discard)

    async def _update_next(self) -> None:
        """Patch the next object that is ready. An operator could merge overlapping updates."""
        own = self.reconciliations
        for _ in range(min(len(self.objects), WRITES_AT_ONCE)):
            self._position = (self._position + 1) % len(self.objects)
            obj = self.objects[self._position]
            uid = obj["metadata"]["uid"]
            if uid not in self._updating and not (own and uid in own.backlog):
                break
        else:
            return
        self.updated += 1
        obj["updates"] = obj.get("updates", 0) + 1
        patch, requested_s = self.spec.patch(obj["replica"], obj["updates"]), time.monotonic()
        generation = own.ready_generation(uid) if own else 0
        self._updating.add(uid)
        stored = await self._session.patch(self.calls, self._resource, obj, patch)
        self._updating.remove(uid)
        if stored and own:
            own.updated(stored, requested_s, generation)

    async def _replace(self) -> None:
        """Create an object, and delete the surplus objects whose latency is already known.

        Deleting an object that may still become ready in time would hide a slow operator.
        """
        self.replaced += 1
        self._creating += 1
        try:
            if self._has_surplus():
                await self._delete_oldest()
            await self._create()
        finally:
            self._creating -= 1
        if self._has_surplus():
            await self._delete_oldest()

    def _has_surplus(self) -> bool:
        is_over = len(self.objects) + self._creating > self.spec.count
        return is_over and bool(self.objects) and not self._is_awaited(self.objects[0])

    def _is_awaited(self, obj: Object) -> bool:
        """Return whether an object is not ready, but still within its latency limit."""
        now_s, own = time.monotonic() - LATE_S, self.reconciliations
        if obj["metadata"]["uid"] in self._updating:
            return True
        if own and (times := own.backlog.get(obj["metadata"]["uid"])):
            return now_s - times.created_s <= own.limit_s
        pod = self._tracker.starting.get(meta.key(obj))
        return pod is not None and now_s - pod.created_s <= self.spec.p99_s.get(POD_START, 0)

    def is_measured(self, *, with_pods: bool) -> bool:
        """Return whether the newest objects are ready or late, and no write is in progress."""
        own = self.reconciliations
        waiting = (with_pods and self._tracker.starting) or (own and own.backlog)
        is_awaited = waiting and any(map(self._is_awaited, reversed(self.objects)))
        return not (self._writing or is_awaited)

    async def _delete_oldest(self) -> None:
        obj = self.objects.popleft()
        if self.reconciliations:
            self.reconciliations.deleted(obj["metadata"]["uid"])
        await self._session.delete(self.calls, self._resource, obj)

    async def _create(self) -> None:
        replica = next(self._numbers)
        obj = self.spec.build(replica)
        obj["metadata"]["namespace"] = NAMESPACE
        key, requested_s = meta.key(obj), time.monotonic()
        if self._resource == resource_of("pods") and meta.name(obj):
            self._tracker.requested(key)
        labels = {SET_LABEL: self.spec.name}
        if stored := await self._session.create(self.calls, self._resource, obj, labels):
            identity = {
                key: stored["metadata"].get(key, "") for key in ("name", "namespace", "uid")
            }
            self.objects.append({"metadata": identity, "replica": replica})
            if self.reconciliations:
                self.reconciliations.written(stored, requested_s)
        else:
            self._tracker.refused(key)

    async def read(self) -> None:
        for number in count():
            await asyncio.sleep(1 / READS_PER_S)
            if self.objects:
                obj = self.objects[number * 7919 % len(self.objects)]
                await self._session.get(self.calls, self._resource, obj)

    async def list(self) -> None:
        while True:
            await timed(self.calls, "list", "*", self._read_all)
            await asyncio.sleep(LIST_EVERY_S)

    async def _read_all(self) -> int:
        """List the objects, and return the size of the response.

        The response is not decoded, because that would delay the other timed requests.
        """
        target = with_query(path(self._resource, NAMESPACE), {"labelSelector": self._selector})
        stream = await self._session.client.stream("GET", target)
        try:
            return sum([len(piece) async for piece in stream.chunks()])
        finally:
            stream.close()
