"""Draws latency against load as an SVG chart. This module does no I/O."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from html import escape
from itertools import pairwise

from cluster.lab.stress.records import Row

_SMALLEST_S = 1e-4


def duration(seconds: float) -> str:
    return f"{seconds:.3g} s" if seconds >= 0.9995 else f"{1000 * seconds:.3g} ms"


class Curve:
    """The chart of one objective. Each point has the objective's fields, `load` and `verdict`.

    Positions are percentages, so that the text keeps its size at any width.
    """

    def __init__(self, points: Sequence[Row], limit: Row) -> None:
        self._points, self._limit = sorted(points, key=lambda point: point["load"]), limit
        values = [point[key] for point in points for key in ("measured", "median", "limit")]
        exponents = [math.log10(max(value, _SMALLEST_S)) for value in values]
        self._decades = range(math.floor(min(exponents)), math.floor(max(exponents)) + 2)
        highest = max(self._points[-1]["load"], limit["failed"] or 0)
        unit = 10.0 ** math.floor(math.log10(highest / 5))
        self._tick = next(n * unit for n in (1, 2, 5, 10) if 5 * n * unit >= highest)
        self._ticks = int(highest / self._tick) + 1

    def _x(self, load: float) -> str:
        return f"{100 * load / self._tick / self._ticks:.2f}%"

    def _y(self, seconds: float) -> str:
        height = math.log10(max(seconds, _SMALLEST_S)) - self._decades[0]
        return f"{100 - 100 * height / (len(self._decades) - 1):.2f}%"

    def html(self) -> str:
        label = escape(f"{self._points[0]['name']} by {self._limit['unit']}")
        content = "".join([*self._axes(), *self._data()])
        svg = f'<svg class="curve" role="img" aria-label="{label}">{content}</svg>'
        return f'<figure class="axes">{svg}</figure>'

    def _axes(self) -> Iterator[str]:
        for seconds in (10.0**exponent for exponent in self._decades):
            yield _line("", "0", self._y(seconds), "100%", self._y(seconds))
            yield _text("-8", self._y(seconds), 4, "end", duration(seconds))
        for load in (number * self._tick for number in range(self._ticks + 1)):
            yield _line("", self._x(load), "0", self._x(load), "100%")
            yield _text(self._x(load), "100%", 18, "middle", f"{load:,.7g}")
        yield _text("50%", "100%", 36, "middle", self._limit["unit"])
        goal_s = self._points[0]["limit"]
        yield _line("goal", "0", self._y(goal_s), "100%", self._y(goal_s))
        yield _text("6", self._y(goal_s), -5, "start", f"objective: {duration(goal_s)}")
        if (low := self._limit["passed"]) and (high := self._limit["failed"]):
            yield f'<rect x="{self._x(low)}" width="{self._x(high - low)}" height="100%"/>'
            yield _text(self._x((low + high) / 2), "0", -6, "middle", "limit")

    def _data(self) -> Iterator[str]:
        for key, kind in (("median", "p50"), ("measured", "p99")):
            places = [(self._x(point["load"]), self._y(point[key])) for point in self._points]
            yield from (_line(kind, *one, *other) for one, other in pairwise(places))
        for point in self._points:
            place = f'cx="{self._x(point["load"])}" cy="{self._y(point["measured"])}" r="5"'
            verdict = escape(point["verdict"])
            title = f"<title>{point['load']:g}: {duration(point['measured'])}, {verdict}</title>"
            yield f'<circle class="{verdict}" {place}>{title}</circle>'


def _line(kind: str, x1: str, y1: str, x2: str, y2: str) -> str:
    return f'<line class="{kind}" x1="{x1}" y1="{y1}" x2="{x2}" y2="{y2}"/>'


def _text(x: str, y: str, dy: int, anchor: str, text: str) -> str:
    return f'<text x="{x}" y="{y}" dy="{dy}" text-anchor="{anchor}">{escape(text)}</text>'
