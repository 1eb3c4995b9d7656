"""A verdict is Passed only if every claim has evidence."""

from __future__ import annotations

import asyncio
import math
from dataclasses import replace

import pytest

from actors.tasks import alongside
from cluster.lab.results import claims
from cluster.lab.results.claims import FAILED, PASSED, UNDECIDED, Claim, Counterexample, decide
from cluster.lab.results.starvation import HostLoad, Sample

PROVED = Claim("it works", "3 writes were read back")


@pytest.mark.parametrize(
    ("checked", "verdict"),
    [
        ([], UNDECIDED),
        ([PROVED], PASSED),
        ([PROVED, Claim("it recovers")], UNDECIDED),
        ([replace(PROVED, doubts=["no fault was injected"])], UNDECIDED),
        ([Claim("it recovers"), replace(PROVED, counterexamples=[Counterexample("lost")])], FAILED),
    ],
)
def test_a_claim_is_unproved_by_default(checked: list[Claim], verdict: str) -> None:
    decision = decide(checked)
    assert (decision["verdict"], bool(decision["reasons"])) == (verdict, verdict != PASSED)


@pytest.mark.parametrize(
    ("tasks", "waiting", "failure", "state"),
    [
        (12, 11, Counterexample("slow", 0, 20, excess=3), "unproved"),
        (12, 11, Counterexample("far too slow", 0, 20, excess=100), "refuted"),
        (12, 11, Counterexample("lost", 0, 20), "refuted"),
        (12, 11, Counterexample("slow at another time", 50, 60, excess=3), "refuted"),
        (12, 0, Counterexample("slow next to tasks of low priority", excess=1), "refuted"),
        (2, 11, Counterexample("slow on a host in ordinary use", excess=1), "refuted"),
    ],
)
def test_starvation_excuses_only_the_delays_that_it_explains(
    tasks: int, waiting: int, failure: Counterexample, state: str
) -> None:
    host = HostLoad()
    host.samples.extend(Sample(s, tasks, s / 100, waiting * s / 100) for s in range(20))
    assert replace(PROVED, counterexamples=[failure]).excused(host.explain).state == state


@pytest.mark.parametrize(("switch", "count"), [("", 1), ("0", 0)])
def test_this_host_is_sampled_unless_excuses_are_off(
    switch: str, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def sample() -> None:
        async with alongside(host.run(lambda: 0)):
            await asyncio.sleep(0)

    monkeypatch.setenv("RAYKUBE_EXCUSE_STARVATION", switch)
    host = HostLoad()
    asyncio.run(sample())
    assert [each.tasks_per_cpu > 0 for each in host.samples] == [True] * count


@pytest.mark.parametrize(
    ("measured", "limit", "unit", "state", "excesses"),
    [
        (2, 2, "s", "proved", []),
        (None, 2, "s", "unproved", []),
        (6, 2, "s", "refuted", [3]),
        (6, 0, "s", "refuted", [math.inf]),
        (6, 2, "errors", "refuted", [math.inf]),
    ],
)
def test_a_slow_host_can_explain_only_an_objective_of_time(
    measured: float | None, limit: float, unit: str, state: str, excesses: list[float]
) -> None:
    claim = claims.objective_claim(claims.objective("goal", measured, limit, unit))
    assert (claim.state, [each.excess for each in claim.counterexamples]) == (state, excesses)


def test_a_record_has_the_evidence_of_its_claim_or_says_that_there_is_none() -> None:
    assert PROVED.record()["evidence"] == ["3 writes were read back"]
    assert Claim("it works").record()["evidence"] == ["there is no evidence that it works"]
    assert not claims.judgement([PROVED])["hasLoad"]
