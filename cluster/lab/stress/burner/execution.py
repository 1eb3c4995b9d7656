"""The part that all job types share: rate limits, selection of objects, and waits."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from typing import Any

from cluster.lab.chaos.load.history import Call
from cluster.lab.stress.burner.config import Config, Entry, Job, selector
from cluster.lab.stress.session import Session, timed
from cluster.lab.stress.verdict import Findings
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.token_buckets import TokenBuckets

DEFAULT_QPS, DEFAULT_BURST = 5.0, 10
REQUESTS_AT_ONCE = 32
POLL_S = 0.5
Request = Callable[[], Coroutine[Any, Any, object]]


class JobFailed(Exception):
    """A job has failed. The message becomes the reason for the Failed verdict."""


class Execution:
    """Sends the requests of one kube-burner job at its rate limit, and waits for its objects."""

    def __init__(self, config: Config, job: Job, session: Session, findings: Findings) -> None:
        self.config, self.job, self.session, self.findings = config, job, session, findings
        self.calls: list[Call] = []
        self._qps = job.fields["qps"] or DEFAULT_QPS
        self._bucket = TokenBuckets(job.fields["burst"] or DEFAULT_BURST, self._qps, 1)

    def doubt(self, reason: str) -> None:
        if (text := f"job {self.job.name}: {reason}") not in self.findings.doubts:
            self.findings.doubts.append(text)

    async def throttle(self) -> None:
        while not self._bucket.spend("", time.monotonic()):  # noqa: ASYNC110
            await asyncio.sleep(min(0.05, 1 / self._qps))
        await asyncio.sleep(0)

    async def send_all(self, requests: Iterable[Request]) -> None:
        """Send requests at the job's rate, and wait for their responses."""
        room = asyncio.Semaphore(REQUESTS_AT_ONCE)
        async with asyncio.TaskGroup() as group:
            for request in requests:
                await room.acquire()
                await self.throttle()
                group.create_task(request()).add_done_callback(lambda _: room.release())

    async def select(self, resource: Resource, labels: str, namespace: str = "") -> list[Object]:
        """Return the matching objects. Raises JobFailed."""
        client = self.session.client
        page = await timed(
            self.calls,
            "list",
            resource.plural,
            lambda: client.list(resource, namespace, label_selector=labels),
        )
        if page is None:
            raise JobFailed(f"failed to list {resource.group_resource} with labels {labels}")
        return [*page["items"]]

    async def wait(self, pending: Callable[[], Awaitable[list[Object]]], state: str) -> None:
        """Poll until no object is pending. Raises JobFailed after `maxWaitTimeout`."""
        limit_s = self.job.fields["maxWaitTimeout"] or self.config.settings["timeout"]
        deadline_s = time.monotonic() + limit_s
        while left := await pending():
            if time.monotonic() > deadline_s:
                first = f"{left[0]['kind']} {meta.key(left[0])}"
                raise JobFailed(f"{first} ({len(left)} in all) is not {state} after {limit_s:g} s")
            await asyncio.sleep(POLL_S)

    async def wait_ready(
        self, entry: Entry, resource: Resource, labels: str, namespace: str = ""
    ) -> None:
        """Wait until the objects with these labels are ready.

        If the entry's `waitOptions` select other objects, wait for those objects instead.
        """
        options = entry.fields["waitOptions"]
        if options["kind"]:
            resource = await self.session.resource(options["apiVersion"] or "v1", options["kind"])
            labels, namespace = self.session.selector, ""
        labels = ",".join(filter(None, (labels, selector(options["labelSelector"]))))
        is_ready = entry.is_ready or readiness.TESTS.get(resource.group_kind)
        if not entry.fields["wait"] or not is_ready:
            return
        matched = 0

        async def pending() -> list[Object]:
            nonlocal matched
            matched = len(found := await self.select(resource, labels, namespace))
            return [obj for obj in found if not is_ready(obj)]

        await self.wait(pending, "ready")
        if not matched and (options["kind"] or options["labelSelector"]):
            self.doubt(f"waitOptions matched no {resource.kind}")

    async def delete(self, objects: Mapping[Resource, list[Object]], *, wait: bool = True) -> None:
        """Delete objects of the run, and wait until they are gone."""
        for resource, items in objects.items():

            def request(obj: Object, resource: Resource = resource) -> Request:
                return lambda: self.session.delete(self.calls, resource, obj)

            await self.send_all(map(request, items))

        async def pending() -> list[Object]:
            for resource, obj in [*left]:
                now = await self.session.client.find(resource, meta.name(obj), meta.namespace(obj))
                if now and now["metadata"]["uid"] == obj["metadata"]["uid"]:
                    return [each for _, each in left]
                left.popleft()
            return []

        left = deque((resource, obj) for resource, items in objects.items() for obj in items)
        if wait:
            await self.wait(pending, "deleted")
