"""The views of the whole cluster, of one component and of the store."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from actors.placement import pinned_host
from cluster.dashboard import actions
from cluster.dashboard.state import WINDOW_S, Member
from cluster.dashboard.views import drawings, experiments, workloads
from cluster.dashboard.views.markup import ago, badge, link, meter, size
from cluster.dashboard.views.page import Page, facts, log
from cluster.lab.chaos.faults import active_faults, targets
from cluster.lab.results.chart import Chart, Series
from cluster.lab.results.markup import Content, Html, cards, join, soft, table, tag

ELECTIONS_SHOWN, FAULTS_SHOWN = 20, 6
Entry = Mapping[str, Any]


def overview(page: Page) -> Content:
    state = page.state
    return (
        tag("h1", "Cluster"),
        _summary(page),
        _timeline(page, ("Ready pods", "", state.ready_pods.since(page.now_s - WINDOW_S))),
        tag("div.columns", _links(page), _problems(page)),
        page.section("Hosts", _hosts(page), source=state.supervisor),
        page.section("Nodes", workloads.nodes(page), source=state.api),
    )


def _summary(page: Page) -> Html:
    state, now_s = page.state, page.now_s
    pods = [pod for pod in state.objects.pods.values() if not pod.finished]
    leader = state.store_leader(now_s)

    def count(good: int, total: int, is_known: bool) -> str:
        return f"{good:,} of {total:,}" if is_known else "unknown"

    components, nodes = state.components.values(), state.objects.nodes.values()
    has_report, has_objects = state.supervisor.is_current(now_s), state.api.is_current(now_s)
    return cards(
        (
            count(sum(e["ready"] for e in components), len(components), has_report),
            "components ready",
        ),
        (link(leader.name if leader else "none", "store"), "store leader"),
        (count(sum(node.ready for node in nodes), len(nodes), has_objects), "nodes ready"),
        (
            link(count(sum(p.healthy for p in pods), len(pods), has_objects), "workloads"),
            "pods ready",
        ),
    )


def _timeline(page: Page, plot: tuple[str, str, Series]) -> Html:
    lanes = Chart(page.state.timeline(page.now_s), ends_now=True).application(plot)
    return page.section(f"The last {WINDOW_S // 60} minutes", lanes)


def _leaders(page: Page) -> set[str]:
    found = {targets.leader(page.state.components, kind) for kind in targets.LED if kind != "store"}
    store = page.state.store_leader(page.now_s)
    return {name for name in (*found, store.name if store else None) if name}


def _links(page: Page) -> Html:
    state = page.state
    impaired = drawings.impaired_links(state.components, state.peer_addresses)
    legend = tag(
        "p.legend", tag("span", "★ leader"), tag("span", tag("i.cut"), "cut by a fault"),
        tag("span", tag("i.slow"), "slowed by a fault"),
    )  # fmt: skip
    drawing = drawings.topology(state.components, impaired, _leaders(page))
    return page.section("Links", drawing, legend, source=state.supervisor)


def _problems(page: Page) -> Html:
    found = [tag("li", each) for each in _find_problems(page)]
    return page.section("Problems", tag("ul.problems", found[:12]) if found else soft("None."))


def _find_problems(page: Page) -> Iterator[Content]:
    """Yield the cluster's current problems, listing causes before their symptoms."""
    state, now_s = page.state, page.now_s
    if state.supervisor.is_current(now_s):
        yield from _active_faults(page)
        yield from experiments.failing_checks(page)
        for name, entry in sorted(state.components.items()):
            if not entry["ready"]:
                yield _component(name), f" is not ready: {entry.get('detail') or entry['phase']}"
            elif entry.get("facts", {}).get("disk_full"):
                yield "The disk of ", _component(name), " is full"
    else:
        yield f"The state of the components is unknown: {state.supervisor.problem or 'loading'}"
    if state.store_probe.problem:
        yield link("The store", "store"), f" is down: {state.store_probe.problem}"
    if state.api.is_current(now_s):
        yield from workloads.problems(page)
    else:
        yield f"The state of nodes and pods is unknown: {state.api.problem or 'loading'}"


def _active_faults(page: Page) -> Iterator[Content]:
    faults = page.state.faults(page.now_s)
    for fault in faults[:FAULTS_SHOWN]:
        component = link(fault.scope, "component", name=min(fault.components))
        yield (
            f"Active fault: {fault.action} ",
            link(fault.scope, "workloads") if fault.pods else component,
        )
    if len(faults) > FAULTS_SHOWN:
        yield f"{len(faults) - FAULTS_SHOWN} more faults are active"


def _component(name: str) -> Html:
    return link(name, "component", name=name)


def _hosts(page: Page) -> Iterator[Content]:
    hosts: dict[str, dict[str, Entry]] = defaultdict(dict)
    # With a private Ray head there is one host, and the supervisor's entry does not name it.
    only = max((entry.get("host", "") for entry in page.state.components.values()), default="")
    for name, entry in sorted(page.state.components.items()):
        hosts[pinned_host(entry.get("host") or only)][name] = entry
    leaders = _leaders(page)
    for host, entries in sorted(hosts.items()):
        cpu, memory = (
            sum(entry.get("facts", {}).get(key, 0) for entry in entries.values())
            for key in ("cpu_percent", "memory_bytes")
        )
        usage = f" its components use {cpu} % of a core and {size(memory)} of resident memory"
        yield tag("h3", host, tag("span.soft", usage))
        rows = (
            (_component(name), (page.health(name), [badge("leader", "note")] * (name in leaders)),
             entry.get("restarts", 0), *_usage(entry), _detail(name, entry))
            for name, entry in entries.items()
        )  # fmt: skip
        yield table(("Component", "State", "Restarts", "CPU", "Memory", "Detail"), rows)


