"""The views of experiments and stress tests, and the confirmation of an action."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from cluster.dashboard import actions
from cluster.dashboard.details import CachedDetail
from cluster.dashboard.views.markup import ROWS_MAX, address, badge, button, link
from cluster.dashboard.views.page import Page
from cluster.lab.results import report, runs
from cluster.lab.results.markup import Content, Html, folded, soft, table, tag
from cluster.lab.results.records import CheckRecord
from cluster.lab.stress import report as stress_report
from cluster.machinery.meta import Object

RUN_S = 60
BANNERS_MAX, RUNS_OPEN = 3, 10
_GROUPS = {
    "Store": ("store-",),
    "API servers and their clients": ("api-",),
    "Schedulers and controllers": ("scheduler-", "controller-"),
    "Nodes, pods and DNS": ("node", "pod", "dns-"),
    "Hosts, Ray and the whole cluster": ("",),
}
"""The groups of the catalogue, by the prefixes of their experiments' names."""
_TONES = {"Passed": "good", "Failed": "bad", "Running": "note"}
_ABANDONED = "The process of this run exited before the run was judged."


def overview(page: Page) -> Content:
    state = page.state
    past = [row for row in state.runs if row["verdict"] != "Running"]
    live = (
        (tag("h3", link(row["experiment"], "run", id=row["id"])), _progress(page, row))
        for row in _running(page)
    )
    older = folded("Older runs", len(past[RUNS_OPEN:]), _past_runs(past[RUNS_OPEN:]))
    return (
        tag("h1", "Experiments"),
        page.section("Running", [*live] or soft("No experiment or stress test is running."),
                     source=state.supervisor),
        page.section("Past runs", _past_runs(past[:RUNS_OPEN]) or soft("None."), older,
                     _comparison_form(past), source=state.supervisor),
        page.section("Catalogue", page.filter("Filter"), tag("div", _catalogue(page))),
    )  # fmt: skip


def _running(page: Page) -> list[Object]:
    return [row for row in page.state.runs if row["verdict"] == "Running"]


def _past_runs(past: list[Object]) -> Html:
    rows = (
        (
            link(row["experiment"], "run", id=row["id"]),
            _verdict(row),
            row["started"],
            row["command"],
        )
        for row in past[:ROWS_MAX]
    )
    return table(("Run", "Verdict", "Started", "Command"), rows, len(past))


def _catalogue(page: Page) -> Content:
    text, head = page.parameter("q").strip().lower(), ("Experiment", "Description", "")
    groups: dict[str, list[tuple[Content, ...]]] = {title: [] for title in _GROUPS}
    for name, description in page.settings.catalogue.items():
        if text in f"{name} {description}".lower():
            title = next(title for title, prefixes in _GROUPS.items() if name.startswith(prefixes))
            groups[title].append((name, description, page.action("Run", "run", name, RUN_S)))
    if text:
        return table(head, (row for rows in groups.values() for row in rows)) or soft("No match.")
    return [folded(title, len(rows), table(head, rows)) for title, rows in groups.items()]


def banners(page: Page) -> Iterator[Html]:
    """Announce the running experiments on every view that does not show them anyway."""
    is_shown = page.parameter("view") in ("run", "experiments")
    if page.state.supervisor.is_current(page.now_s) and not is_shown:
        for row in _running(page)[:BANNERS_MAX]:
            failing = [badge(f"{check['name']} fails", "bad") for check in _failing(page, row)]
            name = link(row["experiment"], "run", id=row["id"])
            yield tag("p", badge("experiment", "note"), name, " ", _phase(page, row), failing)


def failing_checks(page: Page) -> Iterator[Content]:
    for row in _running(page):
        for check in _failing(page, row):
            problem = check["outages"][-1]["problem"]
            yield "Check ", link(check["name"], "run", id=row["id"]), f" fails: {problem}"


def _failing(page: Page, row: Object) -> list[CheckRecord]:
    progress = page.state.progress.get(row["id"])
    checks = progress["checks"] if progress else []
    return [check for check in checks if check.get("failing")]


def _phase(page: Page, row: Object) -> str:
    progress = page.state.progress.get(row["id"])
    return f"{progress['phase']}, {progress['figures']['seconds']:.0f} s " if progress else ""


def _verdict(row: Object) -> Html:
    return badge(row["verdict"], _TONES.get(row["verdict"], "warn"))


