"""Bisection finds exactly the rejected objects, at a bounded cost."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from random_cases import cases

from cluster.machinery import isolation

KEYS = [(namespace, number) for namespace in "abc" for number in range(200)]
Key = tuple[str, int]


def search(bad: set[Key], *, is_tool_broken: bool = False) -> tuple[set[Key], int]:
    """Return the rejected keys and the number of checks."""
    checks = []

    async def check(keys: Sequence[Key]) -> str:
        checks.append(keys)
        return "rejected" if is_tool_broken or bad.intersection(keys) else ""

    return {*asyncio.run(isolation.find_rejected(KEYS, lambda key: key[0], check))}, len(checks)


def test_only_the_bad_objects_are_rejected() -> None:
    for random in cases(20):
        bad = {*random.sample(KEYS, 2)}
        assert search(bad)[0] == bad


def test_a_namespace_full_of_bad_objects_costs_few_checks_and_spares_the_others() -> None:
    bad = {key for key in KEYS if key[0] == "a"} | {("c", 7)}
    rejected, checks = search(bad)
    assert rejected == bad
    assert checks < 3 * isolation.CHECKS_PER_NAMESPACE_MAX


def test_no_object_is_blamed_for_a_broken_tool() -> None:
    assert search(set(), is_tool_broken=True) == (set(), 1)


def test_a_rejection_lasts_until_the_object_changes_or_the_retry_is_due() -> None:
    now_s = 0.0
    rejections = isolation.Rejections[str](lambda: now_s)
    rejections.add({"a": "error", "b": "error"}, lambda _key: 1)
    assert rejections.current({"a": 1, "b": 2}.get) == {"a": "error"}
    now_s = isolation.RETRY_S
    assert rejections.current({"a": 1}.get) == {}


def test_a_fair_share_cuts_only_the_largest_demands() -> None:
    assert isolation.fair_share([10, 500, 900], 100) == 45
    assert isolation.fair_share([10, 90], 100) >= 90
