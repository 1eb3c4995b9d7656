"""Derives a verdict from claims, each of which is proved, refuted or unproved.

A claim is unproved until it has evidence, so a missing observation cannot make a run pass. This
module does no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from cluster.lab.results.records import (
    ClaimRecord,
    ClaimState,
    Decision,
    Judgement,
    Objective,
    Verdict,
)

PASSED: Final = "Passed"
FAILED: Final = "Failed"
UNDECIDED: Final = "Undecided"
VERDICTS: tuple[Verdict, ...] = (PASSED, UNDECIDED, FAILED)
REASONS_MAX = 20
"""The number of counterexamples, and of doubts, that a result lists for each claim."""


@dataclass(frozen=True)
class Counterexample:
    """An observation, made between `start_s` and `end_s`, that contradicts a claim."""

    text: str
    start_s: float = 0.0
    end_s: float = math.inf
    excess: float = math.inf
    """By which factor a time limit was exceeded; 1 for a wait that timed out.

    The default is for wrong results, which a slow host cannot explain.
    """


@dataclass(frozen=True)
class Claim:
    statement: str
    evidence: str = ""
    """The observations that prove the statement, if there is no counterexample and no doubt."""
    counterexamples: Sequence[Counterexample] = ()
    doubts: Sequence[str] = ()
    """The reasons why the evidence is not sufficient."""

    @property
    def state(self) -> ClaimState:
        if self.counterexamples:
            return "refuted"
        return "proved" if self.evidence and not self.doubts else "unproved"

    def excused(self, other_cause: Callable[[Counterexample], str]) -> Claim:
        """Turn each counterexample for which `other_cause` gives an explanation into a doubt."""
        remaining, doubts = [], list[str]()
        for counterexample in self.counterexamples:
            if cause := other_cause(counterexample):
                doubts += counterexample.text, cause
            else:
                remaining.append(counterexample)
        return replace(self, counterexamples=remaining, doubts=[*doubts, *self.doubts])

    def record(self) -> ClaimRecord:
        texts = [each.text for each in self.counterexamples[:REASONS_MAX]]
        texts += [*dict.fromkeys(self.doubts)][:REASONS_MAX]
        evidence = texts or [self.evidence or f"there is no evidence that {self.statement}"]
        return {"claim": self.statement, "state": self.state, "evidence": evidence}


def decide(claims: Iterable[Claim]) -> Decision:
    return conclude([claim.record() for claim in claims])


def conclude(claims: Sequence[ClaimRecord]) -> Decision:
    """Pass only if there are claims, and all of them are proved."""
    if not claims:
        return {"verdict": UNDECIDED, "reasons": ["nothing was checked"], "claims": []}
    refuted = [claim for claim in claims if claim["state"] == "refuted"]
    unproved = [claim for claim in claims if claim["state"] == "unproved"]
    reasons = dict.fromkeys(text for claim in refuted + unproved for text in claim["evidence"])
    verdict: Verdict = FAILED if refuted else UNDECIDED if unproved else PASSED
    return {"verdict": verdict, "reasons": [*reasons], "claims": [*claims]}


def judgement(claims: Iterable[Claim]) -> Judgement:
    """Return a result that has a verdict, and no observations yet."""
    decision = decide(claims)
    return {
        "verdict": decision["verdict"],
        "reasons": decision["reasons"],
        "claims": decision["claims"],
        "warnings": [],
        "objectives": [],
        "figures": {},
        "hasLoad": False,
        "timeline": [],
        "faults": [],
        "checks": [],
        "leaders": [],
    }


def worst(verdicts: Iterable[Verdict]) -> Verdict:
    return max(verdicts, key=VERDICTS.index)


def objective(name: str, measured: float | None, limit: float, unit: str = "s") -> Objective:
    """Compare a measurement with its upper limit."""
    met = None if measured is None else measured <= limit
    return {"name": name, "measured": measured, "limit": limit, "unit": unit, "met": met}


def objective_claim(goal: Objective) -> Claim:
    name, measured, limit, unit = goal["name"], goal["measured"], goal["limit"], goal["unit"]
    statement = f"objective {name}"
    if measured is None or goal["met"] is None:
        return Claim(statement, doubts=[f"{statement} was not measured"])
    amounts = f"{measured} {unit} (limit: {limit:g} {unit})"
    if goal["met"]:
        return Claim(statement, amounts)
    excess = measured / limit if unit == "s" and limit else math.inf
    return Claim(statement, counterexamples=[Counterexample(f"{name}: {amounts}", excess=excess)])
