"""Measures how long an operator takes to make the objects of a set ready."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate

from cluster.client import Client, Informer
from cluster.lab.results.health import Aspect, Problem
from cluster.lab.results.records import (
    Objective,
)
from cluster.lab.stress.latencies import OPERATOR, p99, sampled_objective
from cluster.lab.stress.records import (
    Series,
    Subject,
)
from cluster.machinery.cel import CelError, Environment, Program
from cluster.machinery.cel.types import DYN
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

_OBSERVED = "object.status.observedGeneration >= object.metadata.generation"
_READY = "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')"
_IDENTITY = ("name", "namespace", "uid", "resourceVersion", "generation")


def compile_condition(text: str) -> Program:
    """Compile a readiness condition. Raises ValueError."""
    try:
        return Environment({"object": DYN}).compile(text)
    except CelError as error:
        raise ValueError(f"ready: {error}") from None


def default_condition(definition: Object, version: str) -> str:
    """Return the readiness condition that a CRD's status schema implies, or ""."""
    served = next(each for each in definition["spec"]["versions"] if each["name"] == version)
    status = served["schema"]["openAPIV3Schema"].get("properties", {}).get("status", {})
    fields = status.get("properties", {})
    # Without the subresource, each write of the status increments the generation again.
    is_observed = "observedGeneration" in fields and "status" in served.get("subresources", {})
    return " && ".join([_OBSERVED] * is_observed + [_READY] * ("conditions" in fields))


@dataclass(slots=True)
class _Times:
    created_s: float
    ended_s: float | None = None
    """When the object became ready, or was deleted."""
    is_ready: bool = False
    generation: int = 0


