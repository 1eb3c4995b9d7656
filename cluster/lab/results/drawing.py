"""Draws the operations that prove a workload's anomalies, as HTML for `drawing.css`."""

from __future__ import annotations

from html import escape

from cluster.lab.chaos.consistency.results import Row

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


def html(row: Row) -> str:
    """Draw the first anomaly of each kind. Further examples and client errors are collapsed."""
    first: dict[str, str] = {}
    more = []
    for anomaly in row["anomalies"]:
        if anomaly["kind"] in first:
            more.append(_anomaly(anomaly))
        else:
            first[anomaly["kind"]] = _anomaly(anomaly)
    errors = [
        f"<p class=soft>{each['count']:,} × from {each['atSeconds']:.1f} s: "
        f"<code>{escape(each['error'])}</code></p>"
        for each in row["errors"]
    ]
    counts = "Operations: {ok:,} succeeded, {failed:,} had no effect, {unknown:,} unknown."
    return (
        f"{''.join(first.values())}"
        f"<p class=soft>{counts.format_map(row['operations'])}</p>"
        f"{_collapsed('More examples', more)}{_collapsed('First errors of the clients', errors)}"
    )


def _collapsed(title: str, parts: list[str]) -> str:
    return f"<details><summary>{title}</summary>{''.join(parts)}</details>" if parts else ""


def _anomaly(anomaly: Row) -> str:
    kind, omitted = str(anomaly["kind"]), anomaly["omittedOperations"]
    title = _TITLES.get(kind, kind if kind[0] == "G" else kind.replace("-", " ").capitalize())
    body = _cycle(anomaly) if anomaly["cycle"] else _intervals(anomaly["operations"])
    body += f"<p class=soft>{omitted:,} more operations are not shown.</p>" if omitted else ""
    caption = f"<b>{escape(title)}:</b> {escape(anomaly['explanation'])}"
    return f"<figure class=proof><figcaption>{caption}</figcaption>{body}</figure>"


def _describe(operation: Row, name: str = "") -> str:
    label = escape(operation["label"]) + _OUTCOMES[operation["outcome"]]
    times = f"{operation['invokedSeconds']:.3f} to {operation['returnedSeconds']:.3f} s"
    client = f"client {operation['client']} at {escape(operation['endpoint'])}"
    return f"<div>{name}{label}<small>{client}, {times}</small></div>"


def _intervals(operations: list[Row]) -> str:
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
        bar = f'<i class=is-{look} style="margin-left:{left:.1f}%;width:{right - left:.1f}%"></i>'
        rows.append(f"{_describe(operation)}<div>{bar}</div>")
    axis = "<span></span><small>order of events, not to scale →</small>"
    return f"<div class=intervals>{''.join(rows)}{axis}</div>"


def _cycle(anomaly: Row) -> str:
    rows = []
    for number, edge in enumerate(anomaly["cycle"]):
        rows.append(_describe(anomaly["operations"][number], f"<b>T{number + 1}</b> "))
        rows.append(f"<p><b>{edge['kind']}</b> {escape(edge['reason'])}</p>")
    return f"<div class=cycle>{''.join(rows)}</div>"
