"""Builds HTML. Every string is escaped unless it is `Html`, which prevents markup injection.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from typing import TypeAlias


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


def soft(*content: Content) -> Html:
    return tag("p.soft", *content) if any(content) else Html()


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
    tiles = [tag("div", tag("b", value), tag("span", name)) for value, name in pairs]
    return tag("div.cards", tiles) if tiles else Html()


def bullets(items: Iterable[Content], kind: str = "ul") -> Html:
    """Return a list, or nothing if there are no items."""
    entries = [tag("li", item) for item in items]
    return tag(kind, entries) if entries else Html()