def _comparison_form(past: list[Object]) -> Content:
    judged = [row for row in past if row["verdict"] != "Abandoned"]
    if len(judged) < 2:
        return None

    def choice(name: str, label: str, chosen: Object) -> Html:
        options = (
            tag("option", f"{row['started']} {row['experiment']}", value=row["id"],
                selected=row is chosen)
            for row in judged
        )  # fmt: skip
        return tag("label", label, tag("select", options, name=name))

    fields = choice("one", "Compare", judged[1]), choice("other", "with", judged[0])
    return tag("form.inline", fields, tag("button", "Compare"), data_view="compare")


def _progress(page: Page, row: Object) -> Content:
    progress = page.state.progress.get(row["id"])
    is_experiment = row["id"].startswith(f"{runs.DIRECTORY}/")
    stop = page.action("Stop", "stop") if is_experiment else None
    phase = _phase(page, row)
    lanes = report.progress_body(progress) if progress else None
    return soft(row["description"]), tag("p", _verdict(row), phase, stop), tag("div.report", lanes)


def run(page: Page) -> Content:
    """Render the page of the experiment run that the `id` query parameter names.

    Without an `id`, redirect to the running experiment as soon as it has started.
    """
    state, wanted = page.state, page.parameter("id")
    if not wanted:
        running = next((row for row in state.runs if row["verdict"] == "Running"), None)
        if running is None and any(each.exit_code is None for each in page.commands.started):
            return tag("h1", "Experiment"), soft("Starting…")
        return tag(
            "div", data_redirect=address("run", id=running["id"]) if running else "#experiments"
        )
    if (row := _find(page, wanted)) is None:
        return tag("h1", "Run"), page.section("", soft("No such run."), source=state.supervisor)
    if row["verdict"] == "Running":
        content = page.section("", _progress(page, row), source=state.supervisor)
    elif row["verdict"] == "Abandoned":
        content = page.section("", _verdict(row), _ABANDONED)
    else:
        is_stress = wanted.startswith(f"{runs.STRESS_DIRECTORY}/")
        content = _report(
            [page.details.result(wanted)], stress_report.body if is_stress else report.body
        )
    return tag("h1", row["experiment"]), content


def _find(page: Page, run_id: str) -> Object | None:
    return next((row for row in page.state.runs if row["id"] == run_id), None)


def compare(page: Page) -> Content:
    ids = page.parameter("one"), page.parameter("other")
    if not all(_find(page, each) for each in ids):
        return tag("h1", "Two runs compared"), soft("One of the runs does not exist.")
    results = [page.details.result(each) for each in ids]
    return tag("h1", "Two runs compared"), _report(results, report.comparison_body)


def _report(results: list[CachedDetail], render: Callable[..., str]) -> Html:
    if missing := [each for each in results if each.value is None]:
        return tag("p.age", missing[0].freshness.problem or "Loading…")
    try:
        return tag("div.report", Html(render(*(each.value for each in results))))
    except KeyError as error:
        return soft(f"This result, from another release, has no field {error}.")


def confirm(page: Page) -> Content:
    """Render the confirmation page, which shows an action's command and a button to run it."""
    title = tag("h1", "Confirm")
    if page.settings.read_only:
        return title, soft("This dashboard was started with --read-only.")
    back = page.parameter("then")
    after = address(back if back in ("store", "run", "experiments") else "cluster")
    seconds = tag(
        "input", type="number", name="seconds", min=1, max=actions.SECONDS_MAX, required="",
        value=page.parameter("seconds"), data_parameter="",
    )  # fmt: skip
    fields = [
        tag("label", "Duration in seconds", seconds)
        if page.parameter("action") != "stop"
        else None,
        *(
            tag("input", type="hidden", name=n, value=page.parameter(n))
            for n in ("action", "target")
        ),
    ]
    try:
        action = actions.plan(page.query, page.state.components, page.settings.catalogue)
    except ValueError as error:
        return title, tag("form", fields, tag("div", tag("p.age", str(error))))
    shown = (
        tag("h2", f"{action.title}?"),
        soft(f"This changes the cluster {page.settings.cluster}. The equivalent command:"),
        tag("pre", page.commands.text(action.words)),
        action.file and (soft(f"{action.file[0]}:"), tag("pre", action.file[1])),
        tag("p.actions", tag("button.danger", action.title),
            button("Cancel", "experiments" if back == "run" else after[1:])),
    )  # fmt: skip
    return title, tag("form", fields, tag("div", shown), data_then=after)
