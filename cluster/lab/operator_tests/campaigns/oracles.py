"""Judges snapshots by rules that hold for every operator. This module does no I/O.

The main rule is that the objects depend only on the current spec. The reference for a spec is the
snapshot of a new cluster in which the example was created with that spec.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from cluster.lab.operator_tests import children, comparison, snapshots, status_claims
from cluster.lab.operator_tests.comparison import MISSING, WHOLE, Difference, kind_of
from cluster.lab.operator_tests.definition_file import DELETE, IgnoreRule, Step
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.operator_tests.plans import PATTERNS, Fail, FailRead, Miss, Old, Plan
from cluster.lab.operator_tests.record import DENIED
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import CLAIM, Snapshot
from cluster.lab.results import health
from cluster.lab.results.health import Aspect
from cluster.machinery import meta
from cluster.machinery.meta import Object

CRASH, CHURN, LEAK, ROUTE = "crash", "never settles", "leak", "route dependence"
RECOVERY, DELETION, CHECK = "no recovery", "incomplete deletion", "failed check"
UNHEALTHY, DRIFT, RESTARTED, COLLISION = "unhealthy", "drift", "restart", "collision"
OUTDATED = "outdated pod"
_LACKING = re.compile(r'Required value|Invalid value: (""|0|null)')
_INVALID = " is invalid: "
"""Separates the object from the causes in the API server's message for status 422."""
_AREAS_MAX = 2


class Noise:
    """The fields and names that differ even between equal runs, such as generated passwords."""

    def __init__(self) -> None:
        self.fields: set[tuple[str, str]] = set()
        self.randomly_named_kinds: set[str] = set()
        self.status: set[str] = set()

    def learn(self, one: Snapshot, other: Snapshot) -> None:
        differences = comparison.differences(one.objects, other.objects)
        self.fields |= {(each.object, each.field) for each in differences if each.field != WHOLE}
        first, second = snapshots.status(one.example), snapshots.status(other.example)
        self.status |= {path for path in first | second if first.get(path) != second.get(path)}
        extra, missing = _extra(differences), _missing(differences)
        self.randomly_named_kinds |= {*map(kind_of, extra)} & {*map(kind_of, missing)}

    def compare(self, expected: Snapshot, found: Snapshot) -> list[Difference]:
        """Return the differences. Whole objects come first, because reports cut long lists."""
        differences = comparison.differences(expected.objects, found.objects)
        skipped = self.fields | {(name, "spec.replicas") for name in autoscaled(found)}
        return [
            each
            for each in sorted(differences, key=lambda each: each.field != WHOLE)
            if (each.object, each.field) not in skipped
            and not (each.field == WHOLE and kind_of(each.object) in self.randomly_named_kinds)
        ]

    def describe(self) -> list[str]:
        names = [f"names of {kind} objects" for kind in self.randomly_named_kinds]
        return sorted([*names, *map(" ".join, self.fields)])


def _extra(differences: Sequence[Difference]) -> list[str]:
    return [each.object for each in differences if each.field == WHOLE and each.found]


def _missing(differences: Sequence[Difference]) -> list[str]:
    return [each.object for each in differences if each.field == WHOLE and each.expected]


def kinds(places: Iterable[str]) -> str:
    return ", ".join(sorted({*map(kind_of, places)}))


def _areas(differences: Sequence[Difference]) -> str:
    """Name the parts of objects that differ, coarsely enough that one bug gets one name."""
    if objects := _extra(differences) + _missing(differences):
        return f"the set of {kinds(objects)} objects"
    areas = set()
    for each in differences:
        kind, parts = kind_of(each.object), each.field.partition("[")[0].split(".")
        if kind == "Pod":
            continue  # A pod is replaced as a whole, so all of its fields have the same cause.
        is_opaque = parts[0] not in ("metadata", "spec")
        depth = 4 if parts[:2] == ["spec", "template"] else 1 if is_opaque else 2
        areas.add(f"{kind} {'.'.join(parts[:depth])}")
    more = " and more" if len(areas) > _AREAS_MAX else ""
    return ", ".join(sorted(areas)[:_AREAS_MAX]) + more or "a Pod"


