"""Judges snapshots by rules that hold for every operator. This module does no I/O.

The main rule is that the objects depend only on the current spec. The reference for a spec is the
snapshot of a new cluster in which the example was created with that spec.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.lab.operator_tests import comparison
from cluster.lab.operator_tests.comparison import MISSING, WHOLE, Difference, kind_of
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.operator_tests.plans import PATTERNS, Miss, Plan
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import CLAIM, Snapshot

CRASH, CHURN, LEAK, ROUTE = "crash", "never settles", "leak", "route dependence"
RECOVERY, DELETION, CHECK = "no recovery", "incomplete deletion", "failed check"


class Noise:
    """The fields and names that differ even between equal runs, such as generated passwords."""

    def __init__(self) -> None:
        self.fields: set[tuple[str, str]] = set()
        self.randomly_named_kinds: set[str] = set()

    def learn(self, one: Snapshot, other: Snapshot) -> None:
        differences = comparison.differences(one.objects, other.objects)
        self.fields |= {(each.object, each.field) for each in differences if each.field != WHOLE}
        extra, missing = _extra(differences), _missing(differences)
        self.randomly_named_kinds |= {*map(kind_of, extra)} & {*map(kind_of, missing)}

    def compare(self, expected: Snapshot, found: Snapshot) -> list[Difference]:
        """Return the differences. Whole objects come first, because reports cut long lists."""
        differences = comparison.differences(expected.objects, found.objects)
        return [
            each
            for each in sorted(differences, key=lambda each: each.field != WHOLE)
            if (each.object, each.field) not in self.fields
            and not (each.field == WHOLE and kind_of(each.object) in self.randomly_named_kinds)
        ]

    def describe(self) -> list[str]:
        names = [f"names of {kind} objects" for kind in self.randomly_named_kinds]
        return sorted([*names, *map(" ".join, self.fields)])


def _extra(differences: Sequence[Difference]) -> list[str]:
    return [each.object for each in differences if each.field == WHOLE and each.found]


def _missing(differences: Sequence[Difference]) -> list[str]:
    return [each.object for each in differences if each.field == WHOLE and each.expected]


def _kinds(places: Iterable[str]) -> str:
    return ", ".join(sorted({*map(kind_of, places)}))


def _areas(differences: Sequence[Difference]) -> str:
    """Name the parts of objects that differ, coarsely enough that one bug gets one name."""
    if objects := _extra(differences) + _missing(differences):
        return f"the set of {_kinds(objects)} objects"
    areas = set()
    for each in differences:
        kind, parts = kind_of(each.object), each.field.partition("[")[0].split(".")
        if kind == "Pod":
            continue  # A pod is replaced as a whole, so all of its fields have the same cause.
        is_opaque = parts[0] not in ("metadata", "spec")
        depth = 4 if parts[:2] == ["spec", "template"] else 1 if is_opaque else 2
        areas.add(f"{kind} {'.'.join(parts[:depth])}")
    return ", ".join(sorted(areas)) or "a Pod"


def malfunction(found: Snapshot) -> Symptom | None:
    """Report an operator that crashed or did not stop writing."""
    if crash := found.crash:
        where = f"in {crash.location}" if crash.location else f"with {crash.message}"
        return Symptom(CRASH, f"the operator crashes {where}", [crash.message], log=crash.log)
    if found.churning:
        title = f"the operator keeps changing {kind_of(found.churning)}"
        return Symptom(CHURN, title, [f"{found.churning} never stops changing"], log=found.log)
    return None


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
        title = f"{_kinds(new_kinds or left)} objects are left after the deletion"
        return Symptom(DELETION, title, differences=differences, log=found.log)
    return None


def is_workable(reference: Snapshot, example: Snapshot) -> bool:
    """Return whether a spec works on a new cluster. If not, keeping the old objects is correct."""
    if reference.rejection or malfunction(reference) or (example.objects and not reference.objects):
        return False
    return (
        reference.unready <= example.unready
        and reference.refusals.keys() <= example.refusals.keys()
    )


def after_change(
    found: Snapshot, reference: Snapshot, example: Snapshot, noise: Noise
) -> Symptom | None:
    """Compare the result of a change with the reference for the same spec."""
    if not is_workable(reference, example):
        return None
    differences = noise.compare(reference, found)
    kept_claims = {name for name in _extra(differences) if kind_of(name) == CLAIM}
    differences = [each for each in differences if each.object not in kept_claims]
    unready = sorted(found.unready - reference.unready)
    refused = sorted(found.refusals.keys() - reference.refusals.keys())
    details = [found.refusals[name] for name in refused] + [f"{n} is not ready" for n in unready]
    if _extra(differences) and (found.errors & reference.errors) - example.errors:
        return None  # The operator objects to the spec, and stopped halfway on the new cluster.
    if differences and refused:
        oracle, title = ROUTE, f"the API server refuses the operator's update of {_kinds(refused)}"
    elif extra := _extra(differences):
        oracle, title = LEAK, f"{_kinds(extra)} objects of an earlier spec are never deleted"
    elif differences:
        oracle, title = ROUTE, f"{_areas(differences)} does not follow a change of the spec"
    elif unready:
        oracle, title = RECOVERY, f"{_kinds(unready)} objects stay unready with a spec that works"
    else:
        return None
    return Symptom(oracle, title, details, differences, found.log)


def after_fault(plan: Plan, run: Outcome, good: Outcome, noise: Noise) -> Symptom | None:
    """Compare the end of a run that had a fault with the end of the same steps without one."""
    found, expected = run.snapshots[-1], good.snapshots[-1]
    differences, problems = noise.compare(expected, found), dict[str, str]()
    for name in found.unready - expected.unready:
        problems[name] = "is not ready"
    for name in (*found.objects, *found.claims):
        if (times := run.record.created[name]) > (usual := good.record.created[name]) > 0:
            problems[name] = f"was created {times} times, not {usual}"
    if isinstance(plan, Miss):  # The claims of a spec that the operator never saw do not exist.
        differences = [each for each in differences if kind_of(each.object) != CLAIM]
    else:
        problems |= dict.fromkeys(expected.claims - found.claims, "is missing")
    if found.exists != expected.exists:
        title = f"the object itself is {'not ' * found.exists}deleted after the fault"
    elif differences:
        title = f"{_areas(differences)} is wrong after the fault"
    elif problems:
        title = f"{_kinds(problems)} objects are disrupted by the fault"
    else:
        return None
    details = [f"{name} {problem}" for name, problem in sorted(problems.items())]
    return Symptom(PATTERNS[type(plan)], title, details, differences, found.log)
