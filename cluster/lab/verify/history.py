"""Tracks the objects at the latest revision, with their recent versions and their owners."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from cluster.machinery import meta
from cluster.machinery.meta import Object
from raftstore.types import Event, KeyValue

ROOT = "/registry/"
WINDOW_S = 30.0
"""How long a past state can excuse a controller's action, in simulated seconds."""
ROUNDED_S = 1.0
"""Condition timestamps are rounded to whole seconds."""


@dataclass(frozen=True)
class Change:
    """A change to one object. `old` is None on creation, and `new` is None on deletion."""

    revision: int
    now_s: float
    kind: str
    key: str
    """The store key without its prefix, such as "apps/deployments/default/web"."""
    old: Object | None
    new: Object | None

    @property
    def obj(self) -> Object:
        return self.new or self.old or {}

    @property
    def begins_to_go(self) -> bool:
        """Whether this change deletes the object or marks it for deletion."""
        if self.old is None or is_going(self.old):
            return False
        return self.new is None or is_going(self.new)


@dataclass
class History:
    objects: dict[str, Object] = field(default_factory=dict)
    by_kind: dict[str, dict[str, Object]] = field(default_factory=dict)
    by_uid: dict[str, Object] = field(default_factory=dict)
    """The last state of every object that has existed."""
    children: dict[str, dict[str, Object]] = field(default_factory=dict)
    """By controller UID: the objects that it currently controls, by key."""
    specs: dict[str, deque[tuple[float, Object]]] = field(default_factory=dict)
    """By UID: past specs, each with the time when it was replaced."""
    lost: dict[str, list[float]] = field(default_factory=dict)
    """By controller UID: the times when ready pods were lost without a controller's action."""
    ready_s: dict[str, float] = field(default_factory=dict)
    """By pod UID: when the pod became ready."""
    blamed: set[str] = field(default_factory=set)
    """The UIDs of pods that users have deleted or evicted, or are about to."""

    def load(self, stored: Iterable[KeyValue], now_s: float) -> None:
        """Load the objects that existed before the first change."""
        for entry in stored:
            obj = json.loads(entry.value) if entry.value[:1] == b"{" else {}
            if "metadata" in obj:
                self._take(entry.key.decode().removeprefix(ROOT), None, obj, now_s)

    def changes(self, revision: int, events: Sequence[Event], now_s: float) -> Iterator[Change]:
        """Apply a revision's events one by one, yielding each change before applying the next."""
        for event in events:
            key = event.kv.key.decode().removeprefix(ROOT)
            new = None
            if event.type == "put" and event.kv.value[:1] == b"{":
                new = json.loads(event.kv.value)
            old = self.objects.get(key)
            if (new is None and old is None) or "metadata" not in (new or old or {}):
                continue
            self._take(key, old, new, now_s)
            yield Change(revision, now_s, (new or old or {}).get("kind", ""), key, old, new)

    def _take(self, key: str, old: Object | None, new: Object | None, now_s: float) -> None:
        for obj in (old,) if old is not None else ():
            if (reference := meta.controller_of(obj)) is not None:
                self.children.get(reference["uid"], {}).pop(key, None)
        became = new is not None and new.get("kind") == "Pod" and is_ready(new)
        if new is not None and became and (old is None or not is_ready(old)):
            self.ready_s[new["metadata"]["uid"]] = now_s
        if new is None:
            self.objects.pop(key, None)
            self.by_kind.get((old or {}).get("kind", ""), {}).pop(key, None)
        else:
            self.objects[key] = self.by_uid[new["metadata"]["uid"]] = new
            self.by_kind.setdefault(new.get("kind", ""), {})[key] = new
            if (reference := meta.controller_of(new)) is not None:
                self.children.setdefault(reference["uid"], {})[key] = new
        if old is not None and new is not None and old.get("spec") != new.get("spec"):
            kept = self.specs.setdefault(old["metadata"]["uid"], deque(maxlen=50))
            kept.append((now_s, old.get("spec") or {}))

    def is_available(self, pod: Object, owner: Object, now_s: float) -> bool:
        """Whether a pod has been ready for so long that its controller must consider it
        available.
        """
        needed_s = float(owner["spec"].get("minReadySeconds") or 0)
        return now_s - self.ready_s.get(pod["metadata"]["uid"], now_s) >= needed_s + ROUNDED_S

    def alive(self, uid: str) -> Object | None:
        """Return the object with this UID if it still exists."""
        obj = self.by_uid.get(uid)
        if obj is None:
            return None
        found = self.objects.get(key_of(obj))
        return found if found and found["metadata"]["uid"] == uid else None

    def recent_specs(self, owner: Object, now_s: float) -> list[Object]:
        """Return an owner's current spec, and all specs that it had within the last WINDOW_S
        seconds.
        """
        kept = self.specs.get(owner["metadata"]["uid"], ())
        recent = [spec for until_s, spec in kept if until_s >= now_s - WINDOW_S]
        return [owner["spec"], *recent]

    def of(self, uid: str, kind: str) -> list[Object]:
        """Return the objects of one kind that the owner with this UID controls."""
        return [o for o in self.children.get(uid, {}).values() if o["kind"] == kind]

    def kinds(self, kind: str) -> list[Object]:
        return list(self.by_kind.get(kind, {}).values())

    def note_loss(self, uid: str, now_s: float) -> None:
        self.lost.setdefault(uid, []).append(now_s)

    def losses(self, uid: str, now_s: float, window_s: float = WINDOW_S) -> int:
        return sum(at_s >= now_s - window_s for at_s in self.lost.get(uid, ()))


def key_of(obj: Object) -> str:
    """Return the store key of an object.

    This does not work for resources that are views of others.
    """
    group = obj["apiVersion"].rpartition("/")[0]
    plural = PLURALS.get(obj["kind"], obj["kind"].lower() + "s")
    space = obj["metadata"].get("namespace", "")
    return "/".join(filter(None, (group, plural, space, obj["metadata"]["name"])))


PLURALS = {"EndpointSlice": "endpointslices", "Endpoints": "endpoints"}


def is_going(obj: Object) -> bool:
    return bool(obj["metadata"].get("deletionTimestamp"))


def phase(pod: Object) -> str:
    return str((pod.get("status") or {}).get("phase") or "Pending")


def is_over(pod: Object) -> bool:
    return phase(pod) in ("Succeeded", "Failed")


def is_active(pod: Object) -> bool:
    return not is_going(pod) and not is_over(pod)


def is_ready(pod: Object) -> bool:
    return meta.condition_is(pod, "Ready") and is_active(pod)


def replicas(spec: Object) -> int:
    return int(spec.get("replicas", 1))
