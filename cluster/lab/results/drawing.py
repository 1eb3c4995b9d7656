"""Draws the operations that prove a workload's anomalies, as HTML for `drawing.css`."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.results.markup import Content, Html, folded, soft, table, tag
from cluster.lab.results.records import AnomalyRecord, EndpointRecord, WitnessRecord, WorkloadRecord

_TITLES = {
    "lost-write": "Lost data",
    "divergence": "Replicas disagree",
    "errors": "Too many errors",
    "G0": "G0 (write cycle)",
    "G1a": "G1a (aborted read)",
    "G1b": "G1b (intermediate read)",
    "G1c": "G1c (circular information flow)",
    "G-single-item": "G-single-item (read skew)",
    "G2-item": "G2-item (anti-dependency cycle)",
}
_OUTCOMES = {"ok": "", "failed": " (rejected)", "unknown": " (outcome unknown)"}
OUTCOME_NAMES = {
    "ok": "succeeded",
    "lost": "lost",
    "refused": "lock taken",
    "failed": "rejected",
    "unknown": "unknown",
}


def html(workload: WorkloadRecord) -> Iterator[Content]:
    """Draw the first anomaly of each kind. Further examples and client errors are collapsed."""
    verdict = tag(f"span.verdict.{workload['verdict']}", workload["verdict"])
    yield tag("h2", f"Workload {workload['name']} ", verdict)
    if all(each["explanation"] != workload["summary"] for each in workload["anomalies"]):
        yield tag("p", workload["summary"])
    kinds, more = set[str](), []
    for anomaly in workload["anomalies"]:
        if anomaly["kind"] in kinds:
            more.append(_anomaly(anomaly))
        else:
            yield _anomaly(anomaly)
        kinds.add(anomaly["kind"])
    totals = workload["operations"]
    outcomes = [name for name in OUTCOME_NAMES if totals.get(name)]
    head = ["Operations at", *(OUTCOME_NAMES[name].capitalize() for name in outcomes), "p50", "p99"]
    rows = [_endpoint_row(each, outcomes) for each in workload.get("endpoints", ())]
    if outcomes and len(rows) != 1:
        rows.append(["all endpoints", *(totals[name] for name in outcomes), "", ""])
    yield table(head, rows)
    yield folded("More examples", len(more), more)
    errors = [
        soft(each["count"], f" × from {each['atSeconds']:.1f} s: ", tag("code", each["error"]))
        for each in workload["errors"]
    ]
    yield folded("First errors of the clients", len(errors), errors)


def _endpoint_row(endpoint: EndpointRecord, outcomes: list[str]) -> list[Content]:
    latencies_ms = endpoint["p50Milliseconds"], endpoint["p99Milliseconds"]
    counts = (endpoint["operations"][name] for name in outcomes)
    return [endpoint["name"], *counts, *(f"{ms:,g} ms" if ms else "" for ms in latencies_ms)]


def _anomaly(anomaly: AnomalyRecord) -> Html:
    kind, omitted = anomaly["kind"], anomaly["omittedOperations"]
    title = _TITLES.get(kind, kind if kind[0] == "G" else kind.replace("-", " ").capitalize())
    return tag(
        "figure.proof",
        tag("figcaption", tag("b", title, ":"), " ", anomaly["explanation"]),
        _cycle(anomaly) if anomaly["cycle"] else _intervals(anomaly["operations"]),
        soft(omitted, " more operations are not shown.") if omitted else None,
    )


def _describe(operation: WitnessRecord, name: Content = None) -> Html:
    label = operation["label"] + _OUTCOMES[operation["outcome"]]
    times = f"{operation['invokedSeconds']:.3f} to {operation['returnedSeconds']:.3f} s"
    client = f"client {operation['client']} at {operation['endpoint']}"
    return tag("div", name, label, tag("small", f"{client}, {times}"))


def _intervals(operations: list[WitnessRecord]) -> Html:
    """Draw a bar for each operation.

    The axis shows only the order of events, because a proof can mix microseconds with minutes.
    """
    spans = [(each["invokedSeconds"], each["returnedSeconds"]) for each in operations]
    moments = sorted({moment for span in spans for moment in span})
    step = 100 / max(1, len(moments) - 1)
    rows = []
    for operation, span in zip(operations, spans, strict=True):
        left, right = (step * moments.index(moment) for moment in span)
        right = 100 if operation["outcome"] == "unknown" else right
        look = "wrong" if operation["wrong"] else operation["outcome"]
        bar = tag(f"i.is-{look}", style=f"margin-left:{left:.1f}%;width:{right - left:.1f}%")
        rows.append((_describe(operation), tag("div", bar)))
    return tag("div.intervals", rows, tag("span"), tag("small", "order of events, not to scale →"))


def _cycle(anomaly: AnomalyRecord) -> Html:
    rows = []
    for number, edge in enumerate(anomaly["cycle"]):
        rows.append(_describe(anomaly["operations"][number], tag("b", f"T{number + 1} ")))
        rows.append(tag("p", tag("b", edge["kind"]), " ", edge["reason"]))
    return tag("div.cycle", rows)
