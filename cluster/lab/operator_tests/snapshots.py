"""The state after one step, reduced to what must not depend on earlier steps.

This module does no I/O.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.lab.operator_tests import comparison
from cluster.lab.operator_tests.comparison import TIME, WHOLE, State
from cluster.lab.operator_tests.definition_file import IgnoreRule
from cluster.lab.operator_tests.operator_log import Crash
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object

CLAIM = "PersistentVolumeClaim"
_WORKLOADS = ("Pod", "Deployment.apps", "StatefulSet.apps", "DaemonSet.apps", "ReplicaSet.apps")
_BOOKKEEPING = re.compile(
    r"hash|checksum|revision|generation|last-?(applied|handled)|^(pv|volume)\.(beta\.)?kubernetes",
    re.IGNORECASE,
)
"""Matches the labels and annotations in which controllers record an object's history."""
_ASSIGNED = ("spec.nodeName", "spec.volumeName")
_FROM_NODE = "metadata.labels.topology.kubernetes.io/"
"""The API server copies these labels to a pod from whichever node the scheduler chose."""


@dataclass(frozen=True)
class Snapshot:
    objects: State = field(default_factory=dict)
    """The objects that the operator has created since the first step."""
    unready: frozenset[str] = frozenset()
    claims: frozenset[str] = frozenset()
    """All PersistentVolumeClaims that are not being deleted, whichever controller created them."""
    exists: bool = True
    """Whether the example object exists."""
    rejection: str = ""
    """The API server's error, if validation or a webhook rejected the step."""
    refusals: Mapping[str, str] = field(default_factory=dict)
    """See `Record.refusals`."""
    crash: Crash | None = None
    churning: str = ""
    """The object that the operator did not stop changing."""
    errors: frozenset[str] = frozenset()
    """The error lines that the operator logged during the step, without times and IDs."""
    log: str = ""


def place(obj: Object) -> str:
    """Return an object's name as in a `State`."""
    prefix = obj["metadata"].get("generateName")
    name = f"{prefix}*" if prefix and obj["kind"] != CLAIM else meta.name(obj)
    return comparison.mask(f"{obj['kind']} {meta.namespace(obj)}/{name}", {})


def content(objects: Sequence[Object], ignore: Sequence[IgnoreRule]) -> State:
    """Flatten objects without their status, their history and the order of their lists."""
    desired = [
        _canonical(obj | {"status": None}) for obj in objects if obj["kind"] != "ControllerRevision"
    ]
    return {
        name: {
            path: value
            for path, value in fields.items()
            if value != TIME
            and path not in _ASSIGNED
            and not (path.startswith(_FROM_NODE) and comparison.kind_of(name) == "Pod")
            and not comparison.is_ignored(ignore, name, path)
        }
        for name, fields in comparison.state(desired).items()
        if not comparison.is_ignored(ignore, name, WHOLE)
    }


def _canonical(value: Any, key: str = "") -> Any:
    if isinstance(value, list):
        items = [*map(_canonical, value)]
        named = {
            comparison.mask(str(item["name"]), {}): item
            for item in items
            if isinstance(item, dict) and "name" in item
        }
        if len(named) == len(items) and key != "ownerReferences":
            return named
        return sorted(items, key=lambda item: json.dumps(item, sort_keys=True))
    if not isinstance(value, dict):
        return value
    is_metadata = key in ("labels", "annotations")
    children = (
        (name, _canonical(child, name))
        for name, child in value.items()
        if name not in comparison.OWN_LIFE and not (is_metadata and _BOOKKEEPING.search(name))
    )
    return {name: child for name, child in children if child not in (None, {}, [])}


def unready(objects: Sequence[Object], ignore: Sequence[IgnoreRule]) -> Iterator[str]:
    """Yield the workloads whose pods are not all ready."""
    for obj in objects:
        kind = f"{obj['kind']}.{meta.group_version(obj['apiVersion'])[0]}".rstrip(".")
        is_unready = kind in _WORKLOADS and not readiness.TESTS[kind](obj)
        if is_unready and not comparison.is_ignored(ignore, place(obj), "status"):
            yield place(obj)
