"""The comparison of a window after the faults with the baseline."""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from paced_requests import paced

from cluster.lab.chaos import stability
from cluster.lab.chaos.baseline import Sample
from cluster.lab.chaos.stability import RequestStability, Stability, Window

WINDOW = Window(first_fault_s=0, faults_end_s=0, start_s=0, deadline_s=30, length_s=15)


def watch(problem_at: Callable[[float], str], baseline: int = 50) -> RequestStability:
    """Probe ten times per second until there is a decision."""
    part = RequestStability(WINDOW, [Sample(-1, -0.99)] * baseline, noun="probe", timeout_s=5)
    now_s = 0.0
    while stability.conclude([part], now_s) is None:
        part.add(Sample(now_s, now_s + 0.01, problem_at(now_s)))
        part.watched_until_s = now_s = now_s + 0.1
    return part


def test_rare_failures_do_not_pass_in_a_lucky_gap() -> None:
    # The gaps grow, and the third is longer than the window.
    moments_s = 10, 22, 40, 60
    part = watch(lambda now_s: "500" * any(0 <= now_s - each < 0.1 for each in moments_s))
    assert part.state == "unknown"
    assert "this may be chance" in part.problem


def watch_latency(before: list[float], after: list[float], clients: int = 1) -> RequestStability:
    """Repeat the latencies `after` in clients that stall together, until there is a decision."""
    baseline = [Sample(begun_s - 100, ended_s - 100) for begun_s, ended_s in paced(before)]
    part = RequestStability(WINDOW, baseline * clients, noun="probe", timeout_s=5)
    for begun_s, ended_s in paced(itertools.cycle(after)):
        for _ in range(clients):
            part.add(Sample(begun_s, ended_s))
        part.watched_until_s = ended_s
        if stability.conclude([part], ended_s) is not None:
            break
    return part


def decide(samples: dict[RequestStability, list[Sample]]) -> list[str]:
    """Add the samples in order of end time until there is a decision, and return the states."""
    parts = list(samples)
    events = [(part, sample) for part in parts for sample in samples[part]]
    for part, sample in sorted(events, key=lambda event: event[1].ended_s):
        part.add(sample)
        part.watched_until_s = sample.ended_s
        if stability.conclude(parts, sample.ended_s) is not None:
            break
    return [part.state for part in parts]


@pytest.mark.parametrize("clients", [1, 64])
@pytest.mark.parametrize("stall_s", [0.85, 2.2, 4])
@pytest.mark.parametrize("latency_s", [0.6, 1, 2.5])
def test_a_stall_in_the_baseline_does_not_hide_a_slowdown(
    latency_s: float, stall_s: float, clients: int
) -> None:
    part = watch_latency([stall_s, *[0.02] * 42], [latency_s], clients)
    assert part.state == "failed"
    before = f"and {clients:,} of {43 * clients:,} before the faults"
    assert part.problem.endswith(f"{before}: they took more than 0.52 s")
    assert part.excess == pytest.approx(latency_s / 0.52)


def test_a_stall_in_the_baseline_does_not_hide_one_slow_replica() -> None:
    assert watch_latency([0.85, *[0.02] * 42], [2.5, 0.02, 0.02]).state == "failed"


@pytest.mark.parametrize("clients", [1, 64])
@pytest.mark.parametrize(
    "latencies",
    [
        pytest.param([4, *[0.02] * 20], id="long stalls fill most of the time"),
        pytest.param([*[1] * 6, *[0.02] * 40], id="delays come in clusters"),
        pytest.param([2, 0.02, 0.02], id="each third request is expensive"),
    ],
)
def test_delays_like_those_of_the_baseline_do_not_disturb(
    latencies: list[float], clients: int
) -> None:
    part = watch_latency(latencies, latencies, clients)
    assert (part.state, part.since_s) == ("stable", 0)