def _usage(entry: Entry) -> tuple[str, str]:
    """Format a component's CPU and memory usage.

    The values are empty for a component that is down or runs an older release.
    """
    known = entry.get("facts", {})
    cpu, memory = known.get("cpu_percent"), known.get("memory_bytes")
    return "" if cpu is None else f"{cpu} %", "" if memory is None else size(memory)


def _detail(name: str, entry: Entry) -> Content:
    faults = active_faults.lines({name: entry})[:FAULTS_SHOWN]
    return [badge(fault, "note") for fault in faults], entry.get("detail", "")


def _disturb(page: Page, name: str) -> Html:
    entry = page.state.components.get(name)
    if entry is None or not actions.can_disturb(entry):
        return Html()
    buttons = join(page.action(text, verb, name) for verb, text in actions.DISTURBANCES.items())
    return tag("span.actions", buttons) if buttons else buttons


def component(page: Page) -> Content:
    name = page.parameter("name")
    if (entry := page.state.components.get(name)) is None:
        return tag("h1", name), soft("The cluster has no component of this name.")
    cpu, memory = _usage(entry)
    impaired = drawings.impaired_links(page.state.components, page.state.peer_addresses)
    links = (f"{min(pair - {name})}: {how}" for pair, how in impaired.items() if name in pair)
    rows: list[tuple[str, Content]] = [
        ("State", (page.health(name), _detail(name, entry))),
        ("Impaired links", ", ".join(sorted(links))),
        ("Host", pinned_host(entry.get("host", ""))),
        ("Address", ", ".join(entry.get("addresses", ()))),
        ("Process", str(entry.get("pid") or "")),
        ("CPU", cpu), ("Resident memory", memory), ("Restarts", entry.get("restarts", 0)),
        ("Last exit", entry.get("last_error")),
        ("Node", link(name, "node", name=name) if name in page.state.objects.nodes else None),
    ]  # fmt: skip
    return (
        tag("h1", name),
        tag("p", _disturb(page, name)),
        page.section("", facts(rows), source=page.state.supervisor),
        page.fetched("Log", page.details.component_log(name), log),
    )


def store(page: Page) -> Content:
    state, now_s = page.state, page.now_s
    head = ("Member", "Role", "Term", "Commit index", "Applied", "Lag", "Size", "Watches", "")
    rows = (_member(page, name, member) for name, member in state.members.items())
    elections = [each for each in reversed(state.elections) if each.kind == "store"]
    changes = table(
        ("When", "Term", "New leader", "Previous leader"),
        ((ago(e.at_s, now_s), e.term, e.leader, e.previous) for e in elections[:ELECTIONS_SHOWN]),
        len(elections),
    )
    return (
        tag("h1", "Store"),
        _store_summary(page),
        page.section("Members", table(head, rows)),
        _timeline(page, ("Writes", "per second", state.writes.since(now_s - WINDOW_S))),
        tag("div.columns", _links(page),
            page.section("Elections", changes or soft("None since this page was opened."))),
    )  # fmt: skip


def _store_summary(page: Page) -> Html:
    state = page.state
    leader = state.store_leader(page.now_s)
    servers = [e.get("facts", {}) for e in state.components.values() if e["kind"] == "api-server"]
    counts = [each["watchers"] for each in servers if "watchers" in each]
    is_known = counts and state.supervisor.is_current(page.now_s)
    return cards(
        (leader.name if leader else "none", "leader"),
        (leader.term if leader else "unknown", "term"),
        (leader.revision if leader else "unknown", "revision"),
        (sum(counts) if is_known else "unknown", "watches on the API servers"),
    )


def _member(page: Page, name: str, member: Member) -> list[Content]:
    status, freshness = member.status, member.freshness
    buttons = _disturb(page, name)
    if status is None or freshness.updated_s is None:
        role = badge(freshness.problem or "loading", "bad" if freshness.problem else "unknown")
        return [_component(name), role, *[""] * 6, buttons]
    leader = page.state.store_leader(page.now_s)
    reported = page.state.components.get(name, {}).get("facts", {})
    if not freshness.is_current(page.now_s):
        role = join(
            badge("no response", "bad"), f"last seen {ago(freshness.updated_s, page.now_s)}"
        )
    elif leader is not None and leader.name == name:
        role = badge("leader", "good")
    elif status.leader == name:
        role = badge("deposed leader", "warn")
    else:
        role = badge("follower", "note") if status.leader else badge("has no leader", "warn")
    used: Content = size(status.db_size_bytes)
    if quota := reported.get("quota_bytes"):
        used = meter(status.db_size_bytes, quota, f"{used} of {size(quota)}")
    lag = max(0, leader.raft_index - status.applied_index) if leader else "unknown"
    numbers = status.term, status.raft_index, status.applied_index, lag
    return [_component(name), role, *numbers, used, reported.get("watchers", ""), buttons]
