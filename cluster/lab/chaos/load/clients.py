"""Concurrent clients that use one collection through several API servers and record the results."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import cast

from actors.seams.randomness import Randomness
from cluster.client import Client
from cluster.client.errors import ClientError
from cluster.lab.chaos.load.call_recording import noted
from cluster.lab.chaos.load.history import WRITES, Call, WatchEvent, WatchRecord
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

NAMESPACE = "chaos"
RESOURCE = "configmaps"
NAMES = tuple(f"object-{number}" for number in range(8))
VERBS = ("create", "update", "update", "patch", "patch", "delete", "get", "get", "list")
EXPECTED = {
    "create": {"AlreadyExists"},
    "update": {"Conflict", "NotFound"},
    "patch": {"NotFound"},
    "delete": {"NotFound"},
    "get": {"NotFound"},
    "list": set[str](),
}
"""Error responses that are expected and do not count as failures."""
CALLS_A_CLIENT = 40
"""After this many calls, a worker switches to a new client that prefers another server."""
THINK_S = (0.0, 0.02)
SHORTEST_PAUSE_S = 0.001
PINNED_EVERY_S = 0.1
QUIET_S = 3.0
"""Move a watch to another server after this long without events while other clients write."""
STREAM_S = (2, 5)
AWAY_S = 3.0
"""Maximum pause of a watcher between two streams."""

NewClient = Callable[[], Client]


class Load:
    """The load generator. Run `work`, `read_at` and `watch` as tasks, and cancel them to stop."""

    def __init__(
        self,
        randomness: Randomness,
        new_client: NewClient,
        think_s: tuple[float, float] = THINK_S,
        writes_per_s: float = 0.0,
        namespace: str = NAMESPACE,
    ) -> None:
        """Configure the load.

        `new_client` returns a client that knows all servers and prefers a random one. `think_s`
        holds the minimum and maximum pause between a worker's requests. With `writes_per_s`,
        workers pause only while the rate of acknowledged writes exceeds that value.
        """
        self._think_s, self._writes_per_s, self._acknowledged = think_s, writes_per_s, 0
        self.calls: list[Call] = []
        self.watched: list[WatchRecord] = []
        self._randomness, self._new_client = randomness, new_client
        self._number, self._namespace = 0, namespace

    # ---- workers

    async def work(self) -> None:
        """Send requests with random verbs, one at a time."""
        while True:
            client = self._new_client()
            try:
                for _ in range(CALLS_A_CLIENT):
                    verb = self._randomness.choice(VERBS)
                    await self._call(client, verb, self._randomness.choice(NAMES))
                    await asyncio.sleep(self._pause_s())
            finally:
                await client.close()

    def _pause_s(self) -> float:
        if not self._writes_per_s:
            return self._randomness.uniform(*self._think_s)
        due_s = self.calls[0].invoked_s + self._acknowledged / self._writes_per_s
        return max(SHORTEST_PAUSE_S, due_s - time.monotonic())

    async def _call(self, client: Client, verb: str, name: str) -> None:
        current = await self._read(client, name) if verb == "update" else None
        if verb == "update" and current is None:
            verb = "create"
        call = Call(verb, name, time.monotonic(), value=self._value(verb))
        call.basis = int(current["metadata"]["resourceVersion"]) if current else 0
        await self._note(call, lambda: self._send(client, call, current))

    def _value(self, verb: str) -> str:
        if verb not in WRITES - {"delete"}:
            return ""
        self._number += 1
        return f"value-{self._number}"

    async def _read(self, client: Client, name: str) -> Object | None:
        call = Call("get", name, time.monotonic())
        return await self._note(call, lambda: client.get(RESOURCE, name, self._namespace))

    async def _send(self, client: Client, call: Call, current: Object | None) -> Object:
        name, data = call.name, {"value": call.value}
        match call.verb:
            case "create":
                new = {"metadata": {"name": name}, "data": data}
                return await client.create(RESOURCE, new, self._namespace)
            case "update":
                assert current is not None
                return await client.update(RESOURCE, {**current, "data": data})
            case "patch":
                return await client.patch(RESOURCE, name, {"data": data}, self._namespace)
            case "delete":
                return await client.delete(RESOURCE, name, self._namespace)
            case "get":
                return await client.get(RESOURCE, name, self._namespace)
        return await client.list(RESOURCE, self._namespace)

    async def _note(self, call: Call, send: Callable[[], Awaitable[Object]]) -> Object | None:
        """Record the call and its outcome. Return the response if the call succeeded."""
        self.calls.append(call)
        answer = await noted(call, send, EXPECTED[call.verb])
        if answer is not None:
            _fill(call, answer)
            self._acknowledged += call.verb in WRITES
        return answer

    # ---- readers that stay with one server

    async def read_at(self, name: str, client: Client) -> None:
        """Repeatedly list the ConfigMaps through one specific API server, and record the
        responses.

        The server may fail to respond during a fault, but any response that it gives must be
        correct.
        """
        while True:
            call = Call("list", "*", time.monotonic(), server=name)
            await self._note(call, lambda: client.list(RESOURCE, self._namespace))
            if call.outcome == "failed":
                call.outcome = "open"  # This server may be the target of a fault.
            await asyncio.sleep(PINNED_EVERY_S)

    # ---- watchers

    async def watch(self) -> None:
        """List the ConfigMaps once, and then watch them and record every event until cancelled.

        Whenever a watch stream closes, it is resumed on another API server.
        """
        watched = await self._begin()
        self.watched.append(watched)
        while True:
            client = self._new_client()
            try:
                await self._follow(client, watched)
            except (ClientError, TimeoutError):
                pass  # Try the next server.
            except ApiError as error:
                if error.code != 503:  # 503 comes from a server that is still starting.
                    watched.restarts.append(f"at {watched.reached}: {error.code} {error}")
                await asyncio.sleep(QUIET_S)
            finally:
                await client.close()
            await asyncio.sleep(self._randomness.uniform(0, AWAY_S))

    async def _begin(self) -> WatchRecord:
        while True:
            client = self._new_client()
            try:
                page = await client.list(RESOURCE, self._namespace)
                return WatchRecord(int(page["metadata"]["resourceVersion"]))
            except (ApiError, ClientError):
                await asyncio.sleep(QUIET_S)  # A fault interrupted the list.
            finally:
                await client.close()

    async def _follow(self, client: Client, watched: WatchRecord) -> None:
        watched.streams += 1
        stream = client.watch(
            RESOURCE,
            self._namespace,
            resource_version=str(watched.reached),
            timeout_s=self._randomness.randrange(*STREAM_S),
            bookmarks=True,
        )
        events = cast(AsyncGenerator[tuple[str, Object], None], stream)
        async with contextlib.aclosing(events):
            while True:
                try:
                    async with asyncio.timeout(QUIET_S):
                        kind, obj = await anext(events)
                except StopAsyncIteration:
                    return
                _see(watched, kind, obj)


def _fill(call: Call, answer: Object) -> None:
    """Record the resource version and the data of an API response in the `Call` history entry."""
    if call.verb == "list":
        call.revision = int(answer["metadata"]["resourceVersion"])
        items = [item["metadata"] for item in answer["items"]]
        call.found = {m["name"]: int(m["resourceVersion"]) for m in items if m["name"] in NAMES}
    elif call.verb != "delete":
        call.revision = int(answer["metadata"]["resourceVersion"])
        call.value = answer["data"]["value"]


def _see(watched: WatchRecord, kind: str, obj: Object) -> None:
    revision = int(obj["metadata"]["resourceVersion"])
    if kind == "BOOKMARK":
        watched.marked = revision
    elif obj["metadata"]["name"] in NAMES:
        watched.seen.append(
            WatchEvent(kind, obj["metadata"]["name"], revision, obj["data"]["value"])
        )
