"""The result of an operator test, which has the same form in memory and in `result.json`."""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict

from cluster.lab.results.records import ClaimRecord


class DifferenceRecord(TypedDict):
    object: str
    field: str
    expected: Any
    found: Any


class FindingRecord(TypedDict):
    name: str
    oracle: str
    details: list[str]
    differences: list[DifferenceRecord]
    steps: list[str]
    plan: str
    fault: str
    log: str
    file: str
    trials: list[str]
    # The journals of older releases lack the remaining keys.
    changed: NotRequired[list[str]]
    """The fields whose trials had the symptom."""
    script: NotRequired[str]
    caveat: NotRequired[str]
    """Why the finding may not be a bug. Such a finding does not fail the test."""


class TrialRecord(TypedDict):
    name: str
    verdict: str
    seconds: float
    symptoms: list[str]
    notes: list[str]
    field: str
    effect: str
    affected: str


class PlanRecord(TypedDict):
    plan: str
    pattern: str
    description: str
    verdict: str
    differences: list[str]


class OperatorResult(TypedDict):
    name: str
    file: str
    directory: str
    verdict: str
    """As in other results, but with Found instead of Failed."""
    reasons: list[str]
    claims: list[ClaimRecord]
    warnings: list[str]
    complete: bool
    seconds: int
    unsteady: list[str]
    findings: list[FindingRecord]
    notices: list[FindingRecord]
    """The findings with a caveat."""
    fields: dict[str, str]
    trials: list[TrialRecord]
    possiblePlans: int
    plans: list[PlanRecord]
