"""What each observation of a run means for its verdict, and what can excuse a failure."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Any

import pytest

from cluster.lab.chaos import verdict
from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.load.history import Call, Write
from cluster.lab.chaos.observations import Observations
from cluster.lab.chaos.observers.pod_lives import PodLives
from cluster.lab.chaos.spec.experiment import Check, read
from cluster.lab.results.claims import FAILED, PASSED, UNDECIDED, Claim, Counterexample
from cluster.lab.results.records import Judgement
from cluster.lab.results.starvation import HostLoad
from cluster.machinery import disk_faults

EXPERIMENT = read(
    {
        "apiVersion": "chaos.raykube.dev/v1alpha1",
        "kind": "Experiment",
        "metadata": {"name": "mine"},
        "spec": {"faults": [{"action": "DeletePod", "target": {"pods": {"selector": "app=web"}}}]},
    }
)
LOADED = replace(EXPERIMENT, load=replace(EXPERIMENT.load, clients=1))
UNLOADED = replace(EXPERIMENT, load=replace(EXPERIMENT.load, clients=0))


class Host(HostLoad):
    """A host that is always slower by the same factor. It records the failures that it sees."""

    def __init__(self, factor: float = 1) -> None:
        super().__init__()
        self.cpus = 4
        self.factor = factor
        self.failures: list[Counterexample] = []

    def slowdown(self, _start_s: float, _end_s: float) -> float:
        return self.factor

    def explain(self, failure: Counterexample) -> str:
        self.failures.append(failure)
        return super().explain(failure)


def fault(**fields: Any) -> Any:
    usual = {"action": "DeletePod", "place": "spec.faults[0]", "atSeconds": 10, "forSeconds": 0}
    return usual | {"targets": ["shop/web"], "tookEffect": True, "problem": ""} | fields


def check(**fields: Any) -> Any:
    usual = CheckHistory(Check("c", 1, 1, 0)).summary()
    return usual | {"answers": 10, "heldBefore": True, "heldAtEnd": True, "doubts": []} | fields


def outage(start_s: float, for_s: float, problem: str = "refused") -> Any:
    period = {"atSeconds": start_s, "forSeconds": for_s, "untilSeconds": start_s + for_s}
    return period | {"problem": problem}


def judge(experiment: Any = UNLOADED, **fields: Any) -> Judgement:
    usual = {"workloads": (), "whole_after_s": 1.0, "faults": [fault()], "host": Host()}
    return verdict.judge(experiment, Observations(100.0, 130.0, **usual | fields))


def evidence_of(result: Judgement, statement: str) -> str:
    [claim] = [each for each in result["claims"] if each["claim"].startswith(statement)]
    return "; ".join(claim["evidence"])


@pytest.mark.parametrize(
    ("fields", "expected", "reason"),
    [
        ({"checks": [check()]}, PASSED, ""),
        ({"checks": [check(heldBefore=False)]}, UNDECIDED, "not probed before and during"),
        ({"checks": [check(answers=0)]}, UNDECIDED, "not probed before and during"),
        ({"checks": [check(heldAtEnd=None)]}, UNDECIDED, "not probed at the end"),
        ({"checks": [check(doubts=["is odd"], answers=0)]}, UNDECIDED, "check c is odd"),
        ({"checks": [check(heldAtEnd=False)]}, FAILED, "does not hold at the end: no result"),
        ({"workloads": None}, UNDECIDED, "unknown whether the workloads recovered"),
        ({"interrupted": True}, UNDECIDED, "stopped before its end"),
        ({"stopped": "too slow", "whole_after_s": 999}, FAILED, "too slow"),
        ({"stopped": "aborted", "checks": [check(exceeded=True)]}, UNDECIDED, "aborted"),
        ({"whole_after_s": EXPERIMENT.component_recovery_s}, PASSED, ""),
        ({"faults": [fault(action="Preempt")], "restarted": ["node-0"]}, PASSED, ""),
        ({"lives": PodLives(restarted=["web"])}, PASSED, ""),
    ],
)
def test_each_observation_has_its_verdict_and_one_reason(
    fields: dict[str, Any], expected: str, reason: str
) -> None:
    result = judge(**fields)
    assert result["verdict"] == expected
    assert [reason in text for text in result["reasons"]] == ([True] if reason else [])


def test_a_check_whose_own_task_has_crashed_does_not_fail_the_application() -> None:
    assert judge(checks=[check(heldAtEnd=False)], crashed=["check"])["verdict"] == UNDECIDED


@pytest.mark.parametrize("action", ["CPU", "Kill"])
def test_only_a_fault_that_can_stop_a_container_explains_its_restart(action: str) -> None:
    result = judge(faults=[fault(action=action)], lives=PodLives(restarted=["web"]))
    assert "pod web restarted" in result["reasons"][0]


def goal(measured: float | None, limit: float, unit: str) -> Any:
    return {"name": "goal", "measured": measured, "limit": limit, "unit": unit, "met": False}


FIRST = outage(11, 3)
TOO_LONG = {
    "violation": FIRST,
    "outages": [FIRST, outage(20, 6, "reset")],
    "limitSeconds": 2,
    "longestOutageSeconds": 6,
}
STABILITY = {"summary": "still failing", "stableSeconds": 0}


@pytest.mark.parametrize(
    ("fields", "text", "excess"),
    [
        (TOO_LONG, "failed for at least 6 s (limit: 2 s): reset", 3),
        ({"violation": FIRST, "failures": 2, "timeouts": 2}, "in 2 of 10 probes: refused", 1),
        ({"violation": FIRST, "failures": 2, "timeouts": 1}, "in 2 of 10 probes", math.inf),
        ({"violation": FIRST, "failures": 10}, "in 10 of 10 probes", math.inf),
        (TOO_LONG | {"failures": 10, "heldAtEnd": False, "lastProblem": "gone"}, "end: gone", 1),
        ({"heldAtEnd": False, "stability": STABILITY | {"excess": 4}}, "still failing", 4),
        ({"heldAtEnd": False, "stability": STABILITY | {"excess": None}}, "failing", math.inf),
        ({"objectives": [goal(96, 99, "%")]}, "has a goal of 96 % (limit: 99 %)", 4),
        ({"objectives": [goal(0, 50, "%")]}, "has a goal of 0 %", 2),
        ({"objectives": [goal(99, 100, "%")]}, "(limit: 100 %)", pytest.approx(1e9)),
        ({"objectives": [goal(3, 2, "s")]}, "has a goal of 3 s (limit: 2 s)", 1.5),
    ],
)
def test_a_failure_of_a_check_says_how_slow_a_host_would_explain_it(
    fields: dict[str, Any], text: str, excess: float
) -> None:
    host = Host()
    assert judge(checks=[check(**fields)], host=host)["verdict"] == FAILED
    [failure] = host.failures
    assert text in failure.text
    assert failure.excess == excess
    period = (11, 14) if "violation" in fields else (0, math.inf)
    assert (failure.start_s, failure.end_s) == period


@pytest.mark.parametrize(
    ("fields", "excess"),
    [
        ({"stopped": "aborted"}, 1),
        ({"whole_after_s": None}, 1),
        ({"unsettled": ["web is not ready"]}, 1),
        ({"workloads": ["a pod was bound twice"]}, math.inf),
    ],
)
def test_a_slow_host_can_explain_a_wait_but_not_a_violation(
    fields: dict[str, Any], excess: float
) -> None:
    host = Host()
    # Without an application, a slow recovery of the components is the run's own failure.
    judge(replace(UNLOADED, faults=()), host=host, **fields)
    assert [each.excess for each in host.failures] == [excess]


@pytest.mark.parametrize(
    ("start_s", "used_s", "expected"),
    [
        (14, 11, FAILED),
        (6, 11, FAILED),
        (14.1, 11, UNDECIDED),
        (5.9, 11, UNDECIDED),
        (10, 10, UNDECIDED),
    ],
)
def test_starvation_is_no_excuse_while_a_fault_uses_most_of_the_cpus(
    start_s: float, used_s: float, expected: str
) -> None:
    burner = fault(atSeconds=start_s, forSeconds=5, evidence={"CPU seconds used": used_s})
    result = judge(checks=[check(**TOO_LONG)], faults=[burner], host=Host(20.04))
    assert (result["verdict"], result["figures"]["hostSlowdown"]) == (expected, 20)


@pytest.mark.parametrize(("harm_s", "expected"), [(14, UNDECIDED), (14.1, FAILED)])
def test_the_application_is_not_blamed_after_the_injection_itself_did_harm(
    harm_s: float, expected: str
) -> None:
    harms = [{"atSeconds": 99, "text": "later"}, {"atSeconds": harm_s, "text": "the relay failed"}]
    result = judge(checks=[check(**TOO_LONG)], faults=[fault(sideEffects=harms)])
    assert result["verdict"] == expected
    assert result["reasons"][-1].endswith("the relay failed") == (expected == UNDECIDED)
    assert len(result["warnings"]) == 2


def test_a_workload_gets_only_its_own_claims() -> None:
    own, other = Claim("own", "read back"), Claim("other", "", [Counterexample("lost")])
    result = judge(claims=[own, other], histories=[{"claims": [own.record()]}])
    assert (result["verdict"], result["histories"][0]["verdict"]) == (FAILED, PASSED)


def test_every_occurrence_of_a_fault_must_have_its_effect() -> None:
    twice = [fault(), fault(atSeconds=20)]
    assert evidence_of(judge(faults=twice), "fault").startswith("2 times, first DeletePod")
    assert "at 10.0 s" in evidence_of(judge(faults=twice), "fault")
    assert evidence_of(judge(), "fault").startswith("DeletePod")
    paused = fault(action="Pause", forSeconds=60, inForce={"shop/web": [[10, 20]]})
    [reason] = judge(faults=[paused, fault(place="other", atSeconds=20)])["reasons"]
    assert "was lifted early" in reason


@pytest.mark.parametrize("fields", [{"unaffected": ["a"], "problem": "no pod"}, {"unaffected": []}])
def test_a_fault_that_failed_for_another_cause_does_not_ask_for_traffic(fields: Any) -> None:
    [reason] = judge(faults=[fault(action="Partition", tookEffect=False, **fields)])["reasons"]
    assert "use the targets" not in reason


@pytest.mark.parametrize(
    ("stable_s", "at_end", "is_shown"), [(1, False, True), (0.9, False, False), (5, True, False)]
)
def test_the_evidence_of_a_check_includes_its_stable_window(
    stable_s: float, at_end: bool, is_shown: bool
) -> None:
    stability = {"summary": "stable", "stableSeconds": stable_s}
    result = judge(checks=[check(stability=stability, atEnd=at_end)])
    assert evidence_of(result, "check c").endswith("; stable") == is_shown
    assert evidence_of(result, verdict.COMPLETE) == "it ran for 30 s"


FLAKY = {"outages": [outage(at_s, 0.1) for at_s in range(5)], "limitSeconds": 9, "failures": 5}
SLOW = {"checks": [check(**TOO_LONG)], "has_prepared_volumes": True}
IDLE = {"claims": [], "timeline": []}
SAVED = {disk_faults.SAVED: 1}


@pytest.mark.parametrize(
    ("fields", "warning"),
    [
        ({"checks": [check(**FLAKY)]}, "failed 5 of 10 probes in short outages"),
        ({"checks": [check(**FLAKY)], "faults": [fault()] * 2}, ""),
        ({"checks": [check(**FLAKY | {"failures": 0})]}, ""),
        ({"checks": [check(**FLAKY | {"limitSeconds": None})]}, ""),
        ({"checks": [check(**FLAKY, broken=True)]}, ""),
        ({"checks": [check(**FLAKY, objectives=[goal(1, 2, "%")])]}, ""),
        (SLOW, "a prepared volume is slow"),
        (SLOW | {"has_prepared_volumes": False}, ""),
        (SLOW | {"checks": [check(**TOO_LONG, heldAtEnd=False)]}, ""),
        (SLOW | {"checks": [check(limitSeconds=2)]}, ""),
        ({"faults": [fault(evidence=SAVED)]}, "had nothing to discard"),
        ({"faults": [fault(evidence=SAVED | {disk_faults.DISCARDED: 1})]}, ""),
        (
            {"faults": [fault(action="KillContainer")] * 2, "histories": [IDLE]},
            "no operation failed",
        ),
        ({"lives": PodLives(retried=["web"])}, "failed to start at first"),
        (
            {
                "checks": [check(limitSeconds=9, outages=[FIRST])],
                "faults": [fault(forSeconds=2)] * 2,
            },
            "to test a failover",
        ),
    ],
)
def test_a_result_warns_about_what_may_mislead(fields: dict[str, Any], warning: str) -> None:
    warnings = judge(**fields)["warnings"]
    assert [warning in text for text in warnings] == ([True] if warning else []), warnings


def test_a_run_without_load_has_no_outage_of_the_api() -> None:
    result = judge()
    assert (result["hasLoad"], result["baseline"]) == (False, False)
    assert result["figures"]["longestOutageSeconds"] is None
    assert not judge(LOADED, not_started=["no image"])["hasLoad"]
    assert judge(LOADED)["hasLoad"]


def write(revision: int, **fields: Any) -> Call:
    usual = {"value": "v", "returned_s": 101.1234, "outcome": "ok", "revision": revision}
    return Call("create", f"object-{revision}", 101.0, **usual | fields)


def test_the_first_lost_write_is_named_before_the_differences_of_members() -> None:
    result = judge(LOADED, calls=[write(7), write(8)], writes=[], differences=["they differ"])
    assert result["reasons"][0].startswith("2 acknowledged writes are lost, first create object-7")
    assert result["reasons"][1] == "they differ"


@pytest.mark.parametrize(
    ("calls", "measured_s"),
    [([write(7)], 0.1234), ([write(7, outcome="failed")], None), ([write(7, server="a")], None)],
)
def test_a_latency_needs_a_response_to_a_client(calls: list[Call], measured_s: Any) -> None:
    experiment = replace(LOADED, p99_latency_s=1)
    result = judge(experiment, calls=calls, writes=[Write(7, "object-7", "v")])
    assert [each["measured"] for each in result["objectives"]] == [measured_s]


def test_only_an_acknowledged_write_shows_that_none_was_lost() -> None:
    calls = [write(7, outcome="failed"), Call("get", "x", 101, returned_s=102, outcome="ok")]
    result = judge(LOADED, calls=calls[:1], writes=None)
    assert result["reasons"][0].startswith("failed to read the store")
    assert result["reasons"][1] == "no write was acknowledged"
    assert "no write was acknowledged" in judge(LOADED, calls=calls, writes=[])["reasons"]


def test_a_run_whose_observations_are_lost_is_undecided_and_has_no_measurement() -> None:
    result = verdict.unjudged("the runner crashed")
    assert (result["verdict"], result["reasons"]) == (UNDECIDED, ["the runner crashed"])
    assert set(result["figures"].values()) == {None}
