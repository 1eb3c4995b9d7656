"""Verdicts on checks follow from the bounds of outages, and are never wrong."""

from __future__ import annotations

import math
import os
import random
from collections import Counter
from typing import Any

import pytest

from cluster.lab.chaos import coverage
from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.observations import Observations
from cluster.lab.chaos.spec.action_types import OnComponents
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.lab.chaos.spec.experiment import Check, read
from cluster.lab.chaos.verdict import judge
from cluster.lab.results.claims import FAILED, PASSED, UNDECIDED

HEAD = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment", "metadata": {"name": "x"}}
BASELINE = read(HEAD | {"spec": {"load": {"clients": 0}, "faults": []}})


def observe(
    check: Check, outages: list[tuple[float, float, bool]], usual_s: float = 0.01, seed: int = 0
) -> CheckHistory:
    """Probe an application whose true outages are (start, end, whether requests hang)."""
    history, now_s = CheckHistory(check), 0.0
    history.usual_s, history.held_before, history.held_at_end = usual_s, True, True
    travel_s = random.Random(seed).uniform(0, usual_s)
    while (
        now_s
        < max([30, *(end_s for _, end_s, _ in outages)]) + 2 * check.period_s + 2 * check.timeout_s
    ):
        problem, took_s = "", usual_s
        for start_s, end_s, hangs in outages:
            if start_s <= now_s + travel_s < end_s:
                problem = "" if hangs else "refused"
                took_s += (end_s - now_s - travel_s) * hangs
        if took_s > check.timeout_s:
            problem, took_s = "timeout", check.timeout_s
        history.record(problem, now_s, ended_s := now_s + took_s)
        now_s += max(took_s, check.period_s)
    history.close(ended_s)
    return history


def result(history: CheckHistory, *faults: dict[str, Any], **more: Any) -> dict[str, Any]:
    row = history.summary()
    row["doubts"] += coverage.unprobed(history, faults)
    seen = Observations(
        0, 60, workloads=(), whole_after_s=0, checks=[row], faults=[*faults], **more
    )
    return judge(BASELINE, seen)


def fault(at_s: float, for_s: float, **more: Any) -> dict[str, Any]:
    about = {"action": "Partition", "place": "spec.faults[0]", "targets": ["db"], "problem": ""}
    return about | {"atSeconds": at_s, "forSeconds": for_s, "tookEffect": True} | more


def test_no_outage_period_or_timeout_gives_a_wrong_verdict() -> None:
    """Invariant: No outage, probe period or timeout gives a wrong Passed or Failed.

    Implemented in `chaos.check_history`, `chaos.coverage`.
    """
    verdicts = Counter[str]()
    for seed in range(int(os.environ.get("RAYKUBE_CASES", "400"))):
        draw = random.Random(seed)
        every_s, timeout_s, limit_s = (math.exp(draw.uniform(-1.5, 3)) for _ in range(3))
        check = Check("db", every_s, timeout_s, limit_s * (draw.random() < 0.85))
        usual_s, outages, now_s = draw.uniform(0, min(timeout_s, 2)) * draw.random() ** 3, [], 0.0
        for _ in range(draw.randrange(4)):
            # Outages with no probe between them are indistinguishable from a single outage.
            start_s = now_s + check.period_s + 2 * usual_s + draw.uniform(0, 5)
            now_s = start_s + limit_s * math.exp(draw.gauss(0, 0.7))
            outages.append((start_s, now_s, bool(check.longest_outage_s) and draw.random() < 0.5))
        longest_s = max((end_s - start_s for start_s, end_s, _ in outages), default=0)
        faults = [fault(start_s, end_s - start_s) for start_s, end_s, _ in outages]
        judged = result(observe(check, outages, usual_s, seed), *faults)
        [row] = judged["checks"]
        assert row["longestOutageSeconds"] - 0.01 <= longest_s, seed
        assert longest_s <= row["longestOutageAtMostSeconds"] + 0.01, seed
        assert judged["verdict"] != (PASSED if longest_s > check.longest_outage_s else FAILED), seed
        verdicts[judged["verdict"]] += 1
    assert 0 < verdicts[UNDECIDED] < min(verdicts[PASSED], verdicts[FAILED]), verdicts


