"""The views of workloads, pods and nodes. Each symptom links to the object that explains it."""

from __future__ import annotations

import heapq
import re
from collections.abc import Collection, Iterator
from functools import lru_cache

from cluster.dashboard import objects
from cluster.dashboard.objects import Event, Node, NodeRequests, Pod, Workload
from cluster.dashboard.views import drawings
from cluster.dashboard.views.markup import ROWS_MAX, address, ago, badge, link, meter, size
from cluster.dashboard.views.page import Page, facts, log
from cluster.lab.results.markup import Content, Html, folded, join, soft, table, tag
from cluster.machinery.meta import Object

NODES_LISTED, WARNINGS_SHOWN = 24, 30
RECENT_S = 120
_WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "Job")


def problems(page: Page) -> Iterator[Content]:
    found = page.state.objects
    if lost := [node for node in found.nodes.values() if not node.ready]:
        first = min(lost)
        others = f" and {len(lost) - 1:,} more are" if len(lost) > 1 else " is"
        yield "Node ", _object(f"Node/{first.key}"), f"{others} not ready"
    unhealthy = _unhealthy(found.pods.values())
    warnings = found.newest_warnings()
    for pod in heapq.nsmallest(3, unhealthy, key=_urgency):
        cause = _cause(page, pod, warnings)
        yield "Pod ", _object(f"Pod/{pod.key}"), f" is {pod.status}", cause and join(": ", cause)
    if len(unhealthy) > 3:
        yield link(f"{len(unhealthy) - 3:,} more pods are not healthy", "workloads")
    for each in heapq.nsmallest(3, (w for w in found.all_workloads() if w.cause)):
        yield _object(each.key), f": {each.cause}"


def _object(about: str) -> Content:
    """Link to the page of an object, if its kind has one. See `objects.Event.about`."""
    kind, _, key = about.partition("/")
    if kind in ("Pod", "Node"):
        return link(key, kind.lower(), name=key)
    return link(f"{kind} {key}", "workload", name=about) if kind in _WORKLOADS else f"{kind} {key}"


def _unhealthy(pods: Collection[Pod]) -> list[Pod]:
    return [pod for pod in pods if not pod.healthy]


def _urgency(pod: Pod) -> tuple[bool, bool, bool, float, str]:
    """Return a sort key that puts unhealthy pods first, preferring a known cause and then older
    pods.
    """
    return pod.healthy, pod.finished, not pod.cause, pod.created_s, pod.key


def _cause(page: Page, pod: Pod, warnings: dict[str, Event]) -> Content:
    if pod.healthy:
        return ""
    node = page.state.objects.nodes.get(pod.node)
    if node is not None and not node.ready and not pod.finished:
        return "its node ", _object(f"Node/{pod.node}"), " is not ready"
    warning = warnings.get(f"Pod/{pod.key}")
    # An event may be about an earlier pod of the same name.
    return pod.cause or (warning.message if warning and warning.at_s >= pod.created_s else "")


def _faults_by_pod(page: Page) -> dict[str, set[str]]:
    actions: dict[str, set[str]] = {}
    for fault in page.state.faults(page.now_s):
        for key in fault.pods & page.state.objects.pods.keys():
            actions.setdefault(key, set()).add(fault.action)
    return actions


def _fault_badges(actions: Collection[str]) -> Content:
    return [badge(f"fault: {action}", "injected") for action in sorted(actions)]


def _status(pod: Pod, faults: dict[str, set[str]]) -> Content:
    """Render a pod's status, which does not prove that a pod under a fault is healthy."""
    tone = "unknown" if pod.healthy and pod.key in faults else _tone(pod)
    return badge(pod.status, tone), _fault_badges(faults.get(pod.key, ()))


def _pods(page: Page, pods: Collection[Pod]) -> Html:
    warnings, faults = page.state.objects.newest_warnings(), _faults_by_pod(page)
    rows = (
        (_object(f"Pod/{pod.key}"), _status(pod, faults), pod.restarts,
         pod.node and _object(f"Node/{pod.node}"), ago(pod.created_s, page.now_s),
         _cause(page, pod, warnings))
        for pod in heapq.nsmallest(ROWS_MAX, pods, key=_urgency)
    )  # fmt: skip
    return table(("Pod", "Status", "Restarts", "Node", "Created", "Cause"), rows, len(pods))


def _tone(pod: Pod) -> str:
    return "good" if pod.healthy else "bad" if pod.cause else "warn"


