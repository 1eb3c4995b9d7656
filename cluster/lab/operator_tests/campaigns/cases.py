"""Turns changes into scenarios. This module does no I/O."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import reduce

from cluster.lab.operator_tests.campaigns.changes import (
    UNSCHEDULABLE,
    Change,
    Generator,
    patch_between,
)
from cluster.lab.operator_tests.definition_file import DELETE, SET, Step
from cluster.lab.operator_tests.plans import Miss, Old, Plan
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch

EXAMPLE = Step(SET)
_DRAWS_PER_CASE = 20


@dataclass(frozen=True)
class Case:
    name: str
    steps: Sequence[Step]
    plan: Plan | None = None
    change: Change | None = None

    @property
    def is_disturbed(self) -> bool:
        return self.plan is not None or any(step.is_disturbance for step in self.steps)

    def keeping(self, numbers: Sequence[int]) -> Case | None:
        """Return the case with only these steps, or None if it needs one of the others."""
        steps, plan = [self.steps[number - 1] for number in numbers], self.plan
        new = {old: number for number, old in enumerate(numbers, 1)}
        try:
            if isinstance(plan, Old):
                plan = Old(plan.moment, new[plan.view], new[plan.after])
            elif isinstance(plan, Miss):
                plan = Miss(new[plan.first], new[plan.last])
        except KeyError:
            return None
        return replace(self, steps=steps, plan=plan) if steps and steps[0].verb == SET else None


def deletion(example: Object) -> Step:
    return Step(DELETE, example["kind"], meta.name(example), meta.namespace(example))


def of_change(change: Change, example: Object) -> Case:
    """Return steps that make the change in both directions.

    Starting with the changed spec provides its reference without a second cluster.
    """
    changed = Step(SET, merge=change.patch)
    if change.action == UNSCHEDULABLE:
        return Case(change.name, [EXAMPLE, changed, EXAMPLE], change=change)
    update = [Step(SET, merge=change.neighbour), changed] if change.neighbour else []
    return Case(change.name, [changed, *update, EXAMPLE, changed, deletion(example)], change=change)


def combinations(
    changes: Sequence[Change], generator: Generator, example: Object, count: int
) -> Iterator[Case]:
    """Yield up to `count` cases that combine changes of different fields, in a fixed order."""
    draw, names = random.Random(0), set[str]()
    for _ in range(count * _DRAWS_PER_CASE if len(changes) > 1 else 0):
        chosen = draw.sample(changes, min(len(changes), draw.choice((2, 2, 3))))
        patches, name = [each.patch for each in chosen], " + ".join(each.name for each in chosen)
        patch = patch_between(example, reduce(merge_patch.apply, patches, example))
        if name not in names and patch not in patches and generator.stored(patch):
            steps = [Step(SET, merge=each) for each in (patch, *patches, patch)]
            yield Case(name, [*steps, deletion(example)])
            names.add(name)
            if len(names) == count:
                return