@pytest.mark.parametrize(
    ("check", "outage", "verdict", "reason"),
    [
        (Check("db", 1, 5, 1), (1, 5, True), FAILED, "(limit: 1 s): a probe hung for 4.0 s"),
        (Check("db", 5, 5, 3), (4.5, 5.5, False), PASSED, ""),
        (Check("db", 1, 5, 4), (0.5, 4.4, False), UNDECIDED, "lower its `every` to 0.25s"),
        (Check("db", 30, 5, 0), (3, 15, False), UNDECIDED, "set its `every` to 6s"),
        (Check("db", 0.01, 5, 0), (1.001, 1.3, True), UNDECIDED, "because a probe was slow"),
        (Check("db", 1, 5, 0, failure_threshold=3), (0.5, 2.5, False), PASSED, ""),
        (Check("db", 1, 5, 0, failure_threshold=3), (0.5, 3.5, False), FAILED, "in 3 of"),
        (Check("db", 0.1, 5, math.inf, success_percent=99), (1, 6.2, True), FAILED, "rate of 87"),
        (Check("db", 0.1, 5, math.inf, success_percent=99), (1, 1.2, False), PASSED, ""),
        (Check("db", 1, 5, math.inf, success_percent=99), (1, 2, True), UNDECIDED, "needs 100"),
        (Check("db", 0.1, 5, 0, latency_s={99: 0.2}), (1, 3, True), FAILED, "p99 latency"),
        (Check("db", 0.1, 5, 0, latency_s={90: 0.2}), (1, 3, True), PASSED, ""),
    ],
)
def test_a_verdict_names_the_cause_or_the_setting_to_change(
    check: Check, outage: tuple[float, float, bool], verdict: str, reason: str
) -> None:
    judged = result(observe(check, [outage]), fault(outage[0], outage[1] - outage[0]))
    assert judged["verdict"] == verdict
    assert reason in "".join(judged["reasons"])


@pytest.mark.parametrize(("delay_s", "outages"), [(1.0, 1), (0.5, 0)])
@pytest.mark.parametrize("usual_s", [0.001, 0.025, 0.09])
def test_a_delay_of_one_tcp_retransmission_is_listed_as_an_outage(
    usual_s: float, delay_s: float, outages: int
) -> None:
    """RFC 6298 sets the initial retransmission timeout to 1 s."""
    history = CheckHistory(Check("db", 0.25, 4, 3))
    history.usual_s = usual_s
    history.record("", 0, usual_s)
    history.record("", 0.25, 0.25 + delay_s + usual_s)
    assert len(history.summary()["outages"]) == outages
    assert not history.exceeded


def test_a_retransmission_after_failures_does_not_prove_a_longer_outage() -> None:
    """The server may have been back for most of the time until the retransmission."""
    history = CheckHistory(Check("db", 0.25, 4, 3))
    history.usual_s = 0.01
    history.record("", 0, 0.01)
    for begun_s in (0.25, 2.5):
        history.record("refused", begun_s, begun_s + 0.01)
    history.record("", 2.75, 3.76)
    assert not history.exceeded
    assert "may exceed the limit" in "".join(history.summary()["doubts"])


def test_a_probe_that_still_hangs_is_an_ongoing_outage() -> None:
    history = CheckHistory(Check("db", 1, 60, 2))
    history.record("", 0, 0.1)
    history.waiting_since_s = 1
    assert (history.summary(9)["failing"], history.summary(9)["healthy"]) == (True, [[0, 0.1]])
    history.close(9)
    assert history.exceeded


