"""What the dashboard derives from reports and objects, without a cluster."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from cluster.dashboard import actions, feed, objects, views
from cluster.dashboard.commands import Commands
from cluster.dashboard.details import CachedDetail
from cluster.dashboard.state import WINDOW_S, Series, State
from cluster.dashboard.views import drawings
from cluster.dashboard.views.page import Page, Settings
from cluster.lab.chaos import progress
from cluster.lab.chaos.load.history import Call
from cluster.lab.chaos.observations import Observations, timeline
from cluster.lab.chaos.spec import experiment
from cluster.lab.results import runs
from raftstore.types import MemberStatus

NOW = 1_800_000_000.0
HOSTILE = '"><script>alert(1)</script>'
CREATED = {"creationTimestamp": "2027-01-15T07:59:00Z"}


def component(kind: str, address: str = "", **facts: Any) -> dict[str, Any]:
    return {"kind": kind, "ready": True, "phase": "running", "addresses": [address], "facts": facts}


def member(name: str, leader: str, term: int) -> MemberStatus:
    return MemberStatus(name, "", leader, term, 9, 9, 9, 100, True)


def pod(name: str, status: dict[str, Any], cpu: str = "1", node: str = "") -> objects.Pod:
    container = {"name": "main", "resources": {"requests": {"cpu": cpu}}}
    metadata = {"name": name, "namespace": "shop", **CREATED}
    spec = {"containers": [container], "nodeName": node}
    return objects.pod({"metadata": metadata, "spec": spec, "status": status})


def render(state: State, now_s: float = NOW, **query: str) -> str:
    details = Mock(
        **{f"{name}.return_value": CachedDetail() for name in ("pod", "events", "component_log")}
    )
    settings = Settings("test", False, {"quiet": HOSTILE})
    return views.render(Page(state, details, Commands([], [], Path()), settings, query, now_s))


@pytest.fixture
def state() -> State:
    found = State()
    found.components = {"store-0": component("store"), "api-server-0": component("api-server")}
    found.supervisor.succeeded(NOW)
    found.api.succeeded(NOW)
    return found


def test_a_cut_off_leader_of_an_earlier_term_is_not_shown_as_the_leader(state: State) -> None:
    state.record_member("store-0", member("store-0", "store-0", 1), NOW)
    state.record_member("store-1", member("store-1", "store-1", 2), NOW)
    state.record_member("store-0", member("store-0", "store-0", 1), NOW)
    assert [(e.previous, e.leader, e.term) for e in state.elections] == [("store-0", "store-1", 2)]
    assert state.store_leader(NOW).name == "store-1"
    assert "deposed leader" in render(state, view="store")
    assert state.store_leader(NOW + 60) is None


def test_old_data_is_marked_with_its_age_and_nothing_is_called_ready(state: State) -> None:
    assert "2 of 2" in render(state, view="cluster")
    page = render(state, NOW + 42, view="cluster")
    assert "Stale: last updated 42s ago" in page
    assert "2 of 2" not in page
    assert ">ready<" not in page


def test_only_links_that_exist_are_drawn_as_impaired() -> None:
    cut = {"fault": "links", "cut": True, "to": ["b:2380", "api:1", "node:1"]}
    components = {
        "store-0": component("store", "a:2379", faults=[cut]),
        "store-1": component("store", "b:2379"),
        "api-server-0": component("api-server", "api:1"),
        "node-0": component("node", "node:1", faults=[cut | {"cut": False}]),
    }
    assert drawings.impaired_links(components, {"store-1": "b:2380"}) == {
        frozenset({"store-0", "store-1"}): "cut",
        frozenset({"store-0", "api-server-0"}): "cut",
        frozenset({"node-0", "api-server-0"}): "slow",
    }


def test_the_dns_address_that_all_nodes_share_does_not_spread_a_fault() -> None:
    slow = {"fault": "links", "cut": False, "to": ["one:1", "dns:53"]}
    components = {
        "api-server-0": component("api-server", "api:1", faults=[slow]),
        "node-0": component("node", "") | {"addresses": ["zero:1", "dns:53"]},
        "node-1": component("node", "") | {"addresses": ["one:1", "dns:53"]},
    }
    assert drawings.impaired_links(components, {}) == {
        frozenset({"node-1", "api-server-0"}): "slow"
    }


def test_a_fault_in_many_components_is_one_problem(state: State) -> None:
    cut = {"fault": "links", "cut": True, "to": [], "action": "Partition", "id": "run/0"}
    state.components = {f"node-{n}": component("node", f"{n}:1", faults=[cut]) for n in range(20)}
    page = render(state, view="cluster")
    assert page.count("Active fault: Partition") == 1
    assert "and 15 more" in page


def test_faults_are_shown_on_their_pods_each_in_its_own_lane(state: State) -> None:
    ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    state.objects.pods = {f"shop/{name}": pod(name, ready) for name in "abc"}
    faults = [
        {"fault": "pod-pause", "action": "Pause", "id": n, "pods": [f"shop/{n}"]} for n in "ab"
    ]
    state.components["node-0"] = component("node", faults=faults)
    state.record_components(NOW)
    assert render(state, view="workloads").count("fault: Pause") == 2
    assert "fault: Pause" not in render(state, NOW + 60, view="workloads")
    lanes = re.findall(r"<strong>Pause</strong> ([\w/]+)<", render(state, view="cluster"))
    assert lanes == ["shop/a", "shop/b"]


def test_a_warning_about_the_host_is_shown_until_it_is_over(state: State, tmp_path: Path) -> None:
    warning = {"subject": "disk", "message": "only 1 GiB is free", "remedy": "delete files"}
    feed.apply(state, {"host_warnings": [warning]}, tmp_path)
    feed.apply(state, {}, tmp_path)
    assert "only 1 GiB is free" in render(state, view="workloads")
    feed.apply(state, {"host_warnings": []}, tmp_path)
    assert "only 1 GiB is free" not in render(state, view="workloads")


def test_a_running_experiment_has_a_banner_and_its_failing_check_is_a_problem(state: State) -> None:
    check = {"name": "db", "failing": True, "outages": [{"problem": "refused"}]}
    state.runs = [{"id": "experiments/x", "experiment": "mine", "verdict": "Running"}]
    state.progress = {"experiments/x": progress.observations("running", 3) | {"checks": [check]}}
    banner, _, main = render(state, view="cluster").partition("<main")
    assert "mine</a> running, 3 s" in banner
    assert "db</a> fails: refused" in main


def test_a_pod_that_no_scheduler_has_tried_names_its_scheduler() -> None:
    spec = {"containers": [{"name": "main"}], "schedulerName": "typo"}
    found = objects.pod({"metadata": {"name": "web", **CREATED}, "spec": spec})
    assert found.cause == 'waiting for the scheduler "typo"'


def test_the_cause_of_a_crash_loop_is_the_exit_and_not_the_back_off() -> None:
    container = {
        "name": "main",
        "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}},
        "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}},
    }
    found = pod("web", {"phase": "Running", "containerStatuses": [container]}, node="node-0")
    assert (found.status, found.healthy) == ("CrashLoopBackOff", False)
    assert found.cause == "container main: exited with code 137 (OOMKilled)"


@pytest.mark.parametrize("view", [*views.VIEWS, HOSTILE])
def test_every_view_escapes_text_from_the_cluster_and_from_the_url(state: State, view: str) -> None:
    state.components[HOSTILE] = component("node") | {"ready": False, "detail": HOSTILE}
    state.record_components(NOW)
    odd = pod(HOSTILE, {"phase": "Pending", "message": HOSTILE}, cpu="1e60", node=HOSTILE)
    state.objects.pods[odd.key] = odd
    state.objects.nodes[HOSTILE] = objects.node({"metadata": {"name": HOSTILE, **CREATED}})
    state.objects.warnings["a"] = objects.Event("a", HOSTILE, True, HOSTILE, HOSTILE, 1, NOW)
    about = dict.fromkeys(("id", "experiment", "description", "started", "command"), HOSTILE)
    state.runs = [about | {"verdict": verdict} for verdict in ("Running", "Failed", "Passed")]
    for name in (HOSTILE, odd.key):
        query = dict.fromkeys(("id", "target", "seconds", "then"), HOSTILE)
        page = render(state, view=view, name=name, action="kill", **query)
        assert "<main" in page
        assert "<script" not in page


def test_the_page_of_5000_nodes_has_few_elements_and_each_square_opens_its_node(
    state: State,
) -> None:
    for number in range(5000):
        name = f"sim-{number}"
        state.objects.nodes[name] = objects.Node(name, "", number != 1234, "", 4, 1, 110, "fleet-0")
    page = render(state, view="cluster")
    assert page.count("<") < 1500
    columns = int(re.search(r'data-columns="(\d+)"', page)[1])
    assert f'class="lost" d="M{1234 % columns} {1234 // columns}.5h1"' in page
    assert 'data-redirect="#node?name=sim-1234"' in render(state, view="node", cell="1234")


def test_a_series_keeps_only_its_window() -> None:
    series = Series()
    for second in range(10 * WINDOW_S):
        series.add(NOW + second, 1)
    assert len(series.values) == WINDOW_S + 1


@pytest.mark.parametrize(("verb", "fault"), [("pause", "Pause"), ("cut", "Partition")])
def test_the_yaml_of_an_action_is_a_valid_experiment(state: State, verb: str, fault: str) -> None:
    request = {"action": verb, "target": "store-0", "seconds": "7"}
    action = actions.plan(request, state.components, ())
    (found,) = experiment.read(yaml.safe_load(action.file[1])).faults
    assert (found.action, found.target.name, found.for_s) == (fault, "store-0", 7)


@pytest.mark.parametrize(
    "changed",
    [{"seconds": "0"}, {"seconds": "1e9"}, {"seconds": "٣"}, {"target": "store-9"},
     {"action": "down"}, {"action": "run", "target": "/etc/passwd"}],
)  # fmt: skip
def test_an_action_with_unknown_names_or_durations_is_rejected(
    state: State, changed: dict[str, str]
) -> None:
    request = {"action": "kill", "target": "store-0", "seconds": "7"}
    assert actions.plan(request, state.components, ()).words == ("kill", "store-0", "--hold", "7s")
    with pytest.raises(ValueError, match=re.escape(repr([*changed.values()][-1]))):
        actions.plan(request | changed, state.components, ["quiet"])


def test_the_feed_distinguishes_running_finished_and_abandoned_runs(tmp_path: Path) -> None:
    (tmp_path / "pki").mkdir()
    for name in feed.ACCESS_FILES:
        (tmp_path / name).write_text("{}")
    folder, producer = str(tmp_path), feed.Producer(str(tmp_path))
    about = {"description": "", "command": ""}
    with runs.begin(folder, about | {"experiment": "killed"}, b""):
        pass
    with runs.begin(folder, about | {"experiment": "load"}, b"", runs.STRESS_DIRECTORY) as run:
        verdicts = {row["experiment"]: row["verdict"] for row in producer.changes({})["runs"]}
        assert verdicts == {"killed": "Abandoned", "load": "Running"}
        assert producer.changes({}) == {}
        run.finish({"verdict": "Passed"}, "")
    assert producer.changes({})["runs"][0]["verdict"] == "Passed"
    assert feed.result(folder, f"{runs.STRESS_DIRECTORY}/{run.name}") == b'{"verdict": "Passed"}'
    with pytest.raises(FileNotFoundError, match="no run"):
        feed.result(folder, f"experiments/../{runs.STRESS_DIRECTORY}/{run.name}")


def test_the_live_timeline_equals_that_of_the_report() -> None:
    calls = [Call("get", "a", n / 7, returned_s=n / 6, outcome="ok") for n in range(60)]
    live = progress.LoadTimeline()
    for now_s in (0.4, 1.0, 1.2, 5.5, 10.3):
        rows = live.until(now_s, 0.0, [call for call in calls if call.returned_s <= now_s])
    assert rows == timeline(Observations(0.0, 10.3, calls))[:10]
