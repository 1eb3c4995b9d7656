"""The chart of a report, as SVG: throughput and latency, with faults and leaders. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape

from cluster.chaos.verdict import Row

WIDTH, HEIGHT, TOP, BOTTOM = 900, 290, 44, 30
PLOT = HEIGHT - TOP - BOTTOM
LABEL = 80
LEGEND = (
    "Bars: requests answered each second. Orange: 99th percentile of their latency. "
    "Red: a fault. Triangles: a new leader."
)


def chart(result: Row) -> str:
    seconds = result["timeline"]
    step = WIDTH / max(1, len(seconds))
    most = max([second["answered"] for second in seconds] or [1]) or 1
    slowest = max([second["p99Milliseconds"] for second in seconds] or [1]) or 1
    parts = [
        *(_bar(number, second, step, most) for number, second in enumerate(seconds)),
        *(_band(fault, step) for fault in result["faults"] if fault["targets"]),
        _latencies(seconds, step, slowest),
        *(_leader(leader, step) for leader in _successors(result["leaders"])),
        *_axes(len(seconds), step, most, slowest),
    ]
    label = "Requests answered each second, and their latency"
    size = f'viewBox="0 0 {WIDTH} {HEIGHT}"'
    return f'<svg {size} role="img" aria-label="{label}">{"".join(parts)}</svg>'


def _band(fault: Row, step: float) -> str:
    x, width = fault["atSeconds"] * step, max(2.0, fault["forSeconds"] * step)
    opacity = 0.16 if fault["forSeconds"] else 0.8
    width = min(width, WIDTH - x)
    title = escape(f"{fault['action']} {', '.join(fault['targets'])}")
    return (
        f'<rect x="{x:.1f}" y="{TOP}" width="{max(0.0, width):.1f}" height="{PLOT}" '
        f'fill="var(--bad)" opacity="{opacity}"><title>{title}</title></rect>'
    )


def _bar(number: int, second: Row, step: float, most: int) -> str:
    height = PLOT * second["answered"] / most
    x, y = number * step, TOP + PLOT - height
    text = f"{second['answered']} answered, {second['failed']} failed"
    return (
        f'<rect x="{x:.1f}" y="{y:.1f}" width="{max(0.5, step * 0.8):.1f}" height="{height:.1f}" '
        f'fill="var(--bar)"><title>second {number}: {text}</title></rect>'
    )


def _latencies(seconds: Sequence[Row], step: float, slowest: float) -> str:
    heights = [PLOT * (1 - second["p99Milliseconds"] / slowest) for second in seconds]
    points = " ".join(
        f"{(number + 0.4) * step:.1f},{TOP + height:.1f}" for number, height in enumerate(heights)
    )
    return f'<polyline points="{points}" fill="none" stroke="var(--late)" stroke-width="2"/>'


def _successors(leaders: Sequence[Row]) -> Iterator[Row]:
    """The first of each kind has led before the run."""
    known = set()
    for leader in leaders:
        if leader["kind"] in known and leader["name"]:
            yield leader
        known.add(leader["kind"])


def _leader(leader: Row, step: float) -> str:
    x = leader["atSeconds"] * step
    title = escape(f"{leader['kind']}: {leader['name']}")
    points = f"{x - 5:.1f},{TOP - 10} {x + 5:.1f},{TOP - 10} {x:.1f},{TOP - 1}"
    return f'<polygon points="{points}" fill="var(--ink)"><title>{title}</title></polygon>'


def _axes(count: int, step: float, most: int, slowest: float) -> list[str]:
    every = next((e for e in (1, 5, 10, 30, 60, 120, 300, 600) if count / e <= 8), 3600)
    floor = TOP + PLOT
    line = f'<line x1="0" x2="{WIDTH}" y1="{floor}" y2="{floor}" stroke="var(--line)"/>'
    marks = [
        f'<text x="{second * step:.1f}" y="{floor + 22}">{second} s</text>'
        for second in range(0, count, every)
        if (count - second) * step > LABEL
    ]
    sides = [
        f'<text x="0" y="{TOP - 18}">up to {most:,} requests/s</text>',
        f'<text x="{WIDTH}" y="{TOP - 18}" text-anchor="end">up to {slowest:,.0f} ms</text>',
    ]
    return [line, *marks, *sides]