@pytest.mark.parametrize("clients", [1, 3, 64])
def test_a_tail_that_the_baseline_may_have_missed_is_undecided(clients: int) -> None:
    part = watch_latency([1, *[0.02] * 30], [2.5, *[0.02] * 5], clients)
    assert part.state == "unknown"
    assert part.problem.endswith("raise objectives.stableFor or objectives.recovery")


@pytest.mark.parametrize(
    ("stall_s", "latency_s", "state"),
    [(0.02, 1, "failed"), (0.02, 4, "failed"), (0.85, 1.5, "unknown"), (0.85, 2.5, "unknown")],
)
def test_quick_clients_do_not_hide_the_client_of_a_slow_replica(
    stall_s: float, latency_s: float, state: str
) -> None:
    baseline = [Sample(*times) for times in paced([stall_s, *[0.02] * 42])] * 6
    quick = [Sample(*times) for times in paced([0.02] * 900)] * 5
    slow = [Sample(*times) for times in paced([latency_s] * 90)]
    part = RequestStability(WINDOW, baseline, noun="operation", timeout_s=5)
    assert decide({part: quick + slow}) == [state]


@pytest.mark.parametrize(("stall_s", "warns"), [(1, False), (4, True)])
def test_a_pass_says_if_a_slow_baseline_may_hide_a_slowdown(stall_s: float, warns: bool) -> None:
    latencies = [stall_s, *[0.02] * 40]
    summary = watch_latency(latencies, latencies).record()["summary"]
    assert summary.endswith("so latencies below 12 s may go unnoticed") == warns


def test_usual_outliers_do_not_hide_a_hanging_client() -> None:
    """An outlier of the other client ends just before each response of the hanging client."""
    latencies = [*[0.02] * 70, 0.8, 0.02, 0.02]
    baseline = [Sample(*times) for times in paced(latencies)]
    usual = [Sample(*times) for times in paced(latencies * 10)]
    hanging = [Sample(*times) for times in paced([8] * 10)]
    part = RequestStability(WINDOW, baseline, noun="operation", timeout_s=5)
    assert decide({part: usual + hanging}) == ["failed"]
    assert "they took up to 8 s" in part.problem


QUICK_RESPONSES = [0.02] * 1000
EARLY_OUTLIERS = [2.5, *[0.02] * 5] * 9
LONG_RESPONSES = [4, *[0.02] * 9] * 20


def test_long_responses_that_only_a_prolonged_search_meets_may_be_chance() -> None:
    baseline = [1, *[0.02] * 30]
    assert watch_latency(baseline, LONG_RESPONSES).state == "failed"
    assert watch_latency(baseline, EARLY_OUTLIERS + LONG_RESPONSES).state == "unknown"


def watch_checks(*latencies: list[float]) -> list[str]:
    """Return the state of each check after a common search. Each baseline has one stall."""
    baseline = [Sample(*times) for times in paced([1, *[0.02] * 30])]
    samples = {}
    for check_latencies in latencies:
        part = RequestStability(WINDOW, baseline, noun="probe", timeout_s=5)
        samples[part] = [Sample(*times) for times in paced(check_latencies)]
    return decide(samples)


def test_the_outliers_of_one_check_do_not_fail_the_tail_of_another() -> None:
    late_tail = QUICK_RESPONSES[:250] + LONG_RESPONSES
    assert watch_checks(QUICK_RESPONSES, late_tail) == ["stable", "stable"]
    assert watch_checks(EARLY_OUTLIERS + QUICK_RESPONSES, late_tail) == ["stable", "unknown"]


def test_outliers_excuse_nothing_while_another_check_keeps_the_search_going() -> None:
    slow_recovery = LONG_RESPONSES[:50] + QUICK_RESPONSES
    assert watch_checks(EARLY_OUTLIERS + LONG_RESPONSES, slow_recovery) == ["failed", "stable"]


