"""Clients of a busy cluster: pods are created, read and deleted at a rate, and many watch them."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from itertools import count
from typing import Any

from cluster.chaos.history import Call
from cluster.chaos.noting import noted
from cluster.client import Client, ClientError, Informer
from cluster.client.paths import path, resource_of, with_query
from cluster.kubelet.simulated.nodes import TAINT
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

NAMESPACE, LABEL = "stress", "raykube.dev/stress"
FILL_CLIENTS = 32
REPLACED_AT_ONCE = 256
READS_PER_S, LIST_EVERY_S, AGAIN_S = 10.0, 5.0, 1.0


@dataclass(frozen=True)
class Plan:
    """`pods` are there all the time; each second `churn_per_s` of them are replaced."""

    pods: int
    churn_per_s: float
    watchers: int
    duration_s: float
    experiment: Sequence[str] = ()
    """The command that breaks the cluster for the duration."""


def pod(name: str) -> Object:
    """For the nodes of the test alone."""
    container = {"name": "main", "image": "none", "resources": {"requests": {"cpu": "10m"}}}
    return {
        "metadata": {"name": name, "labels": {"app": "stress"}},
        "spec": {
            "nodeSelector": {LABEL: "true"},
            "tolerations": [{"key": TAINT["key"], "operator": "Exists"}],
            "terminationGracePeriodSeconds": 0,
            "containers": [container],
        },
    }


class Load:
    """Everything but `fill` goes on until it is cancelled. A failed request is noted, no more."""

    def __init__(self, client: Client, plan: Plan) -> None:
        self._client, self._plan = client, plan
        self.calls: list[Call] = []
        self.full_s: float | None = None
        """When all pods were there: the steady state begins."""
        self.started = 0
        self.starts_s: list[float] = []
        """From the request for a pod until it was seen Ready, in the steady state."""
        self.received_bytes = 0
        """By all watchers."""
        self._numbers, self._pods = count(1), deque[str]()
        self._asked_s: dict[str, float] = {}
        self._deleted_s: dict[str, float] = {}
        """When pods were deleted that nobody had seen Ready."""

    @property
    def pods(self) -> int:
        return len(self._pods)

    @property
    def starting(self) -> int:
        """Pods that nobody has seen Ready yet."""
        return len(self._asked_s) - len(self._deleted_s)

    def waits_s(self, now_s: float) -> Sequence[float]:
        """How long each pod was waited for that was never Ready."""
        asked = self._asked_s.items()
        return [self._deleted_s.get(name, now_s) - asked_s for name, asked_s in asked]

    @property
    def failed(self) -> Sequence[Call]:
        """Requests without a good answer, though one was due."""
        return [call for call in self.calls if call.outcome in ("failed", "unknown")]

    # ---- pods

    async def fill(self) -> None:
        """Create all pods, by many clients at once."""

        left = iter(range(self._plan.pods))

        async def some() -> None:
            for _ in left:
                await self._create()

        await asyncio.gather(*(some() for _ in range(FILL_CLIENTS)))

    def begin_steady_state(self) -> None:
        """From now on the objectives hold."""
        self.full_s = time.monotonic()

    async def churn(self) -> None:
        """Replace the oldest pods. What is late is made up for."""
        if not self._plan.churn_per_s:
            return
        begun_s, room = time.monotonic(), asyncio.Semaphore(REPLACED_AT_ONCE)
        async with asyncio.TaskGroup() as group:
            for number in count(1):
                due_s = begun_s + number / self._plan.churn_per_s
                await asyncio.sleep(max(0.0, due_s - time.monotonic()))
                await room.acquire()
                group.create_task(self._replace()).add_done_callback(lambda _: room.release())

    async def _replace(self) -> None:
        if self._pods:
            name = self._pods.popleft()
            if name in self._asked_s:
                self._deleted_s[name] = time.monotonic()
            await self._note("delete", name, lambda: self._client.delete("pods", name, NAMESPACE))
        await self._create()

    async def _create(self) -> None:
        name = f"pod-{next(self._numbers):06d}"
        self._asked_s[name] = time.monotonic()
        made = await self._note(
            "create", name, lambda: self._client.create("pods", pod(name), NAMESPACE)
        )
        if made:
            self._pods.append(name)
        else:
            self._asked_s.pop(name, None)

    # ---- readers

    async def read(self) -> None:
        for number in count():
            await asyncio.sleep(1 / READS_PER_S)
            if self._pods:
                name = self._pods[number * 7919 % len(self._pods)]
                await self._get(name)

    async def _get(self, name: str) -> None:
        await self._note("get", name, lambda: self._client.get("pods", name, NAMESPACE))

    async def list(self) -> None:
        while True:
            await self._note("list", "*", self._read_all)
            await asyncio.sleep(LIST_EVERY_S)

    async def _read_all(self) -> int:
        """The length of the answer. To decode it would hold up the requests that are timed."""
        stream = await self._client.stream("GET", path(resource_of("pods"), NAMESPACE))
        try:
            return len(await stream.read())
        finally:
            stream.close()

    async def follow(self) -> None:
        """Notes when pods are Ready."""
        informer = Informer(self._client, "pods", NAMESPACE)
        informer.subscribe(self._on_pod)
        informer.start()
        try:
            await asyncio.Event().wait()
        finally:
            await informer.stop()

    def _on_pod(self, _kind: str, _old: Object | None, new: Object | None) -> None:
        name = new["metadata"]["name"] if new else ""
        if new and name in self._asked_s and meta.condition_is(new, "Ready"):
            took_s = time.monotonic() - self._asked_s.pop(name)
            self._deleted_s.pop(name, None)
            self.started += 1
            if self.full_s is not None:
                self.starts_s.append(took_s)

    async def watch(self) -> None:
        """Counts what comes, and begins anew when the stream ends."""
        target = with_query(path(resource_of("pods"), NAMESPACE), {"watch": "true"})
        while True:
            try:
                stream = await self._client.stream("GET", target)
                try:
                    async for piece in stream.chunks():
                        self.received_bytes += len(piece)
                finally:
                    stream.close()
            except (ApiError, ClientError):
                await asyncio.sleep(AGAIN_S)

    async def _note(self, verb: str, name: str, send: Callable[[], Awaitable[Any]]) -> bool:
        """Whether there was a good answer."""
        call = Call(verb, name, time.monotonic())
        self.calls.append(call)
        return await noted(call, send, {"NotFound"}) is not None