def overview(page: Page) -> Content:
    found, text, api = page.state.objects, page.parameter("q").strip().lower(), page.state.api
    matching = [pod for pod in found.pods.values() if text in pod.key]
    faults = _faults_by_pod(page)
    pods = [pod for pod in matching if text or not pod.healthy or pod.key in faults]
    rollouts = [each for each in found.all_workloads() if text in each.key.lower()]
    warnings = [each for each in found.warnings.values() if text in each.about.lower()]
    recent = [each for each in warnings if page.now_s - each.at_s < RECENT_S]
    older = [each for each in warnings if page.now_s - each.at_s >= RECENT_S]
    return (
        tag("h1", "Workloads"),
        page.filter("Filter by namespace or name"),
        page.section("Pods" if text else "Pods that are not healthy or have a fault",
                     _pods(page, pods) or soft("None."), source=api),
        page.section("Rollouts", _rollouts(page, rollouts) or soft("None."), source=api),
        page.section("Warnings", _warnings(page, recent) or soft("No recent warnings."),
                     folded("Older warnings", len(older), _warnings(page, older)), source=api),
    )  # fmt: skip


def _warnings(page: Page, warnings: Collection[Event]) -> Html:
    newest = heapq.nlargest(WARNINGS_SHOWN, warnings, key=lambda each: each.at_s)
    rows = (
        (ago(e.at_s, page.now_s), _object(e.about), e.reason, e.times, e.message) for e in newest
    )
    return table(("When", "Object", "Reason", "Times", "Message"), rows, len(warnings))


def _rollouts(page: Page, rollouts: Collection[Workload]) -> Html:
    unhealthy = sorted(_unhealthy(page.state.objects.pods.values()), key=_urgency, reverse=True)
    first_pods = {pod.owner: pod for pod in unhealthy}
    faults: dict[str, set[str]] = {}
    for key, actions in _faults_by_pod(page).items():
        faults.setdefault(page.state.objects.pods[key].owner, set()).update(actions)

    def row(each: Workload) -> tuple[Content, ...]:
        updated = None if each.updated is None else _share(each.updated, each.desired)
        pod = None if each.done else first_pods.get(each.key)
        cause = each.cause, pod and (" Pod ", _object(f"Pod/{pod.key}"), f" is {pod.status}.")
        ready = _share(each.ready, each.desired)
        state = _rollout_state(each), _fault_badges(faults.get(each.key, ()))
        return _object(each.key), state, ready, updated, cause

    first = heapq.nsmallest(
        ROWS_MAX, rollouts, key=lambda w: (w.done, not w.cause, w.key not in faults, w.key)
    )
    head = ("Workload", "State", "Ready", "Up to date", "Cause")
    return table(head, map(row, first), len(rollouts))


def _rollout_state(each: Workload) -> Html:
    if each.done:
        return badge("complete", "good")
    return badge("blocked", "bad") if each.cause else badge("in progress", "warn")


def _share(count: int, desired: int) -> Html:
    return meter(count, desired, f"{count:,} of {desired:,}")


def workload(page: Page) -> Content:
    key, found = page.parameter("name"), page.state.objects
    summary = _rollouts(page, [each for each in found.all_workloads() if each.key == key])
    pods = _pods(page, [pod for pod in found.pods.values() if pod.owner == key])
    return (
        tag("h1", key.replace("/", " ", 1)),
        page.section("", summary or soft("This workload does not exist."), source=page.state.api),
        page.section("Pods", pods or soft("None."), source=page.state.api),
        _events(page, key) if summary else None,
    )


def _events(page: Page, about: str) -> Html:
    def render(events: list[Event]) -> Content:
        rows = (
            (ago(e.at_s, page.now_s), badge(e.reason, "warn") if e.is_warning else e.reason,
             e.times, e.message)
            for e in events[:WARNINGS_SHOWN]
        )  # fmt: skip
        return table(("When", "Reason", "Times", "Message"), rows, len(events)) or soft("None.")

    return page.fetched("Events", page.details.events(about), render)


def pod(page: Page) -> Content:
    key, api = page.parameter("name"), page.state.api
    title = tag("h1", f"Pod {key}")
    if (found := page.state.objects.pods.get(key)) is None:
        return title, page.section("", soft("This pod does not exist."), source=api)
    rows: list[tuple[str, Content]] = [
        ("Status", _status(found, _faults_by_pod(page))),
        ("Cause", _cause(page, found, page.state.objects.newest_warnings())),
        ("Node", found.node and _object(f"Node/{found.node}")),
        ("Owner", found.owner and _object(found.owner)),
        ("Requests", f"{found.cpu:g} CPU, {size(found.memory)} memory"),
        ("Created", ago(found.created_s, page.now_s)),
    ]
    whole = page.details.pod(key)
    return (
        title,
        page.section("", facts(rows), source=api),
        page.fetched("Containers", whole, lambda obj: _containers(key, obj)),
        _events(page, f"Pod/{key}"),
        _log(page, key, whole.value) if whole.value and found.node else None,
    )