def test_a_short_baseline_cannot_show_that_errors_are_new() -> None:
    def every_fifth(now_s: float) -> str:
        return "500" * (round(10 * now_s) % 5 == 4)

    assert (watch(every_fifth).state, watch(every_fifth, baseline=3).state) == ("failed", "unknown")


@pytest.mark.parametrize(
    ("problem", "excess"),
    [
        ("[Errno 111] Connection refused", 1),
        ("no response within 5 s", 1),
        ("the response has status 503", 1),
        ("the response has status 500", math.inf),
        ("the response does not contain 'Welcome'", math.inf),
        ("AssertionError('rows are missing')", math.inf),
    ],
)
def test_a_starved_host_explains_a_missing_response_but_not_a_wrong_one(
    problem: str, excess: float
) -> None:
    part = watch(lambda _: problem)
    assert (part.state, part.excess) == ("failed", excess)


LATER = Window(first_fault_s=90, faults_end_s=100, start_s=100, deadline_s=130, length_s=10)
"""The faults do not end at 0, so that a time cannot pass for a duration."""
QUICK = [Sample(50, 50.25)] * 50
"""With this baseline, a response is slow if it takes more than 0.75 s."""


def requests(*samples: Sample, baseline: list[Sample] = QUICK, **options: Any) -> RequestStability:
    part = RequestStability(LATER, baseline, noun="probe", timeout_s=5, **options)
    for sample in samples:
        part.add(sample)
        part.watched_until_s = sample.ended_s
    return part


def each_second(start_s: int, pattern: str, took_s: float = 0.25) -> list[Sample]:
    """Return a success for each `.` of the pattern, and an error for each `x`."""
    return [
        Sample(at_s, at_s + took_s, "500" if symbol == "x" else "")
        for at_s, symbol in enumerate(pattern, start_s)
    ]


def state_of(part: Stability, now_s: float | None = None) -> str:
    stability.conclude([part], part.watched_until_s if now_s is None else now_s)
    return part.state


@pytest.mark.parametrize(
    ("pattern", "needed_s"),
    [
        pytest.param("x" * 20, 10, id="the fault's own outage"),
        pytest.param("....x", 10, id="an early relapse"),
        pytest.param("." * 19 + "x", 19.25, id="a late relapse"),
    ],
)
def test_a_window_is_as_long_as_the_unstable_period_before_it(
    pattern: str, needed_s: float
) -> None:
    part = requests(*each_second(100, pattern + "..."))
    since_s = 100 + len(pattern) - 0.75
    part.watched_until_s = since_s + needed_s - 0.1
    assert state_of(part) == "watching"
    part.watched_until_s = since_s + needed_s
    assert stability.conclude([part], part.watched_until_s) == since_s
    counts = "0 of 3 probes failed, and 0 of 50 before the faults"
    assert part.record() == {
        "state": "stable",
        "recoverySeconds": since_s - 100,
        "stableSeconds": round(needed_s, 1),
        "summary": f"stable for {needed_s:.0f} s ({counts})",
        "excess": 1,
    }


@pytest.mark.parametrize(("relapse_s", "state"), [(200, "stable"), (200.1, "watching")])
def test_a_window_starts_by_the_deadline_and_has_a_longest_length(
    relapse_s: float, state: str
) -> None:
    part = Stability(replace(LATER, deadline_s=200))
    part.disturb(relapse_s, is_relapse=True)
    part.watched_until_s = relapse_s + stability.EXTENSION_MAX * LATER.length_s
    assert state_of(part) == state


def test_all_parts_must_be_stable_at_the_same_time() -> None:
    early, late, failed = Stability(LATER), Stability(LATER), Stability(LATER)
    failed.give_up("failed", "wrong", math.inf)
    failed.give_up("unknown", "later")
    late.disturb(105, is_relapse=False)
    early.watched_until_s, late.watched_until_s = 114, 115
    assert stability.conclude([early, late, failed], 115) is None
    early.watched_until_s = 115
    assert stability.conclude([early, late, failed], 115) == 105
    assert failed.record() == {
        "state": "failed",
        "recoverySeconds": None,
        "stableSeconds": 0,
        "summary": "wrong",
        "excess": None,
    }


