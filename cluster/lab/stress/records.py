"""The result of a stress test."""

from __future__ import annotations

from typing import Any

from cluster.lab.results import claims
from cluster.lab.results.claims import Claim, Counterexample

Row = Any


def decide(broken: list[str], undecided: list[str]) -> Row:
    failures = [*map(Counterexample, broken)]
    return claims.decide(
        [Claim("the load was handled", "no limit was exceeded", failures, undecided)]
    )