@pytest.mark.parametrize(("gap_at_s", "verdict"), [(16, UNDECIDED), (8, PASSED)])
def test_an_outage_that_a_gap_in_the_fault_interrupts_cannot_pass(
    gap_at_s: float, verdict: str
) -> None:
    history = observe(Check("db", 1, 5, 20), [(1, 15.9, False), (16.5, 31, False)])
    gap = {"atSeconds": gap_at_s, "forSeconds": 0.5, "targets": ["db"], "cause": "it was replaced"}
    assert result(history, fault(1, 30, gaps=[gap]))["verdict"] == verdict


@pytest.mark.parametrize(("since_s", "verdict"), [(1, UNDECIDED), (20, FAILED)])
def test_only_failures_before_a_side_effect_are_the_applications(
    since_s: float, verdict: str
) -> None:
    harmful = fault(1, 19, sideEffects=[{"atSeconds": since_s, "text": "mmap failed"}])
    judged = result(observe(Check("db", 1, 5, 2), [(2, 12, False)]), harmful)
    assert judged["verdict"] == verdict
    assert "mmap failed" in judged["warnings"][0]


def test_a_slow_recovery_from_a_disk_fault_warns_about_the_speed_of_prepared_volumes() -> None:
    history = observe(Check("db", 1, 5, 2), [(2, 12, False)])
    assert (
        "prepared volume"
        in result(history, fault(1, 3, action="PowerOff"), has_prepared_volumes=True)["warnings"][0]
    )
    assert not result(history, fault(1, 3, action="PowerOff"))["warnings"]


def test_a_pause_may_be_cut_short_by_the_application_but_not_by_another_fault() -> None:
    history = observe(Check("db", 1, 5, 10), [(1, 6, True)])
    pause = fault(1, 20, action="Pause", inForce={"db": [[1, 5]]}, components=["node-0"])
    assert result(history, pause)["verdict"] == PASSED
    assert result(history, pause, fault(4, 0, action="DeletePod"))["verdict"] == UNDECIDED
    for action in (name for name, each in ACTIONS.items() if each.variant(OnComponents)):
        for node, verdict in (("node-0", UNDECIDED), ("node-1", PASSED)):
            other = fault(4, 1, action=action, targets=[node])
            assert result(history, pause, other)["verdict"] == verdict, other


def test_traffic_that_a_paused_kubelet_holds_back_is_not_blamed_on_the_application() -> None:
    history = observe(Check("db", 1, 5, 2), [(5, 15, True)])
    delay = fault(1, 20, action="Network", pods=["shop/db"], components=["node-0"])
    for node, verdict in (("node-0", UNDECIDED), ("node-1", FAILED)):
        assert (
            result(history, delay, fault(5, 10, action="Pause", targets=[node]))["verdict"]
            == verdict
        )


def test_an_outage_is_described_by_its_most_frequent_error() -> None:
    history = CheckHistory(Check("db", 1, 5, 2))
    for second, problem in enumerate(["refused", "status 500", "status 500", "", "reset", ""]):
        history.record(problem, second, second + 0.01)
    assert [each["problem"] for each in history.summary()["outages"]] == ["status 500", "reset"]


@pytest.mark.parametrize(("down_until_s", "warnings"), [(7.5, 1), (4, 0)])
def test_a_check_that_waited_for_the_end_of_a_short_fault_causes_a_warning(
    down_until_s: float, warnings: int
) -> None:
    history = observe(Check("db", 1, 5, 15), [(2, down_until_s, False)])
    judged = result(history, fault(2, 5))
    assert judged["verdict"] == PASSED
    assert ["to test a failover" in text for text in judged["warnings"]] == [True] * warnings


@pytest.mark.parametrize("hangs", [False, True])
@pytest.mark.parametrize("limit_s", [0.5, 3, 15])
def test_a_block_holds_its_fault_until_a_server_without_failover_fails(
    limit_s: float, hangs: bool
) -> None:
    check = Check("db", 1, 5, limit_s)
    for seed in range(20):
        start_s = 2 + seed / 20
        for_s = coverage.remaining_hold_s(observe(check, []), start_s, start_s)
        history = observe(check, [(start_s, start_s + for_s, hangs)], seed=seed)
        assert result(history, fault(start_s, for_s))["verdict"] == FAILED, f"seed {seed}"
