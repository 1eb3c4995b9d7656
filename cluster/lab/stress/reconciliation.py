"""Measures how long an operator takes to make the objects of a set ready."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate

from cluster.client import Client, Informer
from cluster.lab.stress.latencies import OPERATOR, p99, sampled_objective
from cluster.lab.stress.records import Row
from cluster.machinery.cel import CelError, Environment, Program
from cluster.machinery.cel.types import DYN
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

_OBSERVED = "object.status.observedGeneration >= object.metadata.generation"
_READY = "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')"
_IDENTITY = ("name", "namespace", "uid", "resourceVersion")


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


class Reconciliations:
    """Times each object from its create request to the first watch event that shows it ready."""

    def __init__(self, name: str, condition: str, limit_s: float) -> None:
        self.name, self.condition, self.limit_s = name, condition, limit_s
        self._program = compile_condition(condition)
        self._all: list[_Times] = []
        self.backlog: dict[str, _Times] = {}
        """The objects that exist and have not been ready yet, by UID."""
        self.completed = 0
        self._ready_s: dict[str, float] = {}
        self._born_ready, self._error = 0, ""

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
        return {"metadata": metadata, "ready": self._is_ready(obj)}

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

    def created(self, stored: Object, requested_s: float) -> None:
        uid = stored["metadata"]["uid"]
        self._born_ready += self._is_ready(stored)
        self.backlog[uid] = _Times(requested_s)
        self._all.append(self.backlog[uid])
        if uid in self._ready_s:  # The watch event has overtaken the response.
            self._finish(uid, self._ready_s[uid], is_ready=True)

    def deleted(self, uid: str) -> None:
        self._ready_s.pop(uid, None)
        self._finish(uid, time.monotonic(), is_ready=False)

    def _on_event(self, _kind: str, old: Object | None, new: Object | None) -> None:
        obj = new or old or {}
        uid = obj["metadata"]["uid"]
        if obj["ready"]:
            self._finish(uid, self._ready_s.setdefault(uid, time.monotonic()), is_ready=True)
        if new is None:
            self.deleted(uid)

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

    def _during(self, begun_s: float) -> list[_Times]:
        """Return the objects created since `begun_s`, and those that were still waiting then."""
        return [each for each in self._all if (each.ended_s or begun_s) >= begun_s]

    def _samples(self, begun_s: float, now_s: float) -> Iterator[tuple[float, float]]:
        """An object that is not ready contributes its waiting time once that exceeds the limit."""
        for each in self._during(begun_s):
            waited_s = (each.ended_s or now_s) - each.created_s
            if each.is_ready or waited_s > self.limit_s:
                yield each.created_s, waited_s

    def objective(self, begun_s: float, now_s: float) -> Row:
        name, samples = f"{self.name}: p99 reconcile latency", [*self._samples(begun_s, now_s)]
        return sampled_objective(name, OPERATOR, self.limit_s, samples) | {"of": self.name}

    def doubts(self, begun_s: float) -> Iterator[str]:
        if problem := self.problem():
            yield problem
        if self._born_ready:
            text = f"{self._born_ready} objects were ready before an operator could see them"
            yield f"{self.name}: {text}; make `ready` test a field that the operator writes"
        if vanished := sum(
            each.ended_s - each.created_s <= self.limit_s
            for each in self._during(begun_s)
            if each.ended_s and not each.is_ready
        ):
            yield f"{self.name}: another client deleted {vanished} objects before they were ready"

    def measurements(self, begun_s: float, now_s: float) -> Row:
        objects = self._during(begun_s)
        return {
            "name": self.name, "subject": OPERATOR, "about": f"Ready means: {self.condition}",
            "objects": len(objects), "readyObjects": sum(each.is_ready for each in objects),
            "peakBacklog": max((size for _, size in _backlog(objects, now_s)), default=0),
        }  # fmt: skip

    def series(self, begun_s: float, now_s: float) -> Row:
        """Return the values of each second since `begun_s`, for the report's timeline."""
        latencies = defaultdict[int, list[float]](list)
        for at_s, latency_s in self._samples(begun_s, now_s):
            latencies[int(at_s - begun_s)].append(1000 * latency_s)
        ready = Counter(int((e.ended_s or 0) - begun_s) for e in self._all if e.is_ready)
        peaks, current = [0], 0
        for at_s, size in _backlog(self._all, now_s):
            peaks += [current] * (int(at_s - begun_s) + 1 - len(peaks))
            peaks[-1], current = max(peaks[-1], size), size
        return {
            "readyPerSecond": sorted(ready.items()),
            "backlog": [*enumerate(peaks)],
            "p99Milliseconds": [(second, p99(each)) for second, each in sorted(latencies.items())],
        }


def _backlog(objects: list[_Times], now_s: float) -> Iterator[tuple[float, int]]:
    """Yield the time of each change of the backlog, and the backlog's new size."""
    changes = sorted(
        change for each in objects for change in ((each.created_s, 1), (each.ended_s or now_s, -1))
    )
    return zip((at_s for at_s, _ in changes), accumulate(n for _, n in changes), strict=True)
