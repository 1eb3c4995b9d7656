"""Parses the subset of the Prometheus text format that kubelets write.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

_LINE = re.compile(r"([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)(?: (-?\d+))?\s*")
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)",?')
_ESCAPES = {"\\\\": "\\", '\\"': '"', "\\n": "\n"}


class Sample(NamedTuple):
    """One sample. `at_s` is 0 if the line has no timestamp."""

    name: str
    labels: dict[str, str]
    value: float
    at_s: float


def parse(text: str) -> Iterator[Sample]:
    """Yield the samples, skipping comments and malformed lines."""
    known: dict[str, dict[str, str]] = {}  # Several metrics have the same labels.
    for line in text.splitlines():
        match = None if line.startswith("#") else _LINE.fullmatch(line)
        if match is None:
            continue
        try:
            value = float(match[3])
        except ValueError:
            continue
        given = match[2] or ""
        if (labels := known.get(given)) is None:
            labels = {name: _plain(raw) for name, raw in _LABEL.findall(given)}
            known[given] = labels
        yield Sample(match[1], labels, value, int(match[4] or 0) / 1000)


def _plain(text: str) -> str:
    if "\\" not in text:
        return text
    return re.sub(r"\\.", lambda m: _ESCAPES.get(m[0], m[0]), text)
