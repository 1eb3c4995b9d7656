"""What the objects and the log of a program say about its health."""

from __future__ import annotations

import math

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


def shop(status: object, **metadata: object) -> dict[str, object]:
    return {"kind": "Shop", "metadata": {"name": "a", "generation": 2} | metadata, "status": status}


def unmet(kind: str, **fields: str) -> dict[str, object]:
    return {"conditions": [{"type": kind, "status": "False", **fields}]}


@pytest.mark.parametrize(
    ("obj", "problems"),
    [
        (shop(unmet("Ready", message="m", reason="r")), [("is not ready: m", 1)]),
        (shop(unmet("Available", reason="r")), [("is not ready: r", 1)]),
        (shop(unmet("PodScheduled")), [("is Pending: PodScheduled is not True", math.inf)]),
        (shop(unmet("Ready") | {"phase": "Succeeded"}), []),
        (shop(unmet("Ready"), deletionTimestamp="now"), []),
        (
            shop(READY, deletionTimestamp="now", finalizers=["f"]),
            [("waits for the finalizer f", math.inf)],
        ),
    ],
)
def test_a_problem_names_its_cause(obj: dict, problems: list[tuple[str, float]]) -> None:
    seen = [(each.text.removeprefix("Shop a "), each.excess) for each in health.of_object(obj)]
    assert seen == problems


@pytest.mark.parametrize(
    "status",
    [{"observedGeneration": 2}, {"conditions": [{"type": "Available", "status": "True"}]}],
)
def test_a_current_generation_or_availability_counts_as_ready(status: object) -> None:
    assert health.is_ready(shop(status))


@pytest.mark.parametrize(("count", "times"), [(1, ""), (2, " 2 times")])
def test_restarts_are_described_with_the_last_exit(count: int, times: str) -> None:
    status = {"name": "c", "lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 137}}}
    text = health.of_restarts(shop({}), status, count).text
    assert text == f"container a/c restarted{times} (OOMKilled, exit code 137)"


@pytest.mark.parametrize(
    ("line", "repeats", "count"),
    [
        ("ERROR the object has been modified", 3, 1),
        ("ERROR the object has been modified", 1, 0),
        ("ERROR secret db not found", 3, 0),
        ("ERROR no luck", 3, 0),
    ],
)
def test_a_race_that_never_ends_is_a_problem(line: str, repeats: int, count: int) -> None:
    assert len([*health.of_endless_races("it", f"{line}\n" * repeats, 2, [])]) == count


def test_a_long_line_keeps_its_start_and_its_end() -> None:
    line = "a" * 200 + "b" * 200
    assert health.shortened(line) == line
    assert health.shortened(line.replace("ab", "a-b")) == line.replace("ab", "a ... b")


def test_only_observed_aspects_are_claimed_and_a_lack_of_capacity_is_a_doubt() -> None:
    problems = [health.Problem(Aspect.PENDING, "p", f"pod {number}") for number in range(5)]
    problems += [health.Problem(aspect, "p", "bad") for aspect in (Aspect.ERRORS, Aspect.READINESS)]
    restarts, pending, errors, readiness = health.claims({Aspect.RESTARTS: "none"}, problems)
    assert (restarts.state, readiness.state) == ("proved", "refuted")
    assert pending.doubts == ["pod 0", "pod 1", "pod 2"]
    assert "operator.ignoreErrors" in errors.doubts[1]
