"""Draws latency against load as an SVG chart. This module does no I/O."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from cluster.lab.results.markup import Html, tag
from cluster.lab.results.records import (
    LimitRecord,
    Objective,
)

_SMALLEST_S = 1e-4


def duration(seconds: float) -> str:
    return f"{seconds:.3g} s" if seconds >= 0.9995 else f"{1000 * seconds:.3g} ms"


class Point(NamedTuple):
    load: float
    p50_s: float
    p99_s: float
    verdict: str


class Curve:
    """The chart of one objective. Positions are percentages, so that the text keeps its size."""

    def __init__(self, goal: Objective, points: Sequence[Point], limit: LimitRecord) -> None:
        self._goal, self._points, self._limit = goal, sorted(points), limit
        values = [goal["limit"], *(value for p in points for value in (p.p50_s, p.p99_s))]
        exponents = [math.log10(max(value, _SMALLEST_S)) for value in values]
        self._decades = range(math.floor(min(exponents)), math.floor(max(exponents)) + 2)
        highest = max(self._points[-1].load, limit["failed"] or 0)
        unit = 10.0 ** math.floor(math.log10(highest / 5))
        self._tick = next(n * unit for n in (1, 2, 5, 10) if 5 * n * unit >= highest)
        self._ticks = int(highest / self._tick) + 1

    def _x(self, load: float) -> str:
        return f"{100 * load / self._tick / self._ticks:.2f}%"

    def _y(self, seconds: float) -> str:
        height = math.log10(max(seconds, _SMALLEST_S)) - self._decades[0]
        return f"{100 - 100 * height / (len(self._decades) - 1):.2f}%"

    def html(self) -> Html:
        label = f"{self._goal['name']} by {self._limit['unit']}"
        svg = tag("svg.curve", self._axes(), self._data(), role="img", aria_label=label)
        return tag("figure.axes", svg)

    def _axes(self) -> Iterator[Html]:
        for seconds in (10.0**exponent for exponent in self._decades):
            yield _line("", "0", self._y(seconds), "100%", self._y(seconds))
            yield _text("-8", self._y(seconds), 4, "end", duration(seconds))
        for load in (number * self._tick for number in range(self._ticks + 1)):
            yield _line("", self._x(load), "0", self._x(load), "100%")
            yield _text(self._x(load), "100%", 18, "middle", f"{load:,.7g}")
        yield _text("50%", "100%", 36, "middle", self._limit["unit"])
        goal_s = self._goal["limit"]
        yield _line("goal", "0", self._y(goal_s), "100%", self._y(goal_s))
        yield _text("6", self._y(goal_s), -5, "start", f"objective: {duration(goal_s)}")
        if (low := self._limit["passed"]) and (high := self._limit["failed"]):
            yield tag("rect", x=self._x(low), width=self._x(high - low), height="100%")
            yield _text(self._x((low + high) / 2), "0", -6, "middle", "limit")

    def _data(self) -> Iterator[Html]:
        for one, other in pairwise(self._points):
            left, right = self._x(one.load), self._x(other.load)
            yield _line("p50", left, self._y(one.p50_s), right, self._y(other.p50_s))
            yield _line("p99", left, self._y(one.p99_s), right, self._y(other.p99_s))
        for load, _, p99_s, verdict in self._points:
            title = tag("title", f"{load:g}: {duration(p99_s)}, {verdict}")
            yield tag(f"circle.{verdict}", title, cx=self._x(load), cy=self._y(p99_s), r=5)


def _line(kind: str, x1: str, y1: str, x2: str, y2: str) -> Html:
    return tag(f"line.{kind}", x1=x1, y1=y1, x2=x2, y2=y2)


def _text(x: str, y: str, dy: int, anchor: str, text: str) -> Html:
    return tag("text", text, x=x, y=y, dy=dy, text_anchor=anchor)