def malfunction(found: Snapshot) -> Symptom | None:
    """Report an operator that crashed or did not stop writing."""
    if crash := found.crash:
        where = f"in {crash.location}" if crash.location else f"with {crash.message}"
        return Symptom(CRASH, f"the operator crashes {where}", [crash.message], log=crash.log)
    if found.is_spinning:
        title = "the operator repeats writes that change nothing, without a pause"
        return Symptom(CHURN, title, [f"it keeps writing {found.churning}"], log=found.log)
    if found.churning:
        title = f"the operator keeps changing {kind_of(found.churning)}"
        return Symptom(CHURN, title, [f"{found.churning} never stops changing"], log=found.log)
    return None


def unhealthy(found: Snapshot, change: Step) -> Symptom | None:
    """Report a health problem for which a generated value cannot be to blame.

    That holds for the author's own example, for a missing permission, for an invalid object that
    the changed values do not explain, and for a switch of the operator's own, unless the operator
    reports in the status that it objects to the spec.
    """
    fields = dict(snapshots.leaves(change.merge)) if change.merge else {}
    has_objected = bool(found.example) and any(status_claims.problems(found.example))
    is_switch = all(isinstance(value, bool) for value in fields.values()) and not has_objected
    for problem in found.problems:
        is_passed_on = any(f".{path.rpartition('.')[2]}" in problem.text for path in fields)
        is_own_fault = not fields or (is_switch and not is_passed_on)
        kind = kind_of(problem.subject)
        if problem.aspect is Aspect.REFUSALS and DENIED.search(problem.text):
            title = f"the operator lacks a permission for {kind}"
        elif problem.aspect is Aspect.REFUSALS and (
            is_own_fault or _is_unexplained(problem.text, fields, found.example)
        ):
            title = f"the API server refuses the operator's {kind}"
        elif (
            problem.aspect is Aspect.ERRORS and is_own_fault and not health.is_ready(found.example)
        ):
            title = "the operator keeps failing with the same error"
        elif problem.aspect is Aspect.READINESS and not (fields or found.unready):
            title = "the example never becomes ready"
        else:
            continue
        symptom = Symptom(UNHEALTHY, title, [problem.text], log=found.log)
        if "no matches for kind" in problem.text:
            return replace(symptom, caveat="the operator needs a CRD that is not in `install`")
        if problem.aspect is Aspect.READINESS and _has_load_balancer(found):
            return replace(symptom, caveat="no load balancer gives the Service an address")
        return symptom if problem.aspect is Aspect.REFUSALS else with_caveat(symptom, found)
    return None


def _has_load_balancer(found: Snapshot) -> bool:
    services = children.of_kind(found.manifests, "Service")
    return any(service["spec"].get("type") == "LoadBalancer" for service in services)


def validation_errors(messages: Iterable[str]) -> list[str]:
    """Return the messages in which the API server rejects an object as invalid."""
    return [message for message in messages if _INVALID in message]


def _is_unexplained(refusal: str, fields: Mapping[str, Any], example: Object) -> bool:
    """Return whether an object is invalid for another reason than the values that were set."""
    subject, _, causes = refusal.partition(_INVALID)
    if not causes:
        return False
    if example and subject.partition(".")[0] == example["kind"]:
        return True  # The operator has made a valid custom resource invalid.
    if "does not match template" in causes:
        return not any("selector" in path.lower() for path in fields)
    if _LACKING.search(causes) or any(value in (None, "", {}, []) for value in fields.values()):
        return False  # The setting may need another one.
    names = [path.rpartition(".")[2].partition("[")[0] for path in fields]
    words = [*map(str, fields.values()), *names]
    return not any(word.lower() in causes.lower() for word in words)


def with_caveat(symptom: Symptom, found: Snapshot, reference: Snapshot | None = None) -> Symptom:
    """Mark a symptom that may depend on a response which no pod of a test gives.

    If the `reference` got no response either, the operator can build its objects without one. It
    may still need one to remove objects or pods, or stop at that error in every later reconcile.
    """
    is_unneeded = (
        reference and reference.unanswered and symptom.oracle not in (LEAK, DELETION, OUTDATED)
    )
    is_failing = any(problem.aspect is Aspect.ERRORS for problem in found.problems)
    is_blocked = is_failing and not found.has_reacted
    if not found.unanswered or (is_unneeded and not is_blocked):
        return symptom
    title = f"{symptom.title} while the operator waits for a response"
    caveat = f"{found.unanswered}, but simulated pods run nothing; check it on a real cluster"
    return replace(symptom, title=title, caveat=caveat)


def new_problems(found: Snapshot, reference: Snapshot) -> list[str]:
    usual = {problem.aspect for problem in reference.problems}
    return [problem.text for problem in found.problems if problem.aspect not in usual]


