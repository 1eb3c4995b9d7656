"""Waits for the state of one object, with a watch."""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections.abc import AsyncIterator, Callable
from functools import partial

from actors.tasks import alongside, wait_for
from cluster.client import Client, ClientError
from cluster.handle import causes
from cluster.handle.session import RETRY_S, Session
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

WAIT_S = 60.0
RECHECK_S = 0.25
"""A user's check may also depend on other state, so it is repeated without a new request."""
_FIRST_READ_S = 15.0
_WATCH_S = 60
"""A watch is renewed after this time, in case its connection has died silently."""


class _Watch:
    def __init__(self, resource: Resource, name: str, namespace: str) -> None:
        self._resource, self._name, self._namespace = resource, name, namespace
        self._changed = asyncio.Event()
        self._latest: Object | None = None
        self._error = "the API server has not responded"

    @contextlib.asynccontextmanager
    async def running(self, client: Client) -> AsyncIterator[None]:
        async with alongside(self._run(client)):
            yield

    async def next(self, timeout_s: float) -> tuple[Object | None, str]:
        """Return the object after a change or the timeout, and why it is unknown, if it is."""
        with contextlib.suppress(TimeoutError):
            await wait_for(self._changed.wait(), timeout_s)
        self._changed.clear()
        return self._latest, self._error

    async def _run(self, client: Client) -> None:
        while True:
            try:
                with contextlib.suppress(TimeoutError):
                    await wait_for(self._follow(client), _WATCH_S)
            except (ApiError, ClientError) as error:
                is_kind_gone = isinstance(error, ApiError) and error.code == 404
                self._set(None, "" if is_kind_gone else str(error))
            await asyncio.sleep(RETRY_S)

    async def _follow(self, client: Client) -> None:
        resource, namespace = self._resource, self._namespace
        if "watch" not in resource.verbs:  # An example is the metrics API.
            self._set(await client.find(resource, self._name, namespace))
            return
        selector = "metadata.name=" + re.sub(r"[\\,=]", r"\\\g<0>", self._name)
        page = await client.list(resource, namespace, field_selector=selector)
        self._set(next(iter(page["items"]), None))
        version = page["metadata"]["resourceVersion"]
        events = client.watch(
            resource, namespace, resource_version=version, field_selector=selector
        )
        async for event, obj in events:
            self._set(None if event == "DELETED" else obj)

    def _set(self, obj: Object | None, error: str = "") -> None:
        self._latest, self._error = obj, error
        self._changed.set()


async def until(
    session: Session,
    resource: Resource,
    name: str,
    namespace: str,
    check: Callable[[Object | None], object],
    timeout_s: float,
    failure: str,
) -> Object:
    """Return the object once it passes `check`, which gets None for a missing object.

    Raises TimeoutError, whose message is `failure` and the cause.
    """
    watch, end_s = _Watch(resource, name, namespace), time.monotonic() + timeout_s
    async with session.enter(watch.running):
        obj, error = await session.call(lambda _: watch.next(_FIRST_READ_S))
        while error or not check(obj):
            if time.monotonic() >= end_s:
                cause = error or await session.call(partial(causes.explain, obj=obj))
                raise TimeoutError(f"{failure}: {cause}")
            obj, error = await session.call(lambda _: watch.next(RECHECK_S))
    return obj or {}