def test_only_requests_that_began_in_the_window_are_its_evidence() -> None:
    part = requests(Sample(99.9, 100.1), *each_second(100, ".."))
    part.watched_until_s = 120
    assert state_of(part) == "watching"
    part.add(Sample(120, 120.1))
    assert state_of(part) == "stable"


@pytest.mark.parametrize(
    ("pattern", "options", "last_disturbance"),
    [
        pytest.param(".x.", {}, 1, id="no error is tolerated"),
        pytest.param("x..", {"allowed_share": 0.1}, 0, id="the fault's outage is never tolerated"),
        pytest.param("." + "x" * 6, {"allowed_share": 0.1}, None, id="a burst"),
        pytest.param("." + "x" * 7, {"allowed_share": 0.1}, 7, id="a longer burst"),
        pytest.param("." + "x" * 7, {"allowed_share": 0.5}, 7, id="the allowance has a limit"),
        pytest.param("." + "x" * 4, {"allowed_share": 0.01}, 4, id="a low allowance"),
        pytest.param(".xxxxx" + "." * 46 + "x" * 6, {"allowed_share": 0.1}, None, id="it leaks"),
        pytest.param(
            "." + "x" * 7, {"baseline": [*QUICK, Sample(1, 1, "500")]}, None, id="as before"
        ),
    ],
)
def test_errors_disturb_only_beyond_their_tolerated_share(
    pattern: str, options: dict[str, Any], last_disturbance: int | None
) -> None:
    part = requests(*each_second(100, pattern), **options)
    assert part.since_s == (100 if last_disturbance is None else 100.25 + last_disturbance)


@pytest.mark.parametrize(
    ("samples", "options", "since_s"),
    [
        pytest.param([Sample(100, 103)], {}, 100, id="one stall"),
        pytest.param([Sample(100, 103.5)], {}, 103.5, id="a longer stall"),
        pytest.param([Sample(100, 103)] * 5, {}, 100, id="concurrent requests"),
        pytest.param([Sample(99, 110)], {}, 100, id="it began during the fault"),
        pytest.param([Sample(100, 110, is_timed=False)], {}, 100, id="not timed"),
        pytest.param([Sample(100, 110)], {"allowed_latency_s": 10}, 100, id="allowed"),
        pytest.param([Sample(100, 106)], {"baseline": [Sample(50, 52)]}, 100, id="thrice as slow"),
        pytest.param([Sample(100, 107)], {"baseline": [Sample(50, 52)]}, 107, id="slower"),
        pytest.param([Sample(100, 102), Sample(106, 108)], {}, 100, id="a third of the time"),
        pytest.param([Sample(100, 102), Sample(102, 104.5)], {}, 104.5, id="all the time"),
        pytest.param(
            each_second(100, "." * 20, 0.5), {"baseline": [Sample(1, 1)]}, 100, id="margin"
        ),
    ],
)
def test_slow_responses_disturb_only_if_they_fill_much_of_the_time(
    samples: list[Sample], options: dict[str, Any], since_s: float
) -> None:
    assert requests(*samples, **options).since_s == since_s


@pytest.mark.parametrize(
    ("samples", "now_s", "state"),
    [
        pytest.param(each_second(130, "x"), 130.25, "failed", id="it never responded"),
        pytest.param(each_second(131, "x"), 131.25, "failed", id="its first probe is late"),
        pytest.param([Sample(129, 130, "500")], 135, "watching", id="a response may yet come"),
        pytest.param([Sample(129, 130, "500")], 135.1, "failed", id="no response has come"),
        pytest.param(each_second(129, ".xxx"), 133, "failed", id="an outage over the deadline"),
        pytest.param(each_second(129, ".xx"), 132, "watching", id="too few probes"),
        pytest.param(each_second(120, "xxx......x."), 140, "watching", id="it is over"),
        pytest.param([], 210, "watching", id="silence"),
        pytest.param([], 210.1, "unknown", id="endless silence"),
    ],
)
def test_an_outage_fails_once_it_has_outlasted_the_deadline(
    samples: list[Sample], now_s: float, state: str
) -> None:
    # This baseline is too short to show that a few errors are new.
    assert state_of(requests(*samples, baseline=QUICK[:3]), now_s) == state