def after_input_edit(found: Snapshot, before: Snapshot, noise: Noise) -> Symptom | None:
    """Compare the objects before and after the restart that follows an edit of an input."""
    if not (differences := noise.compare(before, found)):
        return None
    title = "an edit of a referenced object takes effect only after a restart"
    return Symptom(RESTARTED, title, (), differences, found.log)


def after_recreation(found: Snapshot, edited: Snapshot, noise: Noise) -> Symptom | None:
    """Compare a new example with the old one, after an edit of an input that both refer to."""
    if found.problems or edited.problems or not found.objects:
        return None
    if not (differences := [each for each in noise.compare(found, edited) if each.field != WHOLE]):
        return None
    title = "an edit of a referenced object never reaches existing children"
    return Symptom(ROUTE, title, (), differences, found.log)


def after_late_input(found: Snapshot, reference: Snapshot, noise: Noise) -> Symptom | None:
    symptom = after_change(found, reference, reference, noise) if found.exists else None
    title = "the operator does not continue when a referenced object appears"
    return symptom and replace(symptom, oracle=RECOVERY, title=title)


def after_restart(
    found: Snapshot, before: Snapshot, ignore: Sequence[IgnoreRule]
) -> Symptom | None:
    states = (snapshots.exact(each.manifests, ignore) for each in (before, found))
    if differences := comparison.differences(*states):
        title = f"a restart of the idle operator changes {_areas(differences)}"
        return Symptom(RESTARTED, title, (), differences, found.log)
    if problems := new_problems(found, before):
        return Symptom(RESTARTED, "the operator fails after a restart", problems, log=found.log)
    return None


def after_drift(
    step: Step, found: Snapshot, before: Snapshot, noise: Noise, *, has_restarted: bool
) -> Symptom | None:
    place = f"{step.kind.partition('.')[0]} {step.namespace}/{step.name}"
    replicas = step.merge.get("spec", {}).get("replicas")
    actual = found.objects.get(place, {}).get("spec.replicas")
    if place in autoscaled(found) and replicas not in (None, actual):
        title = "the operator undoes the scaling of a workload that has an autoscaler"
        return Symptom(DRIFT, title, [f"{place} was scaled back to {actual}"], log=found.log)
    if not (differences := noise.compare(before, found)):
        return None
    title = (
        "a deleted child is not restored"
        if step.verb == DELETE
        else "an edited child is not restored"
    )
    title += ", even after a restart" if has_restarted else ""
    return Symptom(DRIFT, title, new_problems(found, before), differences, found.log)


def autoscaled(snapshot: Snapshot) -> Iterator[str]:
    """Yield the workloads whose number of replicas belongs to an autoscaler."""
    for obj in children.of_kind(snapshot.manifests, children.AUTOSCALER, "ScaledObject.keda.sh"):
        match obj:
            case {"spec": {"scaleTargetRef": {"name": name} as target}}:
                yield f"{target.get('kind', 'Deployment')} {meta.namespace(obj)}/{name}"


def after_eviction(found: Snapshot, before: Snapshot) -> Symptom | None:
    old, new = (
        sum(pod["status"].get("phase") == "Running" for pod in each.pods)
        for each in (before, found)
    )
    details = [f"{name} is not ready" for name in sorted(found.unready)]
    title = "an evicted pod is not replaced"
    return Symptom(RECOVERY, title, details, log=found.log) if new < old else None


def after_deletion(found: Snapshot, example: Snapshot) -> Symptom | None:
    """Report what outlives the example. Operators keep claims on purpose, to protect data."""
    if found.exists:
        return Symptom(
            DELETION, "a finalizer of the deleted object is never removed", log=found.log
        )
    if left := [name for name in found.objects if kind_of(name) != CLAIM]:
        differences = [Difference(name, WHOLE, MISSING, True) for name in left]
        # What the unchanged example leaves behind has its own finding.
        new_kinds = {*map(kind_of, left)} - {*map(kind_of, example.objects)}
        title = f"{kinds(new_kinds or left)} objects are left after the deletion"
        return Symptom(DELETION, title, differences=differences, log=found.log)
    return None


