"""What a stress test says of the requests and pods that it has seen."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, cast

import pytest

from cluster.chaos.history import Call
from cluster.chaos.verdict import Observed
from cluster.client import Client
from cluster.stress import faults, profile, verdict
from cluster.stress.load import Load, Plan

PLAN = Plan(pods=3, churn_per_s=1, watchers=0, duration_s=10)


def judged(
    calls: list[Call],
    starts_s: list[float],
    *,
    in_time: bool = True,
    full_s: float | None = 0.5,
    by: str = profile.KUBERNETES,
) -> tuple[str, list[str]]:
    load = Load(cast(Client, None), PLAN)
    load.calls, load.starts_s, load.full_s = calls, starts_s, full_s
    seen = Observed(0.0, 10.0, calls=calls, interrupted=not in_time)
    result: dict[str, Any] = verdict.judge(PLAN, profile.read(by), load, seen)
    return result["verdict"], result["reasons"]


def call(verb: str, took_s: float, outcome: Any = "ok") -> Call:
    return Call(verb, "x", 1.0, returned_s=1.0 + took_s, outcome=outcome, detail="no")


def test_it_passes_if_every_objective_holds() -> None:
    assert judged([call("create", 0.9), call("get", 0.9), call("list", 20.0)], [4.0]) == (
        "Passed",
        [],
    )


def test_what_is_slower_than_its_objective_or_has_failed_is_named() -> None:
    calls = [call("create", 1.5), call("get", 0.1, "failed")]
    said, reasons = judged(calls, [6.0])
    assert said == "Failed"
    assert [reason.partition(" took")[0] for reason in reasons] == [
        "99 of 100 create requests",
        "99 of 100 starts of pods",
        "1 requests failed, the last one: no",
    ]


def test_it_has_not_passed_if_it_was_stopped_or_saw_no_pod_start() -> None:
    assert judged([call("create", 0.1)], [1.0], in_time=False)[0] == "Undecided"
    assert judged([call("create", 0.1)], [])[0] == "Undecided"


def test_the_objectives_are_not_for_the_time_in_which_the_cluster_is_filled() -> None:
    slow = [call("create", 5.0), call("get", 5.0)]
    assert judged(slow, [1.0], full_s=2.0) == ("Passed", [])
    assert judged(slow, [], full_s=None, in_time=False)[0] == "Undecided"
    assert judged([*slow, call("create", 0.1, "failed")], [1.0], full_s=2.0)[0] == "Failed"


def test_a_request_without_an_answer_counts_once_it_is_late() -> None:
    assert judged([call("get", 0.5, "open")], [1.0])[0] == "Passed"
    assert judged([call("get", 8.0, "open")], [1.0])[0] == "Failed"


def test_under_faults_one_of_100_requests_may_fail() -> None:
    good, bad = [call("create", 3.0)] * 99, call("create", 0.1, "failed")
    assert judged([*good, bad], [20.0], by=profile.FAULTS) == ("Passed", [])
    assert judged([*good, bad, bad], [20.0], by=profile.FAULTS)[0] == "Failed"


def test_a_profile_of_ones_own_changes_the_limits_that_it_names(tmp_path: Path) -> None:
    file, head = tmp_path / "mine.yaml", "apiVersion: chaos.raykube.dev/v1alpha1\n"
    file.write_text(head + "kind: StressProfile\nspec: {p99: {get: 50ms}}")
    _, reasons = judged([call("create", 0.1), call("get", 0.1)], [1.0], by=str(file))
    assert reasons == ["99 of 100 get requests took up to 0.10 s; 0.05 s are the objective"]
    file.write_text(head + "kind: StressProfile\nspec: {p99: {gets: 50ms}}")
    with pytest.raises(ValueError, match=r"unknown field .spec.p99.gets"):
        profile.read(str(file))


STRESS = {
    "verdict": "Passed", "reasons": [], "figures": {}, "objectives": [], "begunUnixSeconds": 100,
}  # fmt: skip


def test_a_failed_experiment_fails_the_stress_test_whose_times_its_faults_get() -> None:
    experiment = {"verdict": "Failed", "reasons": ["lost"], "faults": [{"atSeconds": 5}]}
    both = faults.joined(STRESS, {**experiment, "begunUnixSeconds": 130})
    assert (both["verdict"], both["reasons"]) == ("Failed", ["experiment: lost"])
    assert both["faults"] == [{"atSeconds": 35}]


def test_an_experiment_without_a_result_leaves_the_stress_test_undecided() -> None:
    both = faults.joined(STRESS, asyncio.run(faults.run(["false"])))
    assert (both["verdict"], both["figures"]["lostWrites"]) == ("Undecided", None)
