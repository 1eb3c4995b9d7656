"""Renders the page's content. The views read the state and change nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from cluster.dashboard.state import Freshness
from cluster.dashboard.views import cluster, experiments, workloads
from cluster.dashboard.views.markup import ago, badge, link
from cluster.dashboard.views.page import Page
from cluster.lab.results.markup import Content, Html, join, soft, tag

TABS = ("cluster", "store", "workloads", "experiments")
VIEWS: dict[str, tuple[str, Callable[[Page], Content]]] = {
    "cluster": ("cluster", cluster.overview),
    "component": ("cluster", cluster.component),
    "node": ("cluster", workloads.node),
    "store": ("store", cluster.store),
    "workloads": ("workloads", workloads.overview),
    "workload": ("workloads", workloads.workload),
    "pod": ("workloads", workloads.pod),
    "experiments": ("experiments", experiments.overview),
    "run": ("experiments", experiments.run),
    "compare": ("experiments", experiments.compare),
    "confirm": ("", experiments.confirm),
}
"""The tab and the function of each view."""
ACTION_SHOWN_S = 20.0


def render(page: Page) -> Html:
    tab, view = VIEWS.get(page.parameter("view"), ("", lambda _: soft("There is no such view.")))
    tabs = (
        tag("a", name.title(), href=f"#{name}", aria_current="page" if name == tab else None)
        for name in TABS
    )
    name = tag("span.name", tag("b", "raykube"), " ", page.settings.cluster)
    header = tag("header", name, tag("nav", tabs), tag("span.sources", _sources(page)))
    return join(
        header,
        tag("aside", _host_warnings(page), experiments.banners(page), _actions(page)),
        tag("main", view(page), tabindex=-1),
    )


def _sources(page: Page) -> Iterator[Html]:
    def state(name: str, source: Freshness) -> Html:
        if source.is_current(page.now_s):
            return badge(f"{name}: live", "good")
        if source.updated_s is None and not source.problem:
            return badge(f"{name}: loading", "unknown")
        age = ago(source.updated_s, page.now_s) if source.updated_s else "no data"
        return badge(f"{name}: {age}", "bad")

    yield state("supervisor", page.state.supervisor)
    yield state("API", page.state.api)
    if page.state.store_probe.problem:
        yield badge("store: down", "bad")
    if page.settings.read_only:
        yield badge("read-only", "unknown")


def _host_warnings(page: Page) -> Iterator[Html]:
    for each in page.state.host_warnings:
        remedy = tag("span.soft", f"Remedy: {each['remedy']}")
        yield tag("p", badge(f"host {each['subject']}", "warn"), f"{each['message']}. ", remedy)


def _actions(page: Page) -> Iterator[Html]:
    """Render the results of recent actions. The latest action stays visible if it has failed."""
    for each in (started := page.commands.started):
        has_failed = bool(each.exit_code) and each is started[-1]
        if each.exit_code is None:
            outcome = badge("running", "note")
        elif has_failed:
            outcome = badge(f"exit code {each.exit_code}", "bad")
        elif page.now_s - each.at_s < ACTION_SHOWN_S:
            outcome = badge("done", "good") if not each.exit_code else badge("failed", "bad")
        else:
            continue
        last = " ".join(each.output.strip().splitlines()[-2 if has_failed else -1 :])
        runs = link("timeline", "experiments") if each.action.words[0] == "chaos" else None
        yield tag("p", outcome, tag("b", each.action.title), " ", tag("span.soft", last), " ", runs)
