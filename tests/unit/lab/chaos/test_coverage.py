"""The periods of faults and probes decide what a run cannot have shown."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.lab.chaos import coverage
from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.spec.experiment import Check


def fault(action: str = "Pause", at_s: float = 10, for_s: float = 5, **fields: Any) -> Any:
    usual = {"action": action, "place": "f", "atSeconds": at_s, "forSeconds": for_s}
    return usual | {"targets": ["shop/web"], "tookEffect": True} | fields


def history(*probes_s: float, usual_s: float = 0, **fields: Any) -> CheckHistory:
    usual = {"name": "c", "every_s": 20, "timeout_s": 5, "longest_outage_s": 0}
    probes = CheckHistory(Check(**usual | fields))
    probes.usual_s = usual_s
    for begun_s in probes_s:
        probes.record("", begun_s, begun_s + usual_s)
    return probes


@pytest.mark.parametrize(
    ("probes", "injected", "advice"),
    [
        (history(0, 12), fault(), ""),
        (history(0, 20), fault(), "set its `every` to 2.5s or less"),
        (history(0, 19), fault(for_s=0), ""),
        (history(0, 21), fault(for_s=0), "set its `every` to 5s or less"),
        (history(10.5), fault(injectionSeconds=1), "set its `every`"),
        (history(15.5), fault(injectionSeconds=1), ""),
        (history(0, usual_s=2.5), fault(), "set its `every`"),
        (history(0, usual_s=2.6), fault(), "because a probe takes 2.6 s"),
        (history(0, every_s=2.5), fault(), "because a probe was slow or the host was busy"),
        (history(0, every_s=2.6), fault(), "set its `every` to 1.3s or less"),
        (history(0), fault(targets=[]), ""),
        (history(at_end=True), fault(), ""),
        (history(0, longest_outage_s=30), fault(), ""),
        (history(0, longest_outage_s=30, success_percent=99), fault(), "was not probed"),
        (history(0, longest_outage_s=30, latency_s={99: 1}), fault(), "was not probed"),
        (history(after_s=10, for_s=5), fault(), "was not probed"),
        (history(after_s=10.1), fault(), ""),
        (history(for_s=14.9), fault(), ""),
    ],
)
def test_a_fault_between_two_probes_is_a_doubt(
    probes: CheckHistory, injected: Any, advice: str
) -> None:
    doubts = [*coverage.unprobed(probes, [injected])]
    assert [advice in text for text in doubts] == ([True] if advice else []), doubts


@pytest.mark.parametrize(
    ("fields", "now_s", "remaining_s"),
    [
        # The limit, two probes of 0.5 s with their intervals, and the lag of a status.
        ({}, 12, 10 + 30 + 2 * (0.25 + 0.5) + 1 - 12),
        ({"after_s": 10}, 12, 30.5),
        ({"longest_outage_s": 120}, 12, 120.5),
        ({"longest_outage_s": 1, "failure_threshold": 2}, 12, 1.5),
        ({}, 100, 0),
        ({"longest_outage_s": 0}, 10, 0),
        ({"longest_outage_s": 121}, 12, 0),
        ({"at_end": True}, 12, 0),
        ({"after_s": 11}, 12, 0),
        ({"for_s": 12}, 12, 0),
    ],
)
def test_a_fault_lasts_until_it_can_exceed_the_allowed_outage(
    fields: dict[str, Any], now_s: float, remaining_s: float
) -> None:
    probes = history(usual_s=0.5, **{"every_s": 0.25, "longest_outage_s": 30} | fields)
    assert coverage.remaining_hold_s(probes, 10, now_s) == remaining_s


def check(start_s: float, end_s: float, **fields: Any) -> Any:
    outage = {"atSeconds": start_s, "untilSeconds": end_s}
    return {"name": "c", "limitSeconds": 30, "broken": False, "outages": [outage]} | fields


@pytest.mark.parametrize(
    ("injected", "result", "warns"),
    [
        (fault(), check(11, 15), True),
        (fault(for_s=0.5), check(10, 11), True),
        (fault(), check(11, 14.9), False),
        (fault(), check(15, 16), False),
        (fault(), check(11, 16, broken=True), False),
        (fault(), check(11, 16, limitSeconds=None), False),
        (fault(), check(11, 16, limitSeconds=5), False),
        (fault(for_s=0), check(9, 16), False),
        (fault(targets=[]), check(11, 16), False),
    ],
)
def test_an_outage_that_only_the_removal_of_a_short_fault_ended_causes_a_warning(
    injected: Any, result: Any, warns: bool
) -> None:
    assert len([*coverage.untested_limits([injected], result)]) == warns


@pytest.mark.parametrize(
    ("end_s", "is_doubted"), [(10.9, False), (11, True), (15, True), (15.1, False)]
)
def test_a_recovery_during_a_gap_of_the_fault_proves_nothing(
    end_s: float, is_doubted: bool
) -> None:
    gap = {"atSeconds": 12, "forSeconds": 2, "targets": ["web"], "cause": "it was new"}
    assert len([*coverage.leaks([fault(gaps=[gap])], [check(10, end_s)])]) == is_doubted
    assert not [*coverage.leaks([fault(gaps=[gap])], [check(10, end_s, limitSeconds=None)])]


PAUSE = fault(for_s=60, inForce={"shop/web": [[10, 20]]}, components=["node-0"])
"""A pause whose pod was replaced after 10 of its 60 s."""


@pytest.mark.parametrize(
    ("other", "is_cause"),
    [
        (fault("DeletePod", 19, 0), True),
        (fault("DeletePod", 21, 0), True),
        (fault("DeletePod", 21.1, 0), False),
        (fault("FailPod", 5, 5), True),
        (fault("FailPod", 4, 5), False),
        (fault("DeletePod", 19, 0, targets=["shop/other"]), False),
        (fault("CPU", 19), False),
        (fault("Kill", 19, 0, targets=["node-0"]), True),
        (fault("Kill", 19, 0, targets=["node-1"]), False),
        (fault("Python", 19, 0, targets=[]), True),
    ],
)
def test_a_fault_that_another_one_has_cut_short_is_a_doubt(other: Any, is_cause: bool) -> None:
    assert len([*coverage.early_lifts(PAUSE, [other])]) == is_cause
    for action in ("CPU", "Kill"):
        assert not [*coverage.early_lifts(PAUSE | {"action": action}, [other])]


RELAYED = fault("Network", pods=["shop/web"], components=["node-0"])


@pytest.mark.parametrize(
    ("faults", "times_s"),
    [
        ([RELAYED, fault("Pause", 12, targets=["node-0"])], [12]),
        ([RELAYED, fault("Pause", 6, targets=["node-0"])], [10]),
        ([RELAYED, fault("Pause", 15, targets=["node-0"])], []),
        ([RELAYED, fault("Pause", 12, targets=["node-1"])], []),
        ([RELAYED, fault("Pause", 12, targets=["node-0"], pods=["shop/node-0"])], []),
        ([RELAYED, fault("CPU", 12, targets=["node-0"])], []),
        ([RELAYED | {"action": "CPU"}, fault("Pause", 12, targets=["node-0"])], []),
        ([RELAYED | {"pods": []}, fault("Pause", 12, targets=["node-0"])], []),
        ([fault(sideEffects=[{"atSeconds": 13, "text": "the relay failed"}])], [13]),
    ],
)
def test_harm_by_the_injection_itself_is_found(faults: list[Any], times_s: list[float]) -> None:
    assert [at_s for at_s, _ in coverage.side_effects(faults)] == times_s
