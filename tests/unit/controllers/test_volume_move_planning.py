"""The choice of a move's target, and the decisions that a real cluster rarely has to make."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from cluster.cloud.providers.ray import scaling
from cluster.controllers.node_fit import NodeFit
from cluster.controllers.storage.moves import planning
from cluster.controllers.storage.moves.planning import Group
from cluster.machinery import local_volumes, meta, volume_moves
from cluster.machinery.meta import Object
from cluster.machinery.volume_moves import Move, Phase, Report, Request, Role, State, Transfer

RUNNING = Move(Phase.COPYING, "m1", 1, "a", "b", ("v",))
APART = {
    "podAntiAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": [
            {"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "zone"}
        ]
    }
}
TOGETHER = {"podAffinity": APART["podAntiAffinity"]}


def node(name: str, *, cpu: str = "4", report: Report | None = None, **labels: str) -> Object:
    reports = volume_moves.encode_all({"v": report} if report else {})
    labels = {local_volumes.HOSTNAME: name, "zone": name} | labels
    return {
        "metadata": {
            "name": name,
            "labels": labels,
            "annotations": {volume_moves.REPORTS: reports},
        },
        "spec": {},
        "status": {
            "allocatable": {"cpu": cpu, "pods": "110"},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def pod(name: str, on: str, *, cpu: str = "1", owner: str = "db", **spec: Any) -> Object:
    owners = [{"uid": owner, "controller": True}] if owner else []
    container = {"resources": {"requests": {"cpu": cpu}}, "ports": spec.pop("ports", [])}
    metadata = {"name": name, "namespace": "n", "labels": {"app": owner}, "ownerReferences": owners}
    return {"metadata": metadata, "spec": {"nodeName": on, "containers": [container], **spec}}


def volume(move: Move | None = None, request: Request | None = None, on: str = "a") -> Object:
    records = {volume_moves.MOVE: move, volume_moves.REQUEST: request}
    annotations = {name: volume_moves.encode(each) for name, each in records.items() if each}
    csi = {"driver": local_volumes.DRIVER, "volumeHandle": "v"}
    spec = {"csi": csi, "nodeAffinity": local_volumes.affinity_to(on)}
    return {"metadata": {"name": "v", "annotations": annotations}, "spec": spec}


def choose(moving: Object, nodes: list[Object], *others: Object, last: Move | None = None) -> str:
    group = Group([volume(last)], [moving], [], Request())
    fit = NodeFit([node("a"), *nodes], [moving, *others])
    target, problem = planning.choose_target(group, [node("a"), *nodes], fit, lambda _node: True)
    return meta.name(target) if target else problem


PORTS = [{"containerPort": 80, "hostPort": 80, "protocol": "TCP"}]


@pytest.mark.parametrize(
    ("moving", "other", "cause"),
    [
        (pod("p", "a", cpu="2"), pod("o", "b", cpu="3"), "b has insufficient cpu"),
        (pod("p", "a", nodeSelector={"disk": "ssd"}), pod("o", "b"), "node selector"),
        (pod("p", "a", affinity=APART), pod("o", "b"), "pod anti-affinity of pod n/p"),
        (pod("p", "a"), pod("o", "b", owner="web", affinity=APART), "pod anti-affinity"),
        (pod("p", "a", owner="web", affinity=TOGETHER), pod("o", "a"), "pod affinity"),
        (pod("p", "a", ports=PORTS), pod("o", "b", ports=PORTS), "host ports"),
    ],
)
def test_a_volume_does_not_move_to_a_node_that_could_not_run_its_pod(
    moving: Object, other: Object, cause: str
) -> None:
    assert cause in choose(moving, [node("b")], other)


def test_a_pod_does_not_repel_its_own_replacement() -> None:
    assert choose(pod("p", "a", affinity=APART), [node("b", zone="a")]) == "b"


def test_replicas_stay_apart_and_off_spot_hosts_and_a_failed_target_comes_last() -> None:
    moving, spot = pod("p", "a"), node("c", cpu="64", **{"ray.io/market-type": "spot"})
    assert choose(moving, [node("b"), spot]) == "b"
    assert choose(moving, [node("b"), spot], pod("o", "b")) == "c"
    assert choose(moving, [node("b"), spot], last=Move(Phase.FAILED, failed_targets=("b",))) == "c"


def phase_of(move: Move, report: Report, *pods: Object, request: Request | None = None) -> Phase:
    group = Group([volume(move)], pods, [], request or Request())
    return planning.next_phase(move, group, node("a"), node("b", report=report), 100.0)[0]


def test_only_a_report_on_this_move_advances_it() -> None:
    stopping = replace(RUNNING, phase=Phase.STOPPING)
    assert phase_of(stopping, Report("m1", State.COMPLETE)) == Phase.MOVED
    assert phase_of(stopping, Report("m0", State.COMPLETE)) == Phase.STOPPING
    assert phase_of(stopping, Report("m0", State.FAILED, error="old")) == Phase.STOPPING
    assert phase_of(stopping, Report("m1", State.COMPLETE), pod("late", "a")) == Phase.STOPPING


def test_a_pod_without_a_controller_runs_until_the_move_is_overdue() -> None:
    bare, caught_up = pod("p", "a", owner=""), Report("m1", State.CAUGHT_UP)
    assert phase_of(RUNNING, caught_up, bare, request=Request(stop_by_s=101)) == Phase.COPYING
    assert phase_of(RUNNING, Report(), bare, request=Request(stop_by_s=100)) == Phase.STOPPING


def test_an_incomplete_copy_is_kept_while_the_original_may_be_lost() -> None:
    failed = planning.in_phase(RUNNING, Phase.FAILED, "no response", 0.0)
    nodes = {"a": node("a"), "b": node("b")}
    assert planning.transfers(volume(failed), nodes, 100.0)["b"].role == Role.DISCARD
    assert not planning.transfers(volume(failed), {"b": node("b")}, 100.0)
    assert not planning.transfers(volume(failed, Request(deadline_s=99)), nodes, 100.0)


def test_the_autoscaler_adds_a_node_for_a_waiting_move_and_keeps_the_target_of_a_running_one() -> (
    None
):
    waiting = Move(Phase.WAITING, message="there is no other node")
    assert scaling.needs_target(volume(waiting, Request()))
    assert not scaling.needs_target(volume(waiting, Request(target="b")))
    assert not scaling.needs_target(volume(waiting))
    assert scaling.nodes_of_volume(volume(RUNNING, Request())) == ["a", "b"]


@pytest.mark.parametrize("text", ["", "b", "[]", '{"target": 1}', '{"stop_by_s": "soon"}', "[" * 9])
def test_a_malformed_request_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"JSON object|wrong type"):
        volume_moves.request_of({"metadata": {"annotations": {volume_moves.REQUEST: text}}})


@pytest.mark.parametrize(("is_drain", "expected"), [(False, Phase.FAILED), (True, Phase.MOVED)])
def test_only_a_drain_commits_to_a_target_that_was_cordoned_meanwhile(
    is_drain: bool, expected: Phase
) -> None:
    move = replace(RUNNING, phase=Phase.STOPPING)
    target = node("b", report=Report("m1", State.COMPLETE)) | {"spec": {"unschedulable": True}}
    group = Group([volume(move)], [], [], Request(is_drain=is_drain))
    assert planning.next_phase(move, group, node("a"), target, 100.0)[0] == expected


def test_the_complete_copy_of_a_lost_source_is_used_even_after_a_cancellation() -> None:
    move = replace(RUNNING, phase=Phase.STOPPING)
    target = node("b", report=Report("m1", State.COMPLETE))
    group = Group([volume(move)], [], [], None)
    assert planning.next_phase(move, group, None, target, 100.0)[0] == Phase.MOVED


def test_a_move_fails_if_a_budget_waits_for_a_replacement_that_waits_for_the_move() -> None:
    report, pods = Report("m1", State.CAUGHT_UP), (pod("running", "a"), pod("replacement", ""))
    recent = replace(RUNNING, phase=Phase.STOPPING, changed_s=0.0)
    old = replace(recent, changed_s=-1000.0)
    assert phase_of(recent, report, *pods) == Phase.STOPPING
    assert phase_of(old, report, *pods) == Phase.FAILED
    assert phase_of(old, report, pods[0]) == Phase.STOPPING
    assert phase_of(old, report, *pods, request=Request(stop_by_s=200.0)) == Phase.STOPPING


@pytest.mark.parametrize(
    ("failures", "deadline_s", "expected_s"),
    [
        pytest.param(0, 1120.0, 0.0, id="the first attempt does not wait"),
        pytest.param(1, 1120.0, 1002.0, id="a distant deadline changes nothing"),
        pytest.param(7, 0.0, 1128.0, id="without a deadline"),
        pytest.param(7, 1120.0, 1030.0, id="most of the time before the deadline remains"),
        pytest.param(7, 1001.0, 1002.0, id="attempts never follow each other at once"),
        pytest.param(7, 900.0, 1128.0, id="the host has outlived its deadline"),
    ],
)
def test_the_back_off_of_a_drain_ends_well_before_its_deadline(
    failures: int, deadline_s: float, expected_s: float
) -> None:
    failed = Move(Phase.FAILED, failed_targets=("b",) * failures, changed_s=1000.0)
    request = Request(is_drain=True, deadline_s=deadline_s)
    assert planning.retry_at_s(failed, request) == expected_s


def test_a_users_target_and_a_drains_times_both_count() -> None:
    drain = Request(is_drain=True, deadline_s=50)
    merged = planning.merge_requests([Request(target="b", deletes_pods=True), drain])
    assert merged == replace(drain, target="b", deletes_pods=True)
    assert planning.merge_requests([]) is None


def changed(phase: str = "Bound", metadata: Object | None = None, **spec: Any) -> Object:
    usual = volume(RUNNING)
    metadata = usual["metadata"] | (metadata or {})
    return {"metadata": metadata, "spec": usual["spec"] | spec, "status": {"phase": phase}}


@pytest.mark.parametrize(
    ("each", "cause"),
    [
        (changed(persistentVolumeReclaimPolicy="Delete"), ""),
        (changed("Released", persistentVolumeReclaimPolicy="Retain"), ""),
        (changed("Released", persistentVolumeReclaimPolicy="Delete"), "it is being deleted"),
        (changed("Failed", {"deletionTimestamp": "now"}), "it is being deleted"),
        (changed(csi={"driver": local_volumes.DRIVER, "volumeHandle": ".."}), "is invalid"),
        (changed(csi={"driver": "other", "volumeHandle": "v"}), "only volumes of"),
        (changed(nodeAffinity={}), "exactly one node"),
    ],
)
def test_a_move_fails_once_its_volume_cannot_move(each: Object, cause: str) -> None:
    group = Group([each], [], [], Request())
    phase, message = planning.next_phase(RUNNING, group, node("a"), node("b"), 100.0)
    assert phase == (Phase.FAILED if cause else Phase.COPYING)
    assert cause in message
    assert planning.may_discard(each, {}, 100.0) == bool(cause)


def tainted(name: str) -> Object:
    return node(name) | {"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}}


@pytest.mark.parametrize(
    ("nodes", "named", "outcome"),
    [
        ([], "", "there is no other node"),
        ([node("b")], "c", "there is no other node c"),
        ([node("b"), tainted("c")], "c", "c"),
        ([tainted("b")], "", "no node is suitable: b has a taint"),
        ([tainted("c"), tainted("b")], "", "no node is suitable: b has a taint, like 1 more"),
        ([node("stale")], "", "no node is suitable: stale has yet to delete an earlier copy"),
        ([node("b", **{"ray.io/market-type": "spot"}), node("c")], "", "c"),
    ],
)
def test_the_target_of_a_volume_without_pods(nodes: list[Object], named: str, outcome: str) -> None:
    group = Group([volume(Move(stale_copies={"stale": "m0"}))], [], [], Request(target=named))
    target, problem = planning.choose_target(group, nodes, NodeFit(nodes, []), lambda _: True)
    assert (meta.name(target) if target else problem) == outcome


def test_the_node_with_the_most_free_cpu_is_preferred() -> None:
    assert choose(pod("p", "a"), [node("b"), node("c", cpu="8")]) == "c"


@pytest.mark.parametrize(
    ("phase", "stale_copies", "failed_targets"),
    [
        (Phase.COPYING, {"x": "m0"}, ("x",)),
        (Phase.STOPPING, {"x": "m0"}, ("x",)),
        (Phase.MOVED, {"x": "m0", "a": "m1"}, ()),
        (Phase.FAILED, {"x": "m0", "b": "m1"}, ("x", "b")),
    ],
)
def test_only_the_copy_that_has_lost_becomes_stale(
    phase: Phase, stale_copies: dict[str, str], failed_targets: tuple[str, ...]
) -> None:
    earlier = Move(Phase.FAILED, "m0", 4, stale_copies={"x": "m0"}, failed_targets=("x",))
    move = planning.in_phase(planning.begun(earlier, RUNNING, 10.0), phase, "", 20.0)
    assert (move.number, move.stale_copies, move.failed_targets) == (
        5,
        stale_copies,
        failed_targets,
    )
    assert move.changed_s == (10 if phase == Phase.COPYING else 20)


@pytest.mark.parametrize(
    ("move", "source", "target", "message"),
    [
        (RUNNING, None, node("b"), "a was lost before the copy was complete"),
        (RUNNING, None, None, "a was lost before the copy was complete"),
        (RUNNING, node("a"), None, "b was lost"),
        (RUNNING, node("a"), node("b") | {"status": {}}, "b was lost"),
        (RUNNING, node("a"), node("b") | {"spec": {"unschedulable": True}}, "b was cordoned"),
        (RUNNING, node("a"), node("b", report=Report("m1", State.FAILED, error="full")), "full"),
        (replace(RUNNING, group=("w",)), node("a"), node("b"), "a new pod also uses the volume v"),
    ],
)
def test_a_failed_move_names_its_cause(
    move: Move, source: Object | None, target: Object | None, message: str
) -> None:
    group = Group([volume(move)], [], [], Request(is_drain=True))
    assert planning.next_phase(move, group, source, target, 100.0) == (Phase.FAILED, message)


@pytest.mark.parametrize("state", [State.CAUGHT_UP, State.COMPLETE])
def test_pods_stop_only_when_the_copy_has_caught_up(state: State) -> None:
    assert phase_of(RUNNING, Report(), pod("p", "a")) == Phase.COPYING
    assert phase_of(RUNNING, Report("m1", state), pod("p", "a")) == Phase.STOPPING
    bare = pod("p", "a", owner="")
    request = Request(deletes_pods=True)
    assert phase_of(RUNNING, Report("m1", state), bare, request=request) == Phase.STOPPING


@pytest.mark.parametrize(("phase", "seals"), [(Phase.COPYING, False), (Phase.STOPPING, True)])
def test_the_source_is_sealed_only_when_its_pods_stop(phase: Phase, seals: bool) -> None:
    source = node("a")
    source["status"]["addresses"] = [
        {"type": "Hostname", "address": "a"},
        {"type": "InternalIP", "address": "10.0.0.1"},
    ]
    source["status"]["daemonEndpoints"] = {"kubeletEndpoint": {"Port": 10250}}
    moving = volume(replace(RUNNING, phase=phase))
    assert planning.transfers(moving, {"a": source, "b": node("b")}, 100.0) == {
        "a": Transfer(Role.SEND, "m1", 1, "b", "", seals),
        "b": Transfer(Role.RECEIVE, "m1", 1, "a", "10.0.0.1:10250"),
    }
    assert planning.transfers(moving, {"a": source}, 100.0) == {}


def test_stale_copies_go_only_while_the_original_is_safe() -> None:
    nodes = {"a": node("a")}
    assert planning.may_discard(volume(request=Request(deadline_s=101)), nodes, 100.0)
    assert not planning.may_discard(volume(request=Request(deadline_s=100)), nodes, 100.0)
    assert not planning.may_discard(volume(), {"a": node("a") | {"status": {}}}, 100.0)
    malformed = changed(metadata={"annotations": {volume_moves.REQUEST: "["}})
    assert planning.may_discard(malformed, nodes, 100.0)


def test_a_stale_copy_is_forgotten_only_when_its_node_reports_its_deletion() -> None:
    move = Move(stale_copies={"b": "m1", "c": "m1", "gone": "m1"})
    nodes = {
        "b": node("b", report=Report("m1", State.DISCARDED)),
        "c": node("c", report=Report("m0", State.DISCARDED)),
    }
    assert list(planning.without_discarded(volume(move), nodes).stale_copies) == ["c", "gone"]


def test_pods_stop_when_one_volume_is_complete_and_the_other_has_caught_up() -> None:
    second = changed(csi={"driver": local_volumes.DRIVER, "volumeHandle": "w"})
    reports = {"v": Report("m1", State.COMPLETE), "w": Report("m1", State.CAUGHT_UP)}
    target = node("b")
    target["metadata"]["annotations"][volume_moves.REPORTS] = volume_moves.encode_all(reports)
    group = Group([volume(RUNNING), second], [], [], Request())
    assert planning.next_phase(RUNNING, group, node("a"), target, 100.0)[0] == Phase.STOPPING


def test_a_replacement_pod_does_not_delay_the_move_that_it_waits_for() -> None:
    stopping = replace(RUNNING, phase=Phase.STOPPING)
    assert phase_of(stopping, Report("m1", State.COMPLETE), pod("replacement", "")) == Phase.MOVED
