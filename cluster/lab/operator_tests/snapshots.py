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
from cluster.lab.results.health import Problem
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object

CLAIM = "PersistentVolumeClaim"
CONTROLLERS = ("Deployment.apps", "StatefulSet.apps", "DaemonSet.apps", "ReplicaSet.apps")
BOOKKEEPING = re.compile(
    r"hash|checksum|revision|generation|last-?(applied|handled)|^(pv|volume)\.(beta\.)?kubernetes|"
    r"^kopf\.",
    re.IGNORECASE,
)
"""Matches the labels and annotations in which controllers record an object's history."""
_HISTORY = re.compile(
    r"last|previous|initial|original|first|history|revision|generation|hash|message|reason|kopf|"
    r"\.create",
    re.IGNORECASE,
)
"""Matches the fields of a status that may describe the past."""
_ANY_TIME = re.compile(r"\b\d\d:\d\d:\d\d|\dT\d\d:\d\d|^[12]\d{9}(\d{3}|\.\d+)?$")
"""Matches a time of day, and a Unix time."""
_ASSIGNED = ("spec.nodeName", "spec.volumeName")
_NODE = re.compile(r"(?<![\w-])node-\d\b")
"""Matches the name of a simulated node, to which an operator may pin a scheduled pod."""
_FROM_NODE = "metadata.labels.topology.kubernetes.io/"
"""The API server copies these labels to a pod from whichever node the scheduler chose."""


@dataclass(frozen=True)
class Snapshot:
    objects: State = field(default_factory=dict)
    """The objects that the operator has created since the first step."""
    unready: frozenset[str] = frozenset()
    claims: frozenset[str] = frozenset()
    """All PersistentVolumeClaims that are not being deleted, whichever controller created them."""
    recreated: frozenset[str] = frozenset()
    """The `objects` that were created more than once."""
    exists: bool = True
    """Whether the example object exists."""
    rejection: str = ""
    """The API server's error, if validation or a webhook rejected the step."""
    refusals: Mapping[str, str] = field(default_factory=dict)
    """See `Record.refusals`."""
    crash: Crash | None = None
    churning: str = ""
    """The object that the operator did not stop changing."""
    is_spinning: bool = False
    """Whether those writes have no effect."""
    errors: frozenset[str] = frozenset()
    """The error lines that the operator logged during the step, without times and IDs."""
    log: str = ""
    manifests: Sequence[Object] = ()
    """The `objects` as they are stored."""
    pods: Sequence[Object] = ()
    """The pods that are neither ignored nor being deleted, whichever controller created them."""
    others: Sequence[Object] = ()
    """The objects that children can refer to, but that the operator did not create."""
    example: Object = field(default_factory=dict)
    copies: Sequence[Object] = ()
    """The objects that `copy` steps have created, and that still exist."""
    problems: Sequence[Problem] = ()
    failed_checks: Sequence[str] = ()
    unanswered: str = ""
    """How the operator depended on a pod or a server, although none responds in a test."""
    has_reacted: bool = True
    """Whether the operator sent any request for another kind than the example's."""


def place(obj: Object) -> str:
    """Return an object's name as in a `State`."""
    prefix = obj["metadata"].get("generateName")
    is_generated = prefix and meta.name(obj).startswith(prefix) and obj["kind"] != CLAIM
    name = f"{prefix}*" if is_generated else meta.name(obj)
    return comparison.mask(f"{obj['kind']} {meta.namespace(obj)}/{name}", {})


def kubectl_kind(obj: Object) -> str:
    return f"{obj['kind']}.{meta.group_version(obj.get('apiVersion', 'v1'))[0]}".rstrip(".")


