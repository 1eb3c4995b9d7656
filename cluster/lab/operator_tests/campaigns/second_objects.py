"""Judges the effects of two custom resources on each other. This module does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator

from cluster.lab.operator_tests import children, snapshots
from cluster.lab.operator_tests.campaigns.oracles import (
    COLLISION,
    DELETION,
    UNHEALTHY,
    Noise,
    kinds,
    new_problems,
    validation_errors,
)
from cluster.lab.operator_tests.definition_file import DELETE, Step
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.machinery import meta, selectors
from cluster.machinery.meta import Object

LONG_NAME = 63
"""The longest name that fits into a label, and to which Helm charts truncate names."""


def after_copy(
    step: Step, found: Snapshot, before: Snapshot, noise: Noise, *, has_inputs: bool = True
) -> Symptom | None:
    """Report a second object that takes from the first one. The two may share objects.

    `has_inputs` is whether the second object has everything that its spec refers to.
    """
    differences, first = noise.compare(before, found), before.example
    if step.verb == DELETE and found.copies:
        subject = "the namespace" if step.kind == "Namespace" else "a second object"
        title = f"a finalizer blocks the deletion of {subject}"
        details = [f"{snapshots.place(obj)} still exists" for obj in found.copies]
        return Symptom(DELETION, title, details, log=found.log)
    if step.verb == DELETE:
        # Objects that the second one leaves behind are found by deleting the example.
        differences = [each for each in differences if each.object in before.objects]
        title = "deleting a second object damages the objects of the first"
        return Symptom(COLLISION, title, (), differences, found.log) if differences else None
    if not first:
        return None
    identity = meta.name(first), meta.namespace(first)

    def mentions(snapshot: Snapshot, name: str) -> int:
        return sum(value in identity for value in snapshot.objects.get(name, {}).values())

    if taken := [
        each
        for each in differences
        if mentions(found, each.object) < mentions(before, each.object) and "*" not in each.object
    ]:
        title = f"a second object takes over {kinds(each.object for each in taken)} objects"
        return Symptom(COLLISION, title, (), taken, found.log)
    if not has_inputs:
        return None
    if len(step.name) >= LONG_NAME and (problems := new_problems(found, before)):
        refusals = validation_errors(problems)
        title = "the operator derives invalid objects from a long name"
        return Symptom(UNHEALTHY, title, refusals, log=found.log) if refusals else None
    if not found.copies or validation_errors(found.refusals.values()):
        return None
    own, other = _children(found, first), _children(found, found.copies[-1])
    if other and (lacking := {obj["kind"] for obj in own} - {obj["kind"] for obj in other}):
        return Symptom(COLLISION, f"a second object gets no {kinds(lacking)}", log=found.log)
    if details := [*_shared_pods(first, own, other)]:
        return Symptom(COLLISION, "a Service selects the pods of a second object", details)
    if details := [*_foreign_references(first, own, other)]:
        return Symptom(COLLISION, "a second object refers to the children of the first", details)
    return None


def _children(found: Snapshot, owner: Object) -> list[Object]:
    uid = owner["metadata"]["uid"]
    return [
        obj
        for obj in found.manifests
        if any(each["uid"] == uid for each in obj["metadata"].get("ownerReferences", ()))
    ]


def _shared_pods(first: Object, own: list[Object], other: list[Object]) -> Iterator[str]:
    chosen = children.spec_texts(first)
    for service in children.of_kind(own, "Service"):
        labels = service["spec"].get("selector") or {}
        if service in other or chosen & {*labels.values()}:
            continue
        if any(
            meta.namespace(obj) == meta.namespace(service)
            and selectors.from_labels(labels).matches(children.pod_labels(obj))
            for obj in children.of_kind(other, *children.WORKLOADS)
        ):
            yield f"{snapshots.place(service)} has the selector {labels}"


def _foreign_references(first: Object, own: list[Object], other: list[Object]) -> Iterator[str]:
    """Yield the uses of the first object's Services and accounts, as with a fixed namespace."""
    own = [obj for obj in own if obj not in other]
    chosen = " ".join(children.spec_texts(first))
    hosts = [f"{meta.name(s)}.{meta.namespace(s)}.svc" for s in children.of_kind(own, "Service")]
    accounts = {meta.key(obj) for obj in children.of_kind(own, "ServiceAccount")}
    for obj in other:
        for path, value in children.fields(obj):
            for host in hosts:
                if re.search(rf"(?<![\w-]){re.escape(host)}", str(value)) and host not in chosen:
                    yield f"{snapshots.place(obj)} has {host} in {path}"
    for binding in children.of_kind(other, *children.BINDINGS):
        for subject in binding.get("subjects") or ():
            if (account := f"{subject.get('namespace')}/{subject['name']}") in accounts:
                yield f"{snapshots.place(binding)} binds ServiceAccount {account}"


def after_change(found: Snapshot, reference: Snapshot, noise: Noise) -> Symptom | None:
    """Report a change of the example that has no effect while a second object does not work."""
    differences = [
        each
        for each in noise.compare(reference, found)
        if each.object in reference.objects and "*" not in each.object
    ]
    title = "a second object that does not work blocks the first"
    return Symptom(COLLISION, title, (), differences, found.log) if differences else None
