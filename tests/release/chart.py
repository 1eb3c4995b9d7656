"""Draws the README's chart of everyday tasks as SVG. This module does no I/O."""

from __future__ import annotations

from xml.etree.ElementTree import Element, SubElement, indent, tostring

from release.benchmarks import EVERYDAY, UNLIMITED, Results, is_compared

_COLORS = {"raykube": "#0969da", "Kubernetes": "#6e7781", "without rate limits": "#c2c9d1"}
_RIGHT, _TOP, _LONGEST_BAR, _BAR, _TASK = 70, 62, 480, 12, 46
# The reader's browser chooses the font, so this allows for the widest of the common ones.
_CHARACTER_WIDTH = 7.5


def everyday(results: Results) -> str:
    """Draw each task's duration on raykube, and on the peer with and without its rate limits."""
    unlimited = {row["figure"]: row["peer"] for row in results.rows[UNLIMITED.title]}
    tasks = {
        row["figure"]: (row["raykube"], row["peer"], unlimited[row["figure"]])
        for row in filter(is_compared, results.rows[EVERYDAY.title])
    }
    scale = _LONGEST_BAR / max(map(max, tasks.values()))
    left = round(_CHARACTER_WIDTH * max(map(len, tasks))) + 10
    width = left + _LONGEST_BAR + _RIGHT
    height = _TOP + _TASK * len(tasks)
    svg = Element("svg", xmlns="http://www.w3.org/2000/svg", width=str(width), height=str(height))
    svg.attrib |= {"viewBox": f"0 0 {width} {height}", "font-family": "sans-serif"}
    _add(svg, "rect", width=width, height=height, fill="white")
    title = f"Seconds on one host, next to Kubernetes {results.host['kubernetes']}"
    _add(svg, "text", title, x=left, y=22, font_size=15, font_weight="bold")
    for number, (name, color) in enumerate(_COLORS.items()):
        x = left + 120 * number
        _add(svg, "rect", x=x, y=35, width=_BAR, height=_BAR, fill=color)
        _add(svg, "text", name, x=x + 18, y=46, font_size=13)
    for number, name in enumerate(sorted(tasks, key=lambda task: -max(tasks[task]))):
        group, y = _add(svg, "g"), _TOP + _TASK * number
        _add(group, "text", name, x=left - 10, y=y + 22, font_size=13, text_anchor="end")
        for seconds, color in zip(tasks[name], _COLORS.values(), strict=True):
            length = round(seconds * scale)
            _add(group, "rect", x=left, y=y, width=length, height=_BAR - 1, fill=color)
            _add(group, "text", f"{seconds:.1f}", x=left + length + 5, y=y + 10, font_size=11)
            y += _BAR
    indent(svg)
    return tostring(svg, encoding="unicode") + "\n"


def _add(parent: Element, tag: str, text: str = "", **attributes: object) -> Element:
    element = SubElement(parent, tag, {k.replace("_", "-"): str(v) for k, v in attributes.items()})
    element.text = text
    return element
