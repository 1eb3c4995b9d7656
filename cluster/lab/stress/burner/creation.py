"""The create job: iterations, namespaces, waits, churn and verification."""

from __future__ import annotations

import asyncio
import random
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import count

from cluster.client.paths import resource_of
from cluster.lab.stress import manifests
from cluster.lab.stress.burner.config import Entry, selector, strings
from cluster.lab.stress.burner.execution import REQUESTS_AT_ONCE, Execution, JobFailed
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

PREFIX = "kube-burner.io/"


@dataclass(frozen=True)
class Slot:
    """Identifies one object of a job. `document` is the object's index within its template."""

    iteration: int
    index: int
    replica: int
    document: int


class Creation:
    def __init__(self, execution: Execution) -> None:
        self._execution, self._session, self._job = execution, execution.session, execution.job
        self._fields = execution.job.fields
        self._created: dict[Slot, tuple[Resource, Object]] = {}
        """The resource and identity of each object, oldest first."""
        self._namespaces: list[str] = []
        run = dict.fromkeys((f"{PREFIX}uuid", f"{PREFIX}runid"), execution.config.uuid)
        self._labels = {f"{PREFIX}job": self._job.name, **run}

    async def run(self) -> None:
        iterations = range(self._fields["jobIterations"])
        for iteration in iterations if self._fields["preCreateNamespaces"] else ():
            await self._namespace(self._job.namespace(iteration))
        is_deferred = self._execution.config.settings["waitWhenFinished"]
        waits_at_end = self._fields["waitWhenFinished"] and not is_deferred
        if self._fields["podWait"] and not (self._fields["waitWhenFinished"] or is_deferred):
            for iteration in iterations:
                await self._create(self._render([iteration]), paced=True)
                await self.wait_ready()
        else:
            await self._create(self._render(iterations), paced=True)
        if not self._created:
            self._execution.doubt("no object was created")
            return
        if waits_at_end:
            await self.wait_ready()
        if self._job.churns:
            await self._churn()
        if self._fields["verifyObjects"]:
            await self._verify()

    def _render(self, iterations: Iterable[int]) -> Iterator[tuple[Slot, Object]]:
        for iteration in iterations:
            for index, entry in enumerate(self._job.entries):
                for replica in entry.replicas(iteration):
                    for document, obj in enumerate(entry.objects(iteration, replica)):
                        yield Slot(iteration, index, replica, document), obj

    async def _create(self, objects: Iterable[tuple[Slot, Object]], *, paced: bool) -> None:
        room, previous = asyncio.Semaphore(REQUESTS_AT_ONCE), None
        delay_s = self._fields["jobIterationDelay"] * paced
        async with asyncio.TaskGroup() as group:
            for slot, obj in objects:
                if previous not in (None, slot.iteration):
                    await asyncio.sleep(delay_s)
                previous = slot.iteration
                resource = await self._session.resource(obj["apiVersion"], obj["kind"])
                if resource.namespaced:
                    name = meta.namespace(obj) or self._job.namespace(slot.iteration)
                    obj["metadata"]["namespace"] = name
                    await self._namespace(name)
                await room.acquire()
                await self._execution.throttle()
                task = group.create_task(self._create_one(slot, resource, obj))
                task.add_done_callback(lambda _: room.release())
                if resource == resource_of("namespaces"):
                    await asyncio.wait([task])  # The next objects may belong in this namespace.
        await asyncio.sleep(delay_s)

    async def _namespace(self, name: str) -> None:
        if name not in self._session.namespaces:
            labels = {**self._labels, **strings(self._fields["namespaceLabels"])}
            annotations = strings(self._fields["namespaceAnnotations"])
            await self._session.create_namespace(
                name, {"labels": labels, "annotations": annotations}
            )
            self._namespaces += [name] * (name not in self._namespaces)

    async def _create_one(self, slot: Slot, resource: Resource, obj: Object) -> None:
        numbers = {"index": slot.index, "job-iteration": slot.iteration, "replica": slot.replica}
        labels = self._labels | {PREFIX + name: str(number) for name, number in numbers.items()}
        if resource.namespaced and any(manifests.pod_templates(obj)):
            await self._session.await_account(meta.namespace(obj))
        if stored := await self._session.create(self._execution.calls, resource, obj, labels):
            identity = {
                key: stored["metadata"].get(key, "") for key in ("name", "namespace", "uid")
            }
            self._created[slot] = resource, {"kind": resource.kind, "metadata": identity}

    def _groups(self) -> dict[tuple[int, Resource], list[Slot]]:
        """Group the objects that the job has created by template and resource, oldest first."""
        groups = defaultdict(list)
        for slot, (resource, _) in self._created.items():
            groups[slot.index, resource].append(slot)
        return groups

    def _selector(self, index: int) -> str:
        return selector(self._labels | {f"{PREFIX}index": index})

    async def wait_ready(self) -> None:
        for index, resource in self._groups():
            entry: Entry = self._job.entries[index]
            await self._execution.wait_ready(entry, resource, self._selector(index))

    async def _verify(self) -> None:
        for (index, resource), slots in self._groups().items():
            found = await self._execution.select(resource, self._selector(index))
            uids = {self._created[slot][1]["metadata"]["uid"] for slot in slots}
            if missing := len(uids - {obj["metadata"]["uid"] for obj in found}):
                problem = f"{missing} of {len(slots)} {resource.group_resource} no longer exist"
                if self._fields["errorOnVerify"]:
                    raise JobFailed(problem)
                self._execution.findings.warnings.append(f"job {self._job.name}: {problem}")

    async def _churn(self) -> None:
        churn = self._fields["churnConfig"]
        end_s = time.monotonic() + (churn["duration"] or float("inf"))
        for _ in range(churn["cycles"]) if churn["cycles"] else count():
            slots, namespaces = self._choose(churn["mode"], churn["percent"])
            if not slots:
                self._execution.doubt(f"churn found no {churn['mode']} to replace")
                return
            await self._delete(slots, namespaces)
            await asyncio.sleep(churn["deleteDelay"])
            await self._create(map(self._render_again, slots), paced=bool(namespaces))
            if self._fields["waitWhenFinished"] or self._fields["podWait"]:
                await self.wait_ready()
            await asyncio.sleep(churn["delay"])
            if time.monotonic() >= end_s:
                return

    def _choose(self, mode: str, percent: int) -> tuple[list[Slot], list[str]]:
        """Choose the objects to replace in one churn cycle.

        Depending on `mode`, these are the oldest objects of each kind, or consecutive namespaces
        with all their objects.
        """

        def share(items: Sequence[object]) -> int:
            return min(len(items), max(1, len(items) * percent // 100))

        if mode == "objects":
            groups = [
                g for (i, _), g in self._groups().items() if self._job.entries[i].fields["churn"]
            ]
            return [slot for group in groups for slot in group[: share(group)]], []
        start = random.randint(0, len(self._namespaces) - share(self._namespaces))
        names = self._namespaces[start : start + share(self._namespaces)]
        return [s for s, (_, obj) in self._created.items() if meta.namespace(obj) in names], names

    def _render_again(self, slot: Slot) -> tuple[Slot, Object]:
        objects = self._job.entries[slot.index].objects(slot.iteration, slot.replica)
        return slot, objects[slot.document]

    async def _delete(self, slots: Iterable[Slot], namespaces: Sequence[str]) -> None:
        objects: dict[Resource, list[Object]] = defaultdict(list)
        for name in namespaces:
            found = await self._session.client.find("namespaces", name)
            if found and self._session.owns(found):
                objects[resource_of("namespaces")].append(found)
        for resource, obj in map(self._created.pop, slots):
            if meta.namespace(obj) not in namespaces:
                objects[resource].append(obj)
        await self._execution.delete(objects)

    async def collect_garbage(self) -> None:
        await self._delete([*self._created], self._namespaces)