class Reconciliations:
    """Times each object from a write request to the first watch event that shows it ready."""

    def __init__(self, name: str, condition: str, limit_s: float) -> None:
        self.name, self.condition, self.limit_s = name, condition, limit_s
        self._program = compile_condition(condition)
        self._all: list[_Times] = []
        self.backlog: dict[str, _Times] = {}
        """The objects that exist and have not been ready yet, by UID."""
        self.completed = 0
        self._finalizations: list[_Times] = []
        self.terminating: dict[str, _Times] = {}
        """The deleted objects that wait for a finalizer, by UID."""
        self._last_ready: dict[str, tuple[int, float]] = {}
        """Each object's latest generation that was ready, and when that was seen."""
        self._born_ready, self._error = 0, ""
        self._updates = self._idle_updates = 0

    async def watch(self, client: Client, resource: Resource, selector: str) -> None:
        """Observe the set's objects until cancelled."""
        informer = Informer(client, resource, label_selector=selector, reduce=self._reduce)
        informer.subscribe(self._on_event)
        informer.start()
        try:
            await asyncio.Event().wait()
        finally:
            await informer.stop()

    def _reduce(self, obj: Object) -> Object:
        metadata = {name: obj["metadata"].get(name, "") for name in _IDENTITY}
        is_held = "deletionTimestamp" in obj["metadata"] and "finalizers" in obj["metadata"]
        return {"metadata": metadata, "ready": self._is_ready(obj), "terminating": is_held}

    def _is_ready(self, obj: Object) -> bool:
        try:
            value = self._program.evaluate({"object": obj})
        except CelError as error:  # This is normal until the operator has written the fields.
            if "status" in obj or not self._error:
                self._error = str(error)
            return False
        if not isinstance(value, bool):
            self._error = f"expected true or false, found {value!r:.40}"
        return value is True

    def written(self, stored: Object, requested_s: float) -> None:
        uid = stored["metadata"]["uid"]
        self._born_ready += self._is_ready(stored)
        self.backlog[uid] = _Times(requested_s, generation=stored["metadata"].get("generation", 0))
        self._all.append(self.backlog[uid])
        self._finish_if_ready(uid)  # The watch event may have overtaken the response.

    def updated(self, stored: Object, requested_s: float, old_generation: int) -> None:
        """Time an update, unless it has left the operator nothing to do."""
        self._updates += 1
        if stored["metadata"].get("generation", 0) == old_generation and self._is_ready(stored):
            self._idle_updates += 1
        else:
            self.written(stored, requested_s)

    def ready_generation(self, uid: str) -> int:
        return self._last_ready.get(uid, (0, 0.0))[0]

    def deleted(self, uid: str) -> None:
        self._last_ready.pop(uid, None)
        self._finish(uid, time.monotonic(), is_ready=False)

    def _on_event(self, _kind: str, old: Object | None, new: Object | None) -> None:
        obj, now_s = new or old or {}, time.monotonic()
        uid = obj["metadata"]["uid"]
        if obj["ready"]:
            self._last_ready[uid] = obj["metadata"]["generation"] or 0, now_s
            self._finish_if_ready(uid)
        if new is None:
            self.deleted(uid)
            if times := self.terminating.pop(uid, None):
                times.ended_s, times.is_ready = now_s, True
        elif obj["terminating"] and uid not in self.terminating:
            self.terminating[uid] = _Times(now_s)
            self._finalizations.append(self.terminating[uid])

    def _finish_if_ready(self, uid: str) -> None:
        generation, at_s = self._last_ready.get(uid, (-1, 0.0))
        times = self.backlog.get(uid)
        if times and generation >= times.generation and at_s >= times.created_s:
            self._finish(uid, at_s, is_ready=True)

    def _finish(self, uid: str, at_s: float, *, is_ready: bool) -> None:
        if times := self.backlog.pop(uid, None):
            times.ended_s, times.is_ready = at_s, is_ready
            self.completed += is_ready

    def problem(self) -> str:
        """Explain why no object has become ready, or return "" if one has."""
        if self.completed or not self._all:
            return ""
        text = f"none of {len(self._all)} objects satisfied `{self.condition}`"
        cause = f" ({self._error})" * bool(self._error)
        return f"{self.name}: {text}{cause}; check that the operator runs, and the set's `ready`"

    def objective(self, begun_s: float, now_s: float) -> Objective:
        samples = _samples(_during(self._all, begun_s), self.limit_s, now_s)
        name = f"{self.name}: p99 reconcile latency"
        return sampled_objective(name, OPERATOR, self.limit_s, samples) | {"of": self.name}

    def finalization(self, limit_s: float, begun_s: float, now_s: float) -> Iterator[Objective]:
        """Yield the objective for deletions, if any has waited for a finalizer."""
        if objects := _during(self._finalizations, begun_s):
            name, samples = (
                f"{self.name}: p99 finalization latency",
                _samples(objects, limit_s, now_s),
            )
            yield sampled_objective(name, OPERATOR, limit_s, samples) | {"of": self.name}

    def overdue_deletions(self, limit_s: float, now_s: float) -> Iterator[Problem]:
        waited_s = max((now_s - each.created_s for each in self.terminating.values()), default=0)
        if waited_s > limit_s:
            text = f"{len(self.terminating)} objects are terminating, one for {waited_s:.1f} s"
            text = f"{self.name}: {text} (p99.finalize: {limit_s:g} s)"
            yield Problem(Aspect.TERMINATING, self.name, text, waited_s / (limit_s or 1))

    def warnings(self) -> Iterator[str]:
        if 0 < self._idle_updates < self._updates:
            yield self._describe_idle_updates()

    def _describe_idle_updates(self) -> str:
        return (
            f"{self.name}: {self._idle_updates} of {self._updates} updates changed neither the "
            "generation nor the readiness, and were not timed; use {{.Update}} in the spec"
        )

    def doubts(self, begun_s: float) -> Iterator[str]:
        if 0 < self._idle_updates == self._updates:
            yield self._describe_idle_updates()
        if problem := self.problem():
            yield problem
        if self._born_ready:
            text = f"{self._born_ready} objects were ready before an operator could see them"
            yield f"{self.name}: {text}; make `ready` test a field that the operator writes"
        if vanished := sum(
            each.ended_s - each.created_s <= self.limit_s
            for each in _during(self._all, begun_s)
            if each.ended_s and not each.is_ready
        ):
            yield f"{self.name}: another client deleted {vanished} objects before they were ready"

    def measurements(self, begun_s: float, now_s: float) -> Subject:
        objects = _during(self._all, begun_s)
        return {
            "name": self.name, "subject": OPERATOR, "about": f"Ready means: {self.condition}",
            "objects": len(objects), "readyObjects": sum(each.is_ready for each in objects),
            "peakBacklog": max((size for _, size in _backlog(objects, now_s)), default=0),
        }  # fmt: skip

    def series(self, begun_s: float, now_s: float) -> Series:
        """Return the values of each second since `begun_s`, for the report's timeline."""
        latencies = defaultdict[int, list[float]](list)
        for at_s, latency_s in _samples(_during(self._all, begun_s), self.limit_s, now_s):
            latencies[int(at_s - begun_s)].append(1000 * latency_s)
        ready = Counter(int((e.ended_s or 0) - begun_s) for e in self._all if e.is_ready)
        peaks, current = [0], 0
        for at_s, size in _backlog(self._all, now_s):
            peaks += [current] * (int(at_s - begun_s) + 1 - len(peaks))
            peaks[-1], current = max(peaks[-1], size), size
        return {
            "readyPerSecond": sorted(ready.items()),
            "backlog": [*enumerate(peaks)],
            "p99Milliseconds": [
                (second, p99(each) or 0) for second, each in sorted(latencies.items())
            ],
        }


def _during(objects: list[_Times], begun_s: float) -> list[_Times]:
    """Return the objects written since `begun_s`, and those that were still waiting then."""
    return [each for each in objects if (each.ended_s or begun_s) >= begun_s]


def _samples(objects: list[_Times], limit_s: float, now_s: float) -> list[tuple[float, float]]:
    """Return the latencies. Unfinished work counts once its waiting time exceeds the limit."""
    waits = ((each, (each.ended_s or now_s) - each.created_s) for each in objects)
    return [(each.created_s, wait_s) for each, wait_s in waits if each.is_ready or wait_s > limit_s]


def _backlog(objects: list[_Times], now_s: float) -> Iterator[tuple[float, int]]:
    """Yield the time of each change of the backlog, and the backlog's new size."""
    changes = sorted(
        change for each in objects for change in ((each.created_s, 1), (each.ended_s or now_s, -1))
    )
    return zip((at_s for at_s, _ in changes), accumulate(n for _, n in changes), strict=True)
