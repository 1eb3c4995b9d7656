"""Parses the subset of the Prometheus text format that kubelets write.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

_LINE = re.compile(r"^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)(?: (-?\d+))?[ \t\r]*$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"\\]*(?:\\.[^"\\]*)*)",?')
_ESCAPES = {"\\\\": "\\", '\\"': '"', "\\n": "\n"}

Sample = tuple[str, str, float, float]
"""(name, text of the labels, value, timestamp in seconds or 0 if the line has none)"""


def parse(text: str) -> Iterator[Sample]:
    """Yield the samples, skipping comments and malformed lines."""
    for match in _LINE.finditer(text):
        name, label_text, value_text, at_ms = match.groups("")
        try:
            yield name, label_text, float(value_text), float(at_ms or 0) / 1000
        except ValueError:
            continue


def labels(text: str) -> dict[str, str]:
    """Parse the labels of a sample."""
    found = dict(_LABEL.findall(text))
    return {name: _plain(raw) for name, raw in found.items()} if "\\" in text else found


def _plain(text: str) -> str:
    return re.sub(r"\\.", lambda m: _ESCAPES.get(m[0], m[0]), text)
