"""What may differ between the final states of two runs."""

from __future__ import annotations

from typing import Any

from cluster.lab.operator_tests.comparison import ExpectedState, State, differences, state
from cluster.lab.operator_tests.definition_file import IgnoreRule

A, B, C, D = (f"{letter * 8}-0000-0000-0000-000000000000" for letter in "abcd")


def ended(**status: Any) -> State:
    return state([{"kind": "Flow", "metadata": {"name": "x"}, "status": status}])


def test_entries_keyed_by_uid_are_compared_by_value() -> None:
    good = ended(tasks={A: "done", B: "skipped"})
    assert differences(good, ended(tasks={C: "skipped", D: "done"})) == []
    (wrong,) = differences(good, ended(tasks={C: "failed", D: "done"}))
    assert (wrong.expected, wrong.found) == ("skipped", "failed")


def test_children_of_an_ignored_field_may_differ() -> None:
    rule = IgnoreRule(kind="Flow", name="*", field="status.peer")
    expected = ExpectedState([ended(peer={"a": 1}, peers=1)], [rule])
    assert [each.field for each in expected.compare(ended(peer=[2], peers=2))] == ["status.peers"]
