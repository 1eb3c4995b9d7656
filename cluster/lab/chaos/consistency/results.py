"""Decides a workload's verdict, and builds its entry in the result. This module does no I/O."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence

from cluster.lab.agent.sessions import INVALID_RESULT
from cluster.lab.chaos.consistency.spec import Workload
from cluster.lab.results.claims import Claim, Counterexample, decide
from cluster.lab.results.records import AnomalyRecord, ErrorCount, FaultRecord, WorkloadRecord
from cluster.lab.verify.consistency.operations import Anomaly, Findings, Operation, Witness

_OUTCOMES = ("ok", "failed", "unknown")
_ERRORS_MAX, _WITNESSES_MAX = 8, 40


def judge(
    workload: Workload, history: Sequence[Operation], probes: Sequence[Operation],
    findings: Findings, faults: Sequence[FaultRecord] = (),
) -> tuple[WorkloadRecord, list[Claim]]:  # fmt: skip
    """Combine the checker's findings with the outcomes of the operations and the final probes."""
    outages = [*_availability(workload, history, probes)]
    failures = [findings.summary] * bool(findings.anomalies) + [a.explanation for a in outages]
    doubts = [*findings.doubts, *_doubts([*history, *probes], faults)]
    seconds: Counter[tuple[int, str]] = Counter(
        (max(0, int(each.returned_s)), each.outcome) for each in history
    )
    length = max((second + 1 for second, _ in seconds), default=0)
    anomalies = [_anomaly(workload, each) for each in (*findings.anomalies, *outages)]
    at_s = min((anomaly["atSeconds"] for anomaly in anomalies), default=math.inf)
    name = f"workload {workload.name}"
    claim = Claim(
        f"{name} kept its guarantees",
        findings.summary,
        [Counterexample(f"{name}: {text}", end_s=at_s) for text in failures],
        [] if failures else [f"{name}: {text}" for text in doubts],
    )
    record: WorkloadRecord = {
        **decide([claim]),
        "name": workload.name,
        "kind": workload.kind,
        "reasons": failures or doubts,
        "summary": findings.summary,
        "operations": {name: sum(each.outcome == name for each in history) for name in _OUTCOMES},
        "errors": _errors(history),
        "anomalies": anomalies,
        "timeline": [{name: seconds[n, name] for name in _OUTCOMES} for n in range(length)],
    }
    return record, [claim]


def _application_errors(operations: Sequence[Operation]) -> list[Operation]:
    return [each for each in operations if each.error and not each.error.startswith(INVALID_RESULT)]


def _availability(
    workload: Workload, history: Sequence[Operation], probes: Sequence[Operation]
) -> Iterator[Anomaly]:
    for probe in _application_errors(probes):
        text = f"{workload.endpoint(probe.client)} did not recover: {probe.error}"
        yield Anomaly("no-recovery", text, [Witness(probe, "final read", is_wrong=True)])
    errors = _application_errors(history)
    if 100 * (len(history) - len(errors)) < workload.success_percent * len(history):
        first = min(errors, key=lambda each: each.returned_s)
        text = (
            f"{len(errors):,} of {len(history):,} operations did not succeed, but successPercent "
            f"is {workload.success_percent:g}; the first error was {first.error}"
        )
        yield Anomaly("errors", text, [Witness(first, first.function, is_wrong=True)])


def _doubts(history: Sequence[Operation], faults: Sequence[FaultRecord]) -> Iterator[str]:
    if invalid := next((each for each in history if each.error.startswith(INVALID_RESULT)), None):
        yield f"the client returned an {invalid.error}"
    succeeded = {each.function for each in history if each.outcome == "ok"}
    for function, error in {each.function: each.error for each in history}.items():
        if function not in succeeded:
            yield f"no {function} succeeded: {error}"
    for fault in faults:
        start_s, end_s = fault["atSeconds"], fault["atSeconds"] + fault["forSeconds"]
        overlaps = (each.invoked_s <= end_s and each.returned_s >= start_s for each in history)
        # These faults test what was written earlier, and may stop the clients too.
        is_crash = fault["action"] in ("PowerOff", "SwitchOffHost")
        if fault["forSeconds"] and not is_crash and not any(overlaps):
            yield f"no operation ran during {fault['place']}; raise operationsPerSecond or pods"
            return


def _errors(history: Sequence[Operation]) -> list[ErrorCount]:
    """Count the first few distinct errors."""
    rows: dict[str, ErrorCount] = {}
    for each in sorted(history, key=lambda each: each.returned_s):
        if each.error in rows:
            rows[each.error]["count"] += 1
        elif each.error and len(rows) < _ERRORS_MAX:
            at_s = round(each.returned_s, 2)
            rows[each.error] = {"error": each.error, "atSeconds": at_s, "count": 1}
    return [*rows.values()]


def _anomaly(workload: Workload, anomaly: Anomaly) -> AnomalyRecord:
    wrong = [each for each in anomaly.witnesses if each.is_wrong and workload.kind != "set"]
    return {
        "kind": anomaly.kind,
        "atSeconds": round((wrong or anomaly.witnesses)[0].operation.invoked_s, 2),
        "explanation": anomaly.explanation,
        "operations": [
            {
                "client": operation.client,
                "endpoint": workload.endpoint(operation.client),
                "label": label,
                "outcome": operation.outcome,
                "wrong": is_wrong,
                "invokedSeconds": round(operation.invoked_s, 6),
                "returnedSeconds": round(operation.returned_s, 6),
            }
            for operation, label, is_wrong in anomaly.witnesses[:_WITNESSES_MAX]
        ],
        "omittedOperations": max(0, len(anomaly.witnesses) - _WITNESSES_MAX),
        "cycle": [edge._asdict() for edge in anomaly.cycle[:_WITNESSES_MAX]],
    }
