"""The resource usage of simulated containers as curves over time. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

Point = tuple[float, float]
"""(seconds since the container's start, amount)"""


@dataclass(frozen=True, order=True)
class Amount:
    """An amount in cores or bytes, or a fraction of the request if `of_request` is set."""

    value: float
    of_request: bool = False

    def resolve(self, request: float) -> float:
        return self.value * request if self.of_request else self.value


@dataclass(frozen=True)
class Course:
    """A piecewise linear curve of resource usage over time.

    The curve repeats every `every_s` seconds if that is set. Otherwise it stays at the value of its
    last point.
    """

    points: tuple[tuple[float, Amount], ...]
    every_s: float = 0.0

    def at(self, age_s: float, request: float) -> float:
        """Return the resource usage at `age_s` seconds after the container started."""
        if len(self.points) == 1:
            return self.points[0][1].resolve(request)
        points = self._points(request)
        age_s = age_s % self.every_s if self.every_s else age_s
        for before, after in pairwise(points):
            if age_s < after[0]:
                return _between(before, after, max(age_s, before[0]))
        return points[-1][1]

    def until(self, age_s: float, request: float) -> float:
        """Return the integral of the usage from the container's start until `age_s`."""
        if len(self.points) == 1:
            return self.points[0][1].resolve(request) * age_s
        points = self._points(request)
        if not self.every_s:
            return _area(points, age_s)
        times, rest_s = divmod(age_s, self.every_s)
        return times * _area(points, self.every_s) + _area(points, rest_s)

    def _points(self, request: float) -> list[Point]:
        return [(at_s, amount.resolve(request)) for at_s, amount in self.points]


def _between(before: Point, after: Point, at_s: float) -> float:
    share = (at_s - before[0]) / (after[0] - before[0])
    return before[1] + (after[1] - before[1]) * share


def _area(points: Sequence[Point], until_s: float) -> float:
    """Integrate a curve from 0 to `until_s`. The curve is constant before its first point."""
    total = points[0][1] * min(until_s, points[0][0])
    for before, after in pairwise(points):
        if until_s <= before[0]:
            return total
        end_s = min(until_s, after[0])
        amount = _between(before, after, end_s)
        total += (end_s - before[0]) * (before[1] + amount) / 2
    return total + points[-1][1] * max(0.0, until_s - points[-1][0])


HALF = Course(((0.0, Amount(0.5, of_request=True)),))


@dataclass(frozen=True)
class Usage:
    """The CPU and memory curves of each container of a pod."""

    cpu: Course = HALF
    memory: Course = HALF


HALF_OF_REQUESTS = Usage()