def is_workable(reference: Snapshot, example: Snapshot) -> bool:
    """Return whether a spec works on a new cluster. If not, keeping the old objects is correct."""
    if reference.rejection or malfunction(reference) or (example.objects and not reference.objects):
        return False
    problems = new_problems(reference, example)
    is_built = len(reference.objects) >= len(example.objects)
    if is_built and not status_claims.has_objection(reference.example):
        problems = [text for text in problems if not status_claims.IN_PROGRESS.search(text)]
    return (
        reference.unready <= example.unready
        and reference.refusals.keys() <= example.refusals.keys()
        and not problems
    )


def after_change(
    found: Snapshot,
    reference: Snapshot,
    example: Snapshot,
    noise: Noise,
    before: Snapshot | None = None,
) -> Symptom | None:
    """Compare the result of a change with the reference for the same spec."""
    if not is_workable(reference, example):
        return None
    differences = noise.compare(reference, found)
    kept_claims = {name for name in _extra(differences) if kind_of(name) == CLAIM}
    differences = [each for each in differences if each.object not in kept_claims]
    specs = [each.example.get("spec") for each in (found, before or found)]
    if not snapshots.mentions(specs, "pullPolicy", ignore_case=True):
        # The API server derives the default from the first image's tag, and then keeps it.
        differences = [each for each in differences if not each.field.endswith(".imagePullPolicy")]
    unready = sorted(found.unready - reference.unready)
    refused = sorted(found.refusals.keys() - reference.refusals.keys())
    details = [found.refusals[name] for name in refused] + [f"{n} is not ready" for n in unready]
    if _extra(differences) and (found.errors & reference.errors) - example.errors:
        return None  # The operator objects to the spec, and stopped halfway on the new cluster.
    if differences and refused:
        oracle, title = ROUTE, f"the API server refuses the operator's update of {kinds(refused)}"
    elif extra := _extra(differences):
        oracle, title = LEAK, f"{kinds(extra)} objects of an earlier spec are never deleted"
    elif differences and not found.has_reacted:
        oracle, title = ROUTE, "the operator ignores a change of the spec"
    elif differences:
        oracle, title = ROUTE, f"{_areas(differences)} does not follow a change of the spec"
    elif unready:
        oracle, title = RECOVERY, f"{kinds(unready)} objects stay unready with a spec that works"
    elif details := new_problems(found, reference):
        oracle, title = RECOVERY, "the operator stays unhealthy with a spec that works"
    else:
        return None
    return Symptom(oracle, title, details, differences, found.log)


def after_fault(plan: Plan, run: Outcome, good: Outcome, noise: Noise) -> Symptom | None:
    """Compare the end of a run that had a fault with the end of the same steps without one."""
    found, expected = run.snapshots[-1], good.snapshots[-1]
    differences, problems = noise.compare(expected, found), dict[str, str]()
    for name in found.unready - expected.unready:
        problems[name] = "is not ready"
    live = {*found.objects, *found.claims}
    if isinstance(plan, Old):  # An old spec makes even a correct operator restore a removed child.
        live &= {*good.snapshots[plan.after - 1].objects, *good.snapshots[plan.after - 1].claims}
    for name in live:
        if (times := run.record.created[name]) > (usual := good.record.created[name]) > 0:
            problems[name] = f"was created {times} times, not {usual}"
    if isinstance(plan, Miss):  # The claims of a spec that the operator never saw do not exist.
        differences = [each for each in differences if kind_of(each.object) != CLAIM]
    else:
        problems |= dict.fromkeys(expected.claims - found.claims, "is missing")
    if isinstance(plan, FailRead):  # The comparison ignores a new password, because it is random.
        secrets = run.record.children.overwritten_secrets - good.record.children.overwritten_secrets
        problems |= dict.fromkeys(secrets, "had its data overwritten")
    if found.exists != expected.exists:
        title = f"the object itself is {'not ' * found.exists}deleted after the fault"
    elif differences:
        title = f"{_areas(differences)} is wrong after the fault"
    elif problems:
        title = f"{kinds(problems)} objects are disrupted by the fault"
    elif new_problems(found, expected):
        title = "the operator stays unhealthy after the fault"
    else:
        return None
    details = [f"{name} {problem}" for name, problem in sorted(problems.items())]
    details += new_problems(found, expected)
    if isinstance(plan, FailRead):
        title = f"the operator mishandles a read that fails with {plan.code}"
    elif isinstance(plan, Fail):  # One missing retry shows differently for each write.
        title = f"the operator does not recover from a write that fails with {plan.code}"
    return Symptom(PATTERNS[type(plan)], title, details, differences, found.log)
