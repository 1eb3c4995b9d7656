"""Builds the links, badges and meters of the dashboard. This module does no I/O."""

from __future__ import annotations

from urllib.parse import urlencode

from cluster.lab.results.markup import Content, Html, tag
from cluster.machinery.printing import duration

ROWS_MAX = 100


def address(view: str, **parameters: str) -> str:
    return f"#{view}?{urlencode(parameters)}" if parameters else f"#{view}"


def link(text: Content, view: str, /, **parameters: str) -> Html:
    return tag("a", text, href=address(view, **parameters))


def button(text: str, view: str, /, **parameters: str) -> Html:
    return tag("a.button", text, href=address(view, **parameters))


def badge(text: str, tone: str) -> Html:
    """Return a coloured label. `tone` is "good", "warn", "bad" or "unknown"."""
    return tag(f"span.badge.{tone}", text)


def meter(used: float, total: float, text: str) -> Html:
    share = min(1.0, used / total) if total else 0.0
    return tag("span.meter", tag("span", tag("i", style=f"width:{100 * share:.0f}%")), text)


def size(count: float) -> str:
    """Format a number of bytes."""
    for unit, scale in (("GiB", 1 << 30), ("MiB", 1 << 20)):
        if count >= scale:
            return f"{count / scale:,.{0 if count >= 100 * scale else 1}f} {unit}"
    return f"{count / 1024:,.0f} KiB" if count else "0"


def ago(at_s: float, now_s: float) -> str:
    return f"{duration.human(max(0.0, now_s - at_s))} ago"
