"""Finds pods that keep running although the operator has changed their configuration.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from cluster.lab.operator_tests import snapshots
from cluster.lab.operator_tests.campaigns.oracles import OUTDATED
from cluster.lab.operator_tests.plans import PATTERNS, Fail, Plan, Stop
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.machinery import meta
from cluster.machinery.meta import Object

_KINDS = {"configMap": "ConfigMap", "secret": "Secret"}


class _Use(NamedTuple):
    """A container's use of one key of an object, or of all keys if `key` is empty."""

    kind: str
    name: str
    key: str = ""
    is_refreshed: bool = False
    """Whether the kubelet updates the container's copy, which the application may reload."""


def after_change(found: Snapshot, before: Snapshot) -> Symptom | None:
    """Report variables and `subPath` mounts, which only a new container reads again."""
    details = {text for use, text in _changed_uses(before, found) if not use.is_refreshed}
    if not details or found.unready:
        return None
    title = "a changed configuration does not reach the running pods"
    return Symptom(OUTDATED, title, sorted(details), log=found.log)


def after_fault(plan: Plan, run: Sequence[Snapshot], good: Sequence[Snapshot]) -> Symptom | None:
    """Report the pods that the operator replaces only if there is no fault."""
    if not isinstance(plan, Stop | Fail):  # The other faults can hide a change altogether.
        return None
    actual, usual = (
        dict(use for pair in pairwise(taken) for use in _changed_uses(*pair))
        for taken in (run, good)
    )
    if not (details := [text for use, text in actual.items() if use not in usual]):
        return None
    title = "pods keep their old configuration after the fault"
    return Symptom(PATTERNS[type(plan)], title, details, log=run[-1].log)


def _changed_uses(before: Snapshot, found: Snapshot) -> Iterator[tuple[_Use, str]]:
    earlier = {pod["metadata"]["uid"] for pod in before.pods}
    for pod in found.pods:
        if pod["metadata"]["uid"] not in earlier or pod["status"].get("phase") != "Running":
            continue
        for use in _uses(pod["spec"]):
            place = f"{use.kind} {meta.namespace(pod)}/{use.name}"
            old, new = (_data(each, place, use.key) for each in (before, found))
            if old and new and old != new:
                yield use, f"{snapshots.place(pod)} started before {place} changed"


def _data(snapshot: Snapshot, place: str, key: str) -> Object:
    return {
        path: value
        for path, value in snapshot.objects.get(place, {}).items()
        if (path == f"data.{key}" if key else path.startswith("data."))
    }


def _uses(spec: Object) -> Iterator[_Use]:
    volumes = {volume["name"]: volume for volume in spec.get("volumes", ())}
    for container in spec["containers"]:
        variables = [each.get("valueFrom", {}) for each in container.get("env", ())]
        for field, kind in _KINDS.items():
            for source in (*variables, *container.get("envFrom", ())):
                if reference := source.get(f"{field}KeyRef") or source.get(f"{field}Ref"):
                    yield _Use(kind, reference["name"], reference.get("key", ""))
            for mount in container.get("volumeMounts", ()):
                if source := volumes[mount["name"]].get(field):
                    keys = {item["path"]: item["key"] for item in source.get("items", ())}
                    name, path = (
                        source.get("name") or source["secretName"],
                        mount.get("subPath", ""),
                    )
                    yield _Use(kind, name, keys.get(path, path), is_refreshed=not path)