def content(objects: Sequence[Object], ignore: Sequence[IgnoreRule]) -> State:
    """Flatten objects without their status, their history and the order of their lists."""
    desired = [
        _canonical(obj | {"status": None}) for obj in objects if obj["kind"] != "ControllerRevision"
    ]
    return {
        name: {
            path: _NODE.sub("node-*", value) if isinstance(value, str) else value
            for path, value in fields.items()
            if value != TIME
            and path not in _ASSIGNED
            and not (path.startswith(_FROM_NODE) and comparison.kind_of(name) == "Pod")
            and not comparison.is_ignored(ignore, name, path)
        }
        for name, fields in comparison.state(desired).items()
        if not comparison.is_ignored(ignore, name, WHOLE)
    }


def _canonical(value: Any, path: str = "") -> Any:
    if isinstance(value, list):
        items = [*map(_canonical, value)]
        named = {
            comparison.mask(str(item["name"]), {}): item
            for item in items
            if isinstance(item, dict) and "name" in item
        }
        if len(named) == len(items) and path != "metadata.ownerReferences.":
            return named
        return sorted(items, key=lambda item: json.dumps(item, sort_keys=True))
    if not isinstance(value, dict):
        return value
    children = (
        (name, _canonical(child, f"{path}{name}."))
        for name, child in value.items()
        if name not in comparison.OWN_LIFE and not _is_bookkeeping(path, name)
    )
    return {name: child for name, child in children if child not in (None, {}, [])}


def _is_bookkeeping(path: str, name: str) -> bool:
    is_metadata = f".{path}".endswith((".labels.", ".annotations."))
    return bool(
        is_metadata and BOOKKEEPING.search(name) and not comparison.POD_CHECKSUM.match(path + name)
    )


def exact(objects: Sequence[Object], ignore: Sequence[IgnoreRule]) -> State:
    """Flatten objects for a comparison within one run, in which random values must not change.

    Times are heartbeats, and the order of lists has no effect, except in a pod template.
    """
    state = State()
    for obj in objects:
        name = f"{obj['kind']} {meta.namespace(obj)}/{meta.name(obj)}"
        fields = {"metadata.uid": obj["metadata"].get("uid")}
        for path, value in leaves(_canonical(obj | {"status": None})):
            if not path.startswith("spec.template.") and not _ANY_TIME.search(str(value)):
                fields[path] = value
        match obj:
            case {"spec": {"template": template}}:
                fields.update(leaves(template, "spec.template"))
        if not comparison.is_ignored(ignore, name, WHOLE):
            state[name] = {
                p: v for p, v in fields.items() if not comparison.is_ignored(ignore, name, p)
            }
    return state


def status(obj: Object) -> comparison.Fields:
    """Flatten the part of a status that describes the present. Conditions are keyed by type."""
    if not isinstance(fields := obj.get("status"), dict):
        return {}
    if isinstance(conditions := fields.get("conditions"), list):
        states = {c.get("type"): c.get("status") for c in conditions if isinstance(c, dict)}
        fields = fields | {"conditions": states}
    return {
        path: value
        for path, value in leaves(_canonical(fields), "status")
        if value != {} and not (_HISTORY.search(path) or _ANY_TIME.search(str(value)))
    }


def mentions(value: Any, word: str, *, ignore_case: bool = False) -> bool:
    """Return whether a word is part of any field name or value inside `value`."""
    texts = (str(part) for leaf in leaves(value) for part in leaf)
    if ignore_case:
        return any(word.lower() in text.lower() for text in texts)
    return any(word in text for text in texts)


def leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict) and value:
        for key, child in value.items():
            yield from leaves(child, f"{path}.{key}" if path else key)
    elif isinstance(value, list) and value:
        for index, child in enumerate(value):
            yield from leaves(child, f"{path}[{index}]")
    else:
        yield path, value


def unready(objects: Sequence[Object], ignore: Sequence[IgnoreRule]) -> Iterator[str]:
    """Yield the workloads whose pods are not all ready."""
    for obj in objects:
        kind = kubectl_kind(obj)
        is_unready = kind in ("Pod", *CONTROLLERS) and not readiness.TESTS[kind](obj)
        if is_unready and not comparison.is_ignored(ignore, place(obj), "status"):
            yield place(obj)
