"""What the objects and the log of a program say about its health."""

from __future__ import annotations

import pytest

from cluster.lab.results import health
from cluster.lab.results.claims import decide
from cluster.lab.results.health import Aspect

READY = {"conditions": [{"type": "Ready", "status": "True"}]}


@pytest.mark.parametrize(
    ("status", "aspects", "is_ready"),
    [
        (READY, [], True),
        (READY | {"observedGeneration": 1}, [], False),
        ({"conditions": [{"type": "Ready", "status": False}]}, [Aspect.READINESS], False),
        ({"conditions": [{"type": "PodScheduled", "status": "False"}]}, [Aspect.PENDING], False),
        ({"conditions": ["odd"]}, [], False),
        ("odd", [], False),
    ],
)
def test_readiness_needs_a_current_status(
    status: object, aspects: list[Aspect], is_ready: bool
) -> None:
    obj = {"kind": "Shop", "metadata": {"name": "a", "generation": 2}, "status": status}
    assert ([p.aspect for p in health.of_object(obj)], health.is_ready(obj)) == (aspects, is_ready)


@pytest.mark.parametrize(
    ("line", "verdict"),
    [
        ('E0102 x.go:3] services is forbidden: User "a" cannot create', "Failed"),
        ('{"level":"error","msg":"no luck"}', "Undecided"),
        ("ERROR\nTraceback (most recent call last):\n  File\nValueError: 1", "Undecided"),
        ("ERROR\nTraceback (most recent call last):\n  File\nApiException: (409)", "Passed"),
        ("ERROR the object has been modified", "Passed"),
        ("ERROR harmless", "Passed"),
    ],
)
def test_recurring_errors_prevent_a_pass_unless_they_are_races(line: str, verdict: str) -> None:
    problems = [*health.of_log("it", f"{line} 1\n{line} 2\n", 2, ["harmless"])]
    assert decide(health.claims({Aspect.ERRORS: "none"}, problems))["verdict"] == verdict
