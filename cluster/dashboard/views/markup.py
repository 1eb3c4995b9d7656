"""Builds HTML. Every string is escaped unless it is `Html`, which prevents markup injection.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from typing import TypeAlias
from urllib.parse import urlencode

from cluster.machinery.printing import duration

ROWS_MAX = 100


class Html(str):
    """Markup that is already escaped. String operations return `str`, which is escaped again."""


Content: TypeAlias = "str | int | Iterable[Content] | None"


def join(*parts: Content) -> Html:
    return Html("".join(map(_render, parts)))


def _render(part: Content) -> str:
    if isinstance(part, Html):
        return part
    if isinstance(part, str):
        return escape(part)
    if isinstance(part, int):
        return f"{part:,}"
    return "" if part is None else join(*part)


def tag(selector: str, /, *content: Content, **attributes: object) -> Html:
    """Return an HTML element. `selector` gives its tag name and classes, as in `p.soft`.

    In attribute names, `_` becomes `-`. An attribute that is None or False is omitted.
    """
    name, *classes = selector.split(".")
    pairs = {"class": " ".join(filter(None, classes)) or None, **attributes}.items()
    text = "".join(
        f' {key.replace("_", "-")}="{escape(str(value))}"'
        for key, value in pairs
        if value is not None and value is not False
    )
    end = "" if name == "input" else f"{join(*content)}</{name}>"
    return Html(f"<{name}{text}>{end}")


def address(view: str, **parameters: str) -> str:
    return f"#{view}?{urlencode(parameters)}" if parameters else f"#{view}"


def link(text: Content, view: str, /, **parameters: str) -> Html:
    return tag("a", text, href=address(view, **parameters))


def button(text: str, view: str, /, **parameters: str) -> Html:
    return tag("a.button", text, href=address(view, **parameters))


def badge(text: str, tone: str) -> Html:
    """Return a coloured label. `tone` is "good", "warn", "bad" or "unknown"."""
    return tag(f"span.badge.{tone}", text)


def soft(*content: Content) -> Html:
    return tag("p.soft", *content)


def table(head: Sequence[str], rows: Iterable[Sequence[Content]], total: int = 0) -> Html:
    """Return an HTML table, or nothing if there are no rows. `total` includes omitted rows."""
    lines = [
        tag("tr", (tag("td", cell, data_name=name) for name, cell in zip(head, row, strict=True)))
        for row in rows
    ]
    if not lines:
        return Html()
    names = tag("thead", tag("tr", (tag("th", name, scope="col") for name in head)))
    more = soft(f"Showing {len(lines):,} of {total:,}.") if total > len(lines) else None
    return join(tag("table", names, tag("tbody", lines)), more)


def folded(title: str, count: int, content: Content) -> Html:
    """Return a collapsed section, or nothing if `count` is 0."""
    return tag("details", tag("summary", f"{title} ({count:,})"), content) if count else Html()


def cards(*pairs: tuple[Content, str]) -> Html:
    return tag(
        "div.cards", (tag("div", tag("b", value), tag("span", name)) for value, name in pairs)
    )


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
