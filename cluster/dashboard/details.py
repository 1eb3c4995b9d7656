"""Fetches data that only one view needs, such as a log, in the background.

A view never blocks. It receives the last fetched value and its age, and its request triggers the
next fetch.
"""

from __future__ import annotations

import json
import math
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from actors.tasks import Tasks, wait_for
from cluster.client import ClientError
from cluster.client.paths import path, resource_of, with_query
from cluster.dashboard import feed, objects
from cluster.dashboard.api_monitor import ApiMonitor
from cluster.dashboard.commands import CommandFailed, Commands
from cluster.dashboard.state import Freshness
from cluster.machinery import meta
from cluster.machinery.status import ApiError

ENTRIES_MAX, EVENTS_MAX, LOG_LINES, LOG_BYTES = 32, 500, 200, 256 << 10
LOG_TIMEOUT_S = 15.0
API_S, COMMAND_S = 0.4, 2.0
"""The pause between two fetches from the API, and between two that start a process."""


@dataclass
class CachedDetail:
    value: Any = None
    freshness: Freshness = field(default_factory=Freshness)
    due_s: float = 0.0


class Details:
    def __init__(self, api: ApiMonitor, commands: Commands, tasks: Tasks) -> None:
        self._api, self._commands, self._tasks = api, commands, tasks
        self._entries: OrderedDict[tuple[object, ...], CachedDetail] = OrderedDict()

    def pod(self, key: str) -> CachedDetail:
        namespace, name = meta.split_key(key)
        return self._get(("pod", key), API_S, lambda: self._api.client.get("pods", name, namespace))

    def events(self, about: str) -> CachedDetail:
        """Return the events of an object, newest first. See `objects.Event.about`."""
        kind, _, key = about.partition("/")
        namespace, name = meta.split_key(key)

        async def fetch() -> list[objects.Event]:
            selector = f"involvedObject.kind={kind},involvedObject.name={name}"
            page = await self._api.client.list(
                "events", namespace, field_selector=selector, limit=EVENTS_MAX
            )
            return sorted(map(objects.event, page["items"]), key=lambda each: -each.at_s)

        return self._get(("events", about), API_S, fetch)

    def pod_log(self, key: str, container: str, previous: bool) -> CachedDetail:
        namespace, name = meta.split_key(key)
        query: dict[str, str | int | None] = {
            "container": container, "tailLines": LOG_LINES, "limitBytes": LOG_BYTES,
            "previous": "true" if previous else None,
        }  # fmt: skip

        async def fetch() -> str:
            target = with_query(path(resource_of("pods"), namespace, name, "log"), query)
            stream = await self._api.client.stream("GET", target)
            try:
                return (await wait_for(stream.read(), LOG_TIMEOUT_S)).decode(errors="replace")
            finally:
                stream.close()

        return self._get(("log", key, container, previous), API_S, fetch)

    def component_log(self, name: str) -> CachedDetail:
        async def fetch() -> str:
            text = await self._commands.output("logs", name, "--tail", str(LOG_LINES))
            return text[-LOG_BYTES:].decode(errors="replace")

        return self._get(("component", name), COMMAND_S, fetch)

    def result(self, run: str) -> CachedDetail:
        """Return the result of a finished run, which never changes."""

        async def fetch() -> Any:
            return json.loads(await self._commands.output(feed.COMMAND, f"--run={run}"))

        return self._get(("result", run), math.inf, fetch)

    def _get(
        self, key: tuple[object, ...], pause_s: float, fetch: Callable[[], Awaitable[Any]]
    ) -> CachedDetail:
        entry = self._entries.setdefault(key, CachedDetail())
        self._entries.move_to_end(key)
        if len(self._entries) > ENTRIES_MAX:
            self._entries.popitem(last=False)
        if time.time() >= entry.due_s and self._tasks.running < ENTRIES_MAX:
            entry.due_s = math.inf
            self._tasks.run("details", self._fetch(entry, pause_s, fetch))
        return entry

    async def _fetch(
        self, entry: CachedDetail, pause_s: float, fetch: Callable[[], Awaitable[Any]]
    ) -> None:
        wait_s = min(pause_s, COMMAND_S)
        try:
            entry.value = await fetch()
            entry.freshness.succeeded(time.time())
            wait_s = pause_s
        except (ApiError, ClientError, CommandFailed, TimeoutError) as error:
            entry.freshness.problem = str(error) or "the request timed out"
        finally:
            entry.due_s = time.time() + wait_s
