"""Writes metrics in the Prometheus text format, version 0.0.4.

Components keep their own counters, and format them only when they are scraped.
This module does no I/O.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate

Labels = Mapping[str, object]
"""Labels are written in the order given."""
Value = float | str
"""A number, or a number that the caller has formatted."""

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
DEFAULT_BOUNDS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
"""The bucket bounds of Prometheus' client libraries."""


def header(name: str, kind: str, help_text: str = "") -> list[str]:
    """Return the HELP and TYPE lines of a metric."""
    help_lines = [f"# HELP {name} {help_text}"] if help_text else []
    return [*help_lines, f"# TYPE {name} {kind}"]


def sample(name: str, labels: Labels, value: Value) -> str:
    """Format one sample as a line of text."""
    return f"{name}{label_set(labels)} {int(value) if isinstance(value, bool) else value}"


def label_set(labels: Labels) -> str:
    """Format the labels of a sample, including the braces. The result is empty without labels."""
    pairs = ",".join([f'{key}="{_escape(str(text))}"' for key, text in labels.items()])
    return f"{{{pairs}}}" if pairs else ""


def family(
    name: str, kind: str, samples: Iterable[tuple[Labels, Value]], help_text: str = ""
) -> list[str]:
    """Return the header and the samples of a counter or gauge."""
    return header(name, kind, help_text) + [sample(name, *each) for each in samples]


def histograms(
    name: str, series: Iterable[tuple[Labels, Histogram]], help_text: str = ""
) -> list[str]:
    """Return the header and the samples of a histogram metric."""
    lines = [line for labels, histogram in series for line in histogram.lines(name, labels)]
    return header(name, "histogram", help_text) + lines


def page(lines: Iterable[str]) -> str:
    """Join lines into the body of a response."""
    return "\n".join([*lines, ""])


class Histogram:
    """A histogram of durations.

    `bounds_s` holds the upper bounds of the buckets in ascending order.
    """

    __slots__ = ("_bounds_s", "_counts", "_sum_s")

    def __init__(self, bounds_s: Sequence[float] = DEFAULT_BOUNDS_S) -> None:
        self._bounds_s = bounds_s
        self._counts = [0] * (len(bounds_s) + 1)
        self._sum_s = 0.0

    def observe(self, duration_s: float, weight: int = 1) -> None:
        self._counts[bisect_left(self._bounds_s, duration_s)] += weight
        self._sum_s += duration_s * weight

    def lines(self, name: str, labels: Labels) -> Iterator[str]:
        """Yield the cumulative buckets, the sum and the count."""
        bounds = [*(f"{bound:g}" for bound in self._bounds_s), "+Inf"]
        common = label_set(labels)
        bucket = f"{name}_bucket{common[:-1]}," if common else f"{name}_bucket{{"
        for bound, total in zip(bounds, accumulate(self._counts), strict=True):
            yield f'{bucket}le="{bound}"}} {total}'
        yield f"{name}_sum{common} {self._sum_s:.12g}"
        yield f"{name}_count{common} {sum(self._counts)}"


def _escape(text: str) -> str:
    return text.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"')
