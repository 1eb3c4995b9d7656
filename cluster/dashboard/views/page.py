"""The context for rendering a view, and the page elements that several views share."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.dashboard.commands import Commands
from cluster.dashboard.details import CachedDetail, Details
from cluster.dashboard.state import Freshness, State
from cluster.dashboard.views.markup import address, ago, badge
from cluster.lab.results.markup import Content, Html, join, soft, tag


@dataclass(frozen=True)
class Settings:
    cluster: str
    read_only: bool
    catalogue: Mapping[str, str]
    """The descriptions of the experiments that come with raykube, by name."""


@dataclass(frozen=True)
class Page:
    state: State
    details: Details
    commands: Commands
    settings: Settings
    query: Mapping[str, str]
    now_s: float

    def parameter(self, name: str) -> str:
        return self.query.get(name, "")

    def section(self, title: str, *content: Content, source: Freshness | None = None) -> Html:
        """Return an HTML section. If the data from `source` is stale, the section shows its age."""
        heading = tag("h2", title) if title else None
        if source is None or source.is_current(self.now_s):
            return tag("section", heading, tag("p.age"), tag("div", content))
        if source.updated_s is None:
            text = f"No data: {source.problem}" if source.problem else "Loading…"
            return tag("section", heading, tag("p.age", text))
        note = f"Stale: last updated {ago(source.updated_s, self.now_s)}"
        note += f" ({source.problem})" if source.problem else ""
        return tag("section.stale", heading, tag("p.age", note), tag("div", content))

    def fetched(self, title: str, found: CachedDetail, render: Callable[[Any], Content]) -> Html:
        content = None if found.value is None else render(found.value)
        return self.section(title, content, source=found.freshness)

    def action(self, text: str, action: str, target: str = "", seconds: int = 10) -> Html:
        """Return a button that opens an action's confirmation page, or nothing in read-only
        mode.
        """
        if self.settings.read_only:
            return Html()
        then = self.parameter("view") if action != "run" else "run"
        target_view = address(
            "confirm", action=action, target=target, seconds=str(seconds), then=then
        )
        return tag("a.button", text, href=target_view, aria_label=f"{text} {target}".strip())

    def filter(self, label: str) -> Html:
        """Return a search field for the parameter `q`."""
        field = tag("input", type="search", name="q", value=self.parameter("q"), data_parameter="")
        return tag("label.filter", label, field)

    def health(self, name: str) -> Html:
        """Return the state of a component as a badge."""
        entry = self.state.components.get(name)
        if entry is None or not self.state.supervisor.is_current(self.now_s):
            return badge("unknown", "unknown")
        if entry["ready"]:
            return badge("ready", "good")
        return badge("not ready" if entry["phase"] == "running" else "down", "bad")


def log(text: str) -> Html:
    return tag("pre.log", tag("span", text), tabindex=0) if text else soft("The log is empty.")


def facts(rows: Sequence[tuple[str, Content]]) -> Html:
    shown = ((name, join(value)) for name, value in rows)
    return tag(
        "dl", (tag("div", tag("dt", name), tag("dd", value)) for name, value in shown if value)
    )
