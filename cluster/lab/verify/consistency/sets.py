"""Checks that a set finally has no element twice, and no element that was not added.

`read_back` finds the missing elements.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from cluster.lab.verify.consistency.operations import Anomaly, Findings, Operation, Witness


def check(history: Sequence[Operation]) -> Findings:
    """Compare the calls of `add(key, element)` with the final calls of `members(key)`."""
    adds = {each.arguments[1]: each for each in history if each.function == "add"}
    reads = [each for each in history if each.function == "members" and each.outcome == "ok"]
    if not reads:
        return Findings("the set was not read", doubts=["no final read succeeded"])
    by_kind = {anomaly.kind: anomaly for read in reads for anomaly in _anomalies(adds, read)}
    summary = "; ".join(anomaly.explanation for anomaly in by_kind.values())
    size = max(len(read.result) for read in reads)
    return Findings(
        summary or f"none of {size:,} elements is unexpected or repeated", [*by_kind.values()]
    )


def _anomalies(adds: dict[int, Operation], read: Operation) -> Iterator[Anomaly]:
    def witnesses(element: int, observation: str) -> list[Witness]:
        wrong = Witness(read, f"final read: {element} {observation}", is_wrong=True)
        return [Witness(adds[element], f"add {element}"), wrong] if element in adds else [wrong]

    counts = Counter(read.result)
    if extra := [e for e in counts if e not in adds or adds[e].outcome == "failed"]:
        text = f"the set has {len(extra):,} element(s) that were rejected or never added"
        yield Anomaly("unexpected-element", text, witnesses(extra[0], "is present"))
    if repeated := [element for element, count in counts.items() if count > 1]:
        text = (
            f"the set has {len(repeated):,} element(s) more than once (if duplicates are "
            "acceptable, remove them in the client's `members`)"
        )
        observation = f"appears {counts[repeated[0]]} times"
        yield Anomaly("duplicate-elements", text, witnesses(repeated[0], observation))
