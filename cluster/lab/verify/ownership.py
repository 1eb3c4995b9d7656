"""Checks owner references and garbage collection, and that deleted namespaces are empty."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.verify.history import Change, History, is_going
from cluster.machinery import meta
from cluster.machinery.meta import Object

ASKED_S = 1.0
"""The longest time between a controller's check of an owner and an adoption for it."""


class Ownership:
    """Checks owner references. `removed` holds the keys of the objects that users have deleted."""

    def __init__(self, removed: set[str] | None = None) -> None:
        self.removed = set() if removed is None else removed
        self.asked_s = ASKED_S
        self._gone_namespaces: set[str] = set()
        self._going_s: dict[str, float] = {}
        """By UID: when the object's deletion started."""

    def check(self, change: Change, history: History) -> Iterator[str]:
        if is_going(change.obj) or change.new is None:
            self._going_s.setdefault(change.obj["metadata"]["uid"], change.now_s)
        yield from self._namespace(change, history)
        yield from self._adopted(change)
        if change.old is not None and change.new is not None:
            yield from _controller(change, change.old, change.new)
        if change.kind == "ConfigMap" and change.new is None and change.old is not None:
            yield from self._collected(change, change.old, history)

    def _adopted(self, change: Change) -> Iterator[str]:
        """Check that no object is adopted by an owner that has been terminating for a while."""
        if change.old is None or change.new is None or meta.controller_of(change.old):
            return
        reference = meta.controller_of(change.new)
        going_s = self._going_s.get(reference["uid"]) if reference else None
        if reference is not None and going_s is not None and change.now_s - going_s > self.asked_s:
            yield f"{change.key} was adopted by {reference['name']}, which is being deleted"

    def _collected(self, change: Change, old: Object, history: History) -> Iterator[str]:
        """Check that a garbage-collected object has no owners left, except ones that are being
        deleted.
        """
        references = old["metadata"].get("ownerReferences") or []
        space = history.objects.get(f"namespaces/{meta.namespace(old)}")
        if change.key in self.removed or not references or space is None or is_going(space):
            return
        for reference in references:
            owner = history.alive(reference["uid"])
            if owner is not None and not is_going(owner):
                yield (
                    f"{change.key} was garbage-collected, "
                    f"but its owner {reference['name']} still exists"
                )

    def _namespace(self, change: Change, history: History) -> Iterator[str]:
        if change.kind == "Namespace":
            name = change.obj["metadata"]["name"]
            if change.new is not None:
                self._gone_namespaces.discard(name)
                return
            self._gone_namespaces.add(name)
            left = [
                key for key, obj in history.objects.items()
                if obj["metadata"].get("namespace") == name and obj.get("kind") != "Event"
            ]  # fmt: skip
            if left:
                yield f"namespace {name} was deleted, but still contains {left[:3]}"
        elif change.old is None and meta.namespace(change.obj) in self._gone_namespaces:
            yield f"{change.key} was created in a deleted namespace"


def _controller(change: Change, old: Object, new: Object) -> Iterator[str]:
    before, after = meta.controller_of(old), meta.controller_of(new)
    if old["metadata"]["uid"] != new["metadata"]["uid"]:
        yield f"the UID of {change.key} changed"
    elif before and after and before["uid"] != after["uid"]:
        yield f"{change.key} changed its controller without being released first"
    controllers = [r for r in new["metadata"].get("ownerReferences") or () if r.get("controller")]
    if len(controllers) > 1:
        yield f"{change.key} has {len(controllers)} controllers"


def orphans(history: History) -> Iterator[tuple[str, str]]:
    """Yield the objects whose owners no longer exist. Used at the end of a run."""
    for key, obj in history.objects.items():
        references = obj["metadata"].get("ownerReferences") or ()
        if references and not any(history.alive(r["uid"]) for r in references):
            name = references[0]["name"]
            yield key, f"was not garbage-collected after its owner {name} was deleted"
