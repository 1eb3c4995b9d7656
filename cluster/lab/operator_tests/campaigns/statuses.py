"""Judges the status of a custom resource. This module does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from cluster.lab.operator_tests import comparison, snapshots, status_claims
from cluster.lab.operator_tests.campaigns.oracles import (
    ROUTE,
    UNHEALTHY,
    Noise,
    autoscaled,
    validation_errors,
)
from cluster.lab.operator_tests.comparison import MISSING, Difference
from cluster.lab.operator_tests.definition_file import IgnoreRule
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.lab.results import health
from cluster.machinery.meta import Object

_COMPLAINT = re.compile(
    r"status(\.conditions\.(Ready|Available))?\.(message|reason|(error|failure)\w*)"
)


def _claims(ignore: Sequence[IgnoreRule], found: Snapshot) -> comparison.Fields:
    name = snapshots.place(found.example) if found.example else ""
    claims = status_claims.readiness(found.example).items()
    return {path: value for path, value in claims if not comparison.is_ignored(ignore, name, path)}


def _has_ready_pods(obj: Object) -> bool:
    status = snapshots.status(obj)
    counts = status.get("status.readyReplicas"), status.get("status.numberReady")
    return any(counts) or status.get("status.conditions.Ready") == "True"


def _not_ready(title: str, claims: comparison.Fields, found: Snapshot) -> Symptom | None:
    if not (claims and found.unready) or any(map(_has_ready_pods, found.manifests)):
        return None
    details = [f"{path} is {value}" for path, value in claims.items()]
    details += (f"{name} is not ready" for name in sorted(found.unready))
    return Symptom(UNHEALTHY, title, details, log=found.log)


def false_readiness(ignore: Sequence[IgnoreRule], found: Snapshot) -> Symptom | None:
    """Report a new object that claims to be ready, although none of its pods has ever been."""
    return _not_ready("the status is ready although no pod is", _claims(ignore, found), found)


def missed_failure(
    ignore: Sequence[IgnoreRule], found: Snapshot, starting: Snapshot
) -> Symptom | None:
    """Report claims that waited for the pods at the start, and that outlast the pods' failure."""
    early = _claims(ignore, starting)
    claims = {path: value for path, value in _claims(ignore, found).items() if path not in early}
    return _not_ready("the status stays ready after all pods have become unready", claims, found)


def contradictions(ignore: Sequence[IgnoreRule], found: Snapshot) -> Iterator[Symptom]:
    """Report a status that is wrong for any spec."""
    if not isinstance(status := found.example.get("status"), dict):
        return
    name = snapshots.place(found.example)
    # Some operators append their phases to the list, but clients look up these two by type.
    kinds = [each.get("type") for each in status_claims.conditions(found.example)]
    repeated = [kind for kind in ("Ready", "Available") if kinds.count(kind) > 1]
    if repeated and not comparison.is_ignored(ignore, name, "status.conditions"):
        details = [f"status.conditions has {kind} more than once" for kind in repeated]
        yield Symptom(UNHEALTHY, "the status repeats a condition", details, log=found.log)
    generation = found.example["metadata"].get("generation")
    is_current = generation in (1, status.get("observedGeneration"))
    refusals = validation_errors(found.refusals.values())
    if found.copies or status_claims.OBJECTION.search(str(status)):
        return  # The child may belong to a second object, or another condition reports the error.
    if refusals and is_current and _claims(ignore, found) and health.is_ready(found.example):
        title = "the status is ready although the API server refuses a child"
        yield Symptom(UNHEALTHY, title, refusals, log=found.log)


def erased_status(
    ignore: Sequence[IgnoreRule], found: Snapshot, *references: Snapshot
) -> Symptom | None:
    """Report the fields of the status that are gone, although all references have them."""

    def fields(snapshot: Snapshot) -> set[str]:
        status = snapshot.example.get("status")
        return {*status} - {"kopf"} if isinstance(status, dict) else set()

    if any(each.unready or each.problems or not each.example for each in (found, *references)):
        return None
    name, status = snapshots.place(found.example), references[0].example.get("status", {})
    gone = set.intersection(*map(fields, references)) - fields(found)
    if not (erased := [k for k in gone if not comparison.is_ignored(ignore, name, f"status.{k}")]):
        return None
    differences = [
        Difference(name, f"status.{key}", status[key], MISSING) for key in sorted(erased)
    ]
    return Symptom(ROUTE, "the operator erases a part of the status", (), differences, found.log)


def _present(example: Object) -> comparison.Fields:
    """Flatten a status, including the messages that describe an error and its generation."""
    if not isinstance(status := example.get("status"), dict):
        return {}
    conditions = {str(each.get("type")): each for each in status_claims.conditions(example)}
    fields = snapshots.status(example)
    for path, value in snapshots.leaves(status | {"conditions": conditions}, "status"):
        if _COMPLAINT.fullmatch(path) and status_claims.OBJECTION.search(str(value)):
            fields[path] = value
    if isinstance(observed := status.get("observedGeneration"), int):
        fields["status.observedGeneration"] = observed
    return fields


def stale_status(
    ignore: Sequence[IgnoreRule],
    found: Snapshot,
    reference: Snapshot,
    before: Snapshot,
    noise: Noise,
) -> Symptom | None:
    """Report the values of the status that belong to the previous spec or state."""
    if any(each.unready or each.problems or not each.example for each in (found, reference)):
        return None
    name = snapshots.place(found.example)
    actual, expected, old = (_present(each.example) for each in (found, reference, before))
    if "status.observedGeneration" in expected:
        expected["status.observedGeneration"] = found.example["metadata"].get("generation")
    differences = [
        Difference(name, path, expected.get(path), value)
        for path, value in actual.items()
        if old.get(path) == value != expected.get(path)
        # A zero is as good as no value, and conditions are not usually removed.
        and (path in expected or (value and not re.fullmatch(r"status\.conditions\.[^.]*", path)))
        and path not in noise.status
        and not comparison.is_ignored(ignore, name, path)
    ]
    if not differences or found.claims != reference.claims or noise.compare(reference, found):
        return None
    if any(autoscaled(found)):  # The numbers of replicas may rightly differ.
        return None
    return Symptom(ROUTE, "the status describes an earlier spec", (), differences, found.log)