def _containers(key: str, obj: Object) -> Html:
    """Render a pod's containers, omitting environment variables and commands.

    Those fields often contain credentials.
    """
    statuses = {each["name"]: each for each in objects.containers(obj)}
    rows = []
    for container in (*obj["spec"].get("initContainers", ()), *obj["spec"]["containers"]):
        status = statuses.get(name := container["name"], {})
        last = objects.state_text(status.get("lastState") or {})
        logs = [link("log", "pod", name=key, container=name)] * bool(status)
        logs += [
            join(", ", link("previous log", "pod", name=key, container=name, previous="1"))
        ] * bool(last)
        state = objects.state_text(status.get("state") or {}) or "not created"
        state += ", not ready" * (state == "running" and not status.get("ready"))
        rows.append(
            (name, container.get("image", ""), state, status.get("restartCount"), last, logs)
        )
    return table(("Container", "Image", "State", "Restarts", "Last state", "Logs"), rows)


def _log(page: Page, key: str, obj: Object) -> Html:
    troubled = [c["name"] for c in objects.containers(obj) if not c.get("ready")]
    name = page.parameter("container") or [*troubled, obj["spec"]["containers"][0]["name"]][0]
    previous = bool(page.parameter("previous"))
    title = f"{'Previous log' if previous else 'Log'} of {name}"
    return page.fetched(title, page.details.pod_log(key, name, previous), log)


@lru_cache(maxsize=1 << 15)
def _natural(name: str) -> list[str]:
    """Return a natural sort key, so that node-2 sorts before node-10."""
    return [part.zfill(12) if part.isdigit() else part for part in re.split(r"(\d+)", name)]


def _in_order(page: Page) -> list[Node]:
    return sorted(page.state.objects.nodes.values(), key=lambda each: _natural(each.key))


def nodes(page: Page) -> Content:
    """Render the node list.

    A large cluster gets a heat map, and only some of its nodes are listed.
    """
    every, totals = _in_order(page), page.state.objects.requested()
    head = ("Node", "Status", "Pods", "CPU requested", "Memory requested")
    if len(every) <= NODES_LISTED:
        return table(head, (_node(each, totals[each.key]) for each in every)) or soft("None.")
    shares = {each.key: totals[each.key].share_of(each) for each in every}
    cells = [
        drawings.heat(shares[n.key], ready=n.ready, unhealthy=bool(totals[n.key].unhealthy))
        for n in every
    ]
    matching = [each for each in every if page.parameter("q").strip() in each.key]
    listed = heapq.nsmallest(
        NODES_LISTED // 2,
        matching,
        key=lambda n: (n.ready, -totals[n.key].unhealthy, -shares[n.key]),
    )
    return (
        soft("Each square is a node, by name. Its colour is the highest requested share of its "
             "CPU, memory and pod slots. Select a square to open the node."),
        drawings.heat_map(cells),
        page.filter("Find a node"),
        table(head, (_node(each, totals[each.key]) for each in listed), len(matching)),
    )  # fmt: skip


def _node(each: Node, total: NodeRequests) -> tuple[Content, ...]:
    unhealthy = f", {total.unhealthy:,} not healthy" * bool(total.unhealthy)
    return (
        _object(f"Node/{each.key}"),
        badge(each.status, "good" if each.status == "Ready" else "warn" if each.ready else "bad"),
        meter(total.pods, each.pods, f"{total.pods:,} of {each.pods:,.0f}{unhealthy}"),
        meter(total.cpu, each.cpu, f"{total.cpu:.3g} of {each.cpu:g}"),
        meter(total.memory, each.memory, f"{size(total.memory)} of {size(each.memory)}"),
    )


def node(page: Page) -> Content:
    name, found, api = page.parameter("name"), page.state.objects, page.state.api
    if (cell := page.parameter("cell")).isdecimal() and len(cell) < 9:
        chosen = _in_order(page)[int(cell) :][:1]
        return tag(
            "div", data_redirect=address("node", name=chosen[0].key) if chosen else "#cluster"
        )
    if (each := found.nodes.get(name)) is None:
        return tag("h1", f"Node {name}"), page.section(
            "", soft("This node does not exist."), source=api
        )
    _, status, *usage = _node(each, found.requested()[name])
    entry = page.state.components.get(each.component)
    runs_on = entry and (
        link(each.component, "component", name=each.component), " ", page.health(each.component),
        entry.get("detail", ""),
    )  # fmt: skip
    labels = ("Pods", "CPU requested", "Memory requested")
    rows = [("Status", join(status, each.cause)), ("Component", runs_on or None)]
    return (
        tag("h1", f"Node {name}"),
        page.section("", facts([*rows, *zip(labels, usage, strict=True)]), source=api),
        page.section("Pods", _pods(page, [p for p in found.pods.values() if p.node == name])
                     or soft("None."), source=api),
        _events(page, f"Node/{name}"),
    )  # fmt: skip
