"""The verdict of a stress test, given its requests and pods."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from cluster.lab.chaos.load.history import Call
from cluster.lab.chaos.observations import Observations
from cluster.lab.results.claims import Claim, Counterexample, judgement
from cluster.lab.results.starvation import HostLoad
from cluster.lab.stress import faults, profile, verdict
from cluster.lab.stress.pod_tracker import READY, PodTimes


def call(verb: str, took_s: float, outcome: Any = "ok", at_s: float = 1.0) -> Call:
    return Call(verb, "x", at_s, returned_s=at_s + took_s, outcome=outcome, detail="no")


FAST = [call(verb, 0.1) for verb in ("create", "delete", "get", "list")]


def judged(
    calls: list[Call],
    starts_s: list[float],
    *,
    in_time: bool = True,
    steady_s: float | None = 0.5,
    by: str = profile.KUBERNETES,
) -> tuple[str, list[str]]:
    limits = profile.read(by)
    pods = [PodTimes(profile.PODS, 1.0, {READY: each}) for each in starts_s]
    found = verdict.Findings(pods=pods, steady_s=steady_s)
    found.objectives += verdict.set_objectives(limits.pods(3, 1), calls, found, 10.0)
    seen = Observations(0.0, 10.0, calls=calls, interrupted=not in_time)
    result = verdict.judge(seen, found, limits.failed_percent)
    return result["verdict"], result["reasons"]


def test_a_run_passes_if_every_objective_is_met() -> None:
    assert judged([*FAST, call("create", 0.9), call("list", 8.0)], [4.0]) == ("Passed", [])


def test_missed_objectives_and_failed_requests_are_named() -> None:
    assert judged([*FAST, call("create", 1.5), call("get", 0.1, "failed")], [6.0]) == ("Failed", [
        "p99 create latency: 1.5 s (limit: 1 s)",
        "p99 pod startup latency: 6 s (limit: 5 s)",
        "1 of 6 requests failed, first get x: no",
    ])  # fmt: skip


@pytest.mark.parametrize("missing", FAST, ids=lambda each: each.verb)
def test_an_objective_without_a_sample_is_undecided(missing: Call) -> None:
    reason = f"objective p99 {missing.verb} latency was not measured"
    assert judged([each for each in FAST if each is not missing], [1.0]) == ("Undecided", [reason])


def test_a_run_is_undecided_if_stopped_or_no_pod_started() -> None:
    assert judged(FAST, [1.0], in_time=False)[0] == "Undecided"
    assert judged(FAST, [])[0] == "Undecided"
    assert judged(FAST, [1.0], steady_s=None)[0] == "Undecided"


def test_only_failures_count_while_the_cluster_is_filled() -> None:
    assert judged([*FAST, call("create", 5.0, at_s=0.1)], [1.0]) == ("Passed", [])
    assert judged([*FAST, call("create", 0.1, "failed", at_s=0.1)], [1.0])[0] == "Failed"


def test_a_request_without_a_response_counts_once_it_is_late() -> None:
    assert judged([*FAST, call("get", 0.5, "open")], [1.0])[0] == "Passed"
    assert judged([*FAST, call("get", 8.0, "open")], [1.0])[0] == "Failed"


def test_under_faults_one_percent_of_requests_may_fail() -> None:
    good, bad = [*FAST, *[call("create", 3.0)] * 95], call("create", 0.1, "failed")
    assert judged([*good, bad], [20.0], by=profile.FAULTS) == ("Passed", [])
    assert judged([*good, bad, bad], [20.0], by=profile.FAULTS)[0] == "Failed"


def test_a_profile_changes_the_limits_that_it_names(tmp_path: Path) -> None:
    file, head = tmp_path / "mine.yaml", "apiVersion: chaos.raykube.dev/v1alpha1\n"
    file.write_text(head + "kind: StressProfile\nspec: {p99: {get: 50ms}}")
    assert judged(FAST, [1.0], by=str(file))[1] == ["p99 get latency: 0.1 s (limit: 0.05 s)"]
    file.write_text(head + "kind: StressProfile\nspec: {p99: {gets: 50ms}}")
    with pytest.raises(ValueError, match=r"unknown field .spec.p99.gets"):
        profile.read(str(file))


def test_a_starved_host_excuses_slow_requests_only(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(HostLoad, "slowdown", lambda *_: 20)
    assert judged([*FAST, call("create", 3)], [1.0])[0] == "Undecided"
    assert judged([*FAST, call("create", 0.1, "failed")], [1.0])[0] == "Failed"


STRESS = judgement([Claim("fast", "1 s")]) | {"begunUnixSeconds": 100}


def test_a_failed_experiment_fails_the_stress_test_and_uses_its_time_base() -> None:
    experiment = judgement([Claim("safe", "", [Counterexample("lost")])])
    experiment["faults"] = [{"atSeconds": 5}]
    both = faults.joined(STRESS, {**experiment, "begunUnixSeconds": 130})
    assert (both["verdict"], both["reasons"]) == ("Failed", ["experiment: lost"])
    assert both["faults"] == [{"atSeconds": 35}]


def test_an_experiment_without_a_result_or_a_fault_leaves_the_stress_test_undecided() -> None:
    both = faults.joined(STRESS, asyncio.run(faults.run(["false"])))
    assert (both["verdict"], both["figures"]["lostWrites"]) == ("Undecided", None)
    assert faults.joined(STRESS, STRESS)["verdict"] == "Undecided"
