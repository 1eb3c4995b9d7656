"""Judges the health of an operator with its unchanged example. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.operator_tests.campaigns import oracles
from cluster.lab.operator_tests.campaigns.cases import EXAMPLE
from cluster.lab.operator_tests.definition_file import OperatorTest
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.results import health
from cluster.lab.results.claims import Claim
from cluster.lab.results.health import Aspect
from cluster.machinery.customresources import definition


def promises_conditions(test: OperatorTest) -> bool:
    schema = definition.schema_of(test.definition["spec"]["versions"][0])
    return "conditions" in schema.get("properties", {}).get("status", {}).get("properties", {})


def claims(test: OperatorTest, run: Outcome) -> Iterator[Claim]:
    """Yield the claims that are not the subject of a finding."""
    [found] = run.snapshots
    if oracles.malfunction(found) or oracles.unhealthy(found, EXAMPLE):
        return
    evidence = {
        Aspect.RESTARTS: "no exit or panic with the example",
        Aspect.REFUSALS: f"none of its {len(run.record.writes)} writes for the example",
        Aspect.ERRORS: "none in its log",
    }
    errors = [each for each in found.problems if each.aspect is Aspect.ERRORS]
    if errors and found.unanswered:
        errors, evidence[Aspect.ERRORS] = [], "none but those about a missing response"
    yield from health.claims(evidence, errors)
    advice = "install what it needs, or ignore its status"
    doubts = [f"{name} is not ready with the example; {advice}" for name in sorted(found.unready)]
    if not (found.objects or found.example.get("status") or test.checks):
        doubts.append("the operator writes neither objects nor a status; add a check of its work")
    status = "the example's status, and " if health.is_ready(found.example) else ""
    yield Claim(Aspect.READINESS.value, f"{status}{len(found.objects)} children", doubts=doubts)