def test_errors_that_return_after_the_deadline_fail_with_their_counts() -> None:
    part = requests(*each_second(100, "." * 31 + "x." * 5), baseline=QUICK * 10)
    assert state_of(part) == "failed"
    assert (
        part.problem
        == "5 of 29 probes failed in the last 28 s, and 0 of 500 before the faults: 500"
    )


def test_late_errors_fail_if_their_share_is_certainly_above_the_allowed_one() -> None:
    part = requests(*each_second(100, "." * 31 + "x" * 7 + "." * 9), allowed_share=0.1)
    assert (part.since_s, state_of(part)) == (137.25, "failed")


def test_lasting_slowness_fails_with_its_factor() -> None:
    part = requests(*(Sample(at_s, at_s + 3) for at_s in range(120, 133, 4)), Sample(133, 136))
    assert (state_of(part), part.excess) == ("failed", 4)
    assert part.problem == (
        "5 of 5 probes were slow in the last 16 s: "
        "they took up to 3 s, and at most 0.25 s before the faults"
    )


@pytest.mark.parametrize(
    "slow",
    [
        pytest.param([Sample(120, 140)] * 2, id="two requests"),
        pytest.param([Sample(133, 140)] * 3, id="a short period"),
    ],
)
def test_one_late_stall_is_undecided_after_another_window(slow: list[Sample]) -> None:
    part = requests(Sample(119, 119.1), *slow, *each_second(141, "..."))
    assert state_of(part) == "watching"
    part.watched_until_s = 150
    assert state_of(part) == "unknown"
    assert "probes were slow" in part.problem


def test_an_outage_is_reported_with_its_latest_error() -> None:
    part = requests(Sample(129, 129.5, "refused"), Sample(130, 130.5, "500"))
    assert (state_of(part), part.problem, part.excess) == ("failed", "500", math.inf)


def test_a_few_late_errors_may_be_the_allowed_share() -> None:
    """The errors exceed a burst, but their share of all recent probes can be the allowed one."""
    part = requests(
        *each_second(100, "." * 31 + "x" * 7 + "." * 30), baseline=QUICK * 20, allowed_share=0.1
    )
    assert state_of(part) == "unknown"


def test_a_relapse_is_judged_by_its_window_and_named_after_its_usual_error() -> None:
    quick = [Sample(120 + n / 10, 120 + n / 10) for n in range(101)]
    errors = [Sample(130.05, 130.05, problem) for problem in ("reset", "500", "500")]
    part = requests(*quick, *errors, Sample(130.1, 130.1), baseline=QUICK * 100)
    assert state_of(part) == "failed"
    assert part.problem.startswith("3 of 104 probes failed in the last 10 s")
    assert part.problem.endswith(": 500")


def test_frequent_quick_responses_do_not_hide_slow_ones() -> None:
    quick = [Sample(102 + n / 10, 102.01 + n / 10) for n in range(15)]
    assert requests(Sample(100, 102), *quick, Sample(102, 104.5)).since_s == 104.5


@pytest.mark.parametrize(("start_s", "state"), [(129.5, "failed"), (130.5, "watching")])
def test_three_slow_responses_fail_if_they_fill_more_than_half_of_the_time(
    start_s: float, state: str
) -> None:
    assert state_of(requests(Sample(120, 120.1), *[Sample(start_s, 140)] * 3)) == state
