"""Checks that a set finally has every acknowledged element, and no element that was not added."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.lab.verify.consistency.operations import Anomaly, Findings, Operation, Witness


def check(history: Sequence[Operation]) -> Findings:
    """Compare the calls of `add(key, element)` with the final calls of `members(key)`."""
    adds = {each.arguments[1]: each for each in history if each.function == "add"}
    acknowledged = {element for element, add in adds.items() if add.outcome == "ok"}
    reads = [each for each in history if each.function == "members" and each.outcome == "ok"]
    total = f"{len(acknowledged):,} acknowledged writes"
    if not reads:
        return Findings(f"{total} were not verified", doubts=["no final read succeeded"])
    anywhere = set().union(*(read.result for read in reads))
    anomalies = []
    if lost := acknowledged - anywhere:
        text = f"{len(lost):,} of {total} were lost"
        anomalies.append(Anomaly("lost-write", text, _absence([adds[e] for e in lost], reads[0])))
    for read in reads:
        if missing := acknowledged - lost - set(read.result):
            text = f"{len(missing):,} of {total} are missing at some endpoints"
            anomalies.append(
                Anomaly("divergence", text, _absence([adds[e] for e in missing], read))
            )
            break
    if extra := sorted(e for e in anywhere if e not in adds or adds[e].outcome == "failed"):
        element = extra[0]
        read = next(each for each in reads if element in each.result)
        witnesses = [Witness(adds[element], f"add {element}")] if element in adds else []
        witnesses.append(Witness(read, f"final read: {element} is present", is_wrong=True))
        text = f"the set has {len(extra):,} element(s) that were rejected or never added"
        anomalies.append(Anomaly("unexpected-element", text, witnesses))
    summary = "; ".join(anomaly.explanation for anomaly in anomalies)
    return Findings(summary or f"none of {total} was lost", anomalies)


def _absence(adds: list[Operation], read: Operation) -> list[Witness]:
    """Return the first and the last missing write, and the read that lacks them."""
    adds.sort(key=lambda add: add.invoked_s)
    shown = {"first": adds[0], "last": adds[-1]} if len(adds) > 1 else {"only": adds[0]}
    elements = " and ".join(str(add.arguments[1]) for add in shown.values())
    return [
        *(
            Witness(add, f"add {add.arguments[1]}: acknowledged, the {which} missing write")
            for which, add in shown.items()
        ),
        Witness(read, f"final read: {len(read.result):,} elements, without {elements}", True),
    ]
