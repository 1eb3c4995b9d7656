"""Parsing of Experiments, target selection and verdicts."""

from __future__ import annotations

import asyncio
import copy
import re
from dataclasses import replace
from importlib import resources
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from actors.errors import ActorError
from actors.seams.randomness import seeded_randomness
from cluster.apiserver.injection import rules
from cluster.lab.chaos.faults import partitions, targets
from cluster.lab.chaos.faults.actions import Actions
from cluster.lab.chaos.faults.evidence import Occurrence
from cluster.lab.chaos.load.history import Call, Write
from cluster.lab.chaos.observations import Observations
from cluster.lab.chaos.observers.pod_lives import PodLives
from cluster.lab.chaos.spec import actions, schema
from cluster.lab.chaos.spec.experiment import Experiment, Target, moments, read
from cluster.lab.chaos.verdict import judge
from cluster.lab.results import claims, report
from cluster.lab.results.claims import Claim, Counterexample
from cluster.lab.results.starvation import Sample
from cluster.machinery import config_files
from cluster.machinery.customresources.documents import Documents

CATALOGUE = [
    file
    for file in resources.files("cluster.lab.chaos").joinpath("catalogue").iterdir()
    if file.name.endswith(".yaml")
]
PICTURE = {
    "store-0": {"kind": "store", "ready": True, "facts": {"leader": "store-1"}},
    "store-1": {"kind": "store", "ready": True, "facts": {"leader": "store-1"}},
    "store-2": {"kind": "store", "ready": True, "facts": {"leader": "store-1"}},
    "scheduler-0": {"kind": "scheduler", "ready": True, "facts": {"leader": False}},
    "scheduler-1": {"kind": "scheduler", "ready": True, "facts": {"leader": True}},
}
PODS = {"pods": {"selector": "app=web"}}


def written(**fault: Any) -> dict[str, Any]:
    kill = {"action": "Kill", "target": {"kind": "store"}, "after": "5s", **fault}
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    return {**head, "metadata": {"name": "mine"}, "spec": {"faults": [kill]}}


@pytest.mark.parametrize("file", CATALOGUE, ids=lambda file: file.name)
def test_catalogue_experiments_have_descriptions(file: Any) -> None:
    found = read(config_files.parse(file.read_bytes(), file.name))
    assert f"{found.name}.yaml" == file.name
    assert found.description


def test_every_fault_of_the_api_can_be_given_to_a_server() -> None:
    effects = set()
    for file in CATALOGUE:
        for fault in read(config_files.parse(file.read_bytes(), file.name)).faults:
            if fault.action == "API":
                effects.add(rules.read(fault.settings).effect)
    assert effects == {*rules.EFFECTS} - {rules.STOP}


def test_omitted_fields_have_defaults() -> None:
    found = read(written())
    assert (found.duration_s, found.load.clients, found.recovery_s) == (60, 6, 120)


@pytest.mark.parametrize(
    ("fault", "told"),
    [
        ({"acton": "Kill"}, 'unknown field "spec.faults[0].acton": did you mean action?'),
        ({"action": "Explode"}, 'Unsupported value: "Explode"'),
        ({"action": "Network"}, "network belongs to the action Network"),
        ({"action": "API", "api": {"effect": "Error"}}, "needs API servers as its target"),
        ({"action": "DNS"}, "dns belongs to the action DNS"),
        ({"action": "PIDs"}, "needs nodes as its target"),
        ({"action": "KillRayHead"}, "except KillRayHead, which has none"),
        ({"action": "DNS", "dns": {"effect": "NoAnswer"}}, "needs nodes or pods"),
        ({"target": {}}, "give exactly one of kind, name and pods"),
        ({"target": {"kind": "store", "count": 1, "percent": 5}}, "either count or percent"),
        ({"shape": "Ring"}, "shape belongs to the action Partition"),
        ({"every": "1us"}, "every: a fault may start at most 100000 times"),
        ({"every": "soon"}, "spec.faults[0].every"),
        ({"to": {"zone": "b"}}, "to belongs to the actions Partition and Network"),
        ({"target": PODS}, "this action is for components"),
        ({"action": "Partition", "to": PODS}, "both pods, or both components"),
        ({"action": "Partition", "target": PODS, "to": {"zone": "b"}}, "both pods"),
        ({"action": "Partition", "target": PODS, "shape": "Ring", "direction": "In"}, "both dir"),
        ({"action": "Network", "network": {"delay": "1s", "reorderPercent": 5}}, "use jitter"),
        ({"action": "Network", "target": PODS, "network": {"reorderPercent": 5}}, "needs a delay"),
        ({"action": "Network", "network": {}}, "give an effect"),
        ({"action": "Disk", "disk": {}}, "give an effect"),
        ({"action": "Clock", "clock": {}}, "give ahead or driftPercent"),
        ({"action": "Pause", "for": "0s"}, "for must be positive"),
        ({"after": "61s"}, "would start after the end of the experiment"),
        ({"after": "-1s"}, "must not be negative"),
        (
            {"action": "Partition", "target": PODS, "to": {**PODS, "kind": "node"}},
            "select components",
        ),
        ({"action": "DeletePod", "target": {**PODS, "leader": True}}, "select components"),
        (
            {"action": "DeletePod", "target": {"pods": {"selector": "a=b=c"}}},
            "target.pods.selector",
        ),
        ({"action": "DeletePod", "target": {"pods": {"containers": ["c"]}}}, "the whole pod"),
        ({"action": "Memory", "target": PODS, "memory": "lots"}, "faults[0].memory: expected"),
        ({"action": "Preempt"}, "this action needs target.actors"),
        ({"target": {"actors": {"name": "a"}}}, "name a Ray job or namespace"),
        ({"target": {"actors": {"job": "a"}}}, "give a name, a class or a deployment"),
        ({"action": "CPU", "target": {"actors": {"job": "a", "class": "B"}}}, "not for actors"),
        ({"action": "Python", "target": PODS}, "python belongs to the action Python"),
        ({"action": "KillContainer"}, "this action needs target.pods"),
    ],
)
def test_a_mistake_is_rejected_with_its_location(fault: dict[str, Any], told: str) -> None:
    with pytest.raises(ValueError, match="spec") as caught:
        read(written(**fault))
    assert told in str(caught.value)


def test_a_negative_window_is_rejected() -> None:
    given = written()
    given["spec"]["objectives"] = {"stableFor": "-1s"}
    with pytest.raises(ValueError, match="stableFor must not be negative"):
        read(given)


def test_faults_repeat_until_the_duration_is_over() -> None:
    fault = read(written(every="10s")).faults[0]
    assert moments(fault, 30) == [5, 15, 25]
    assert moments(fault, 4) == []


@pytest.mark.parametrize(
    ("target", "hit"),
    [
        (Target(kind="store", leader=True), {"store-1"}),
        (Target(kind="store", leader=False, percent=100), {"store-0", "store-2"}),
        (Target(kind="scheduler", leader=True), {"scheduler-1"}),
        (Target(name="store-2"), {"store-2"}),
        (Target(kind="fleet"), set()),
    ],
)
def test_targets_are_resolved_from_the_running_components(target: Target, hit: set[str]) -> None:
    found = targets.fitting(target, PICTURE, {})
    assert set(targets.choose(found, target, seeded_randomness(1))) == hit


def test_a_zone_includes_its_nodes_and_components_with_no_other_zone_nearby() -> None:
    machines = {"node-0": "m1", "store-0": "m1", "node-1": "m2", "node-2": "m2", "store-1": "m2"}
    picture = {
        name: {"kind": name.partition("-")[0], "host": machine}
        for name, machine in machines.items()
    }
    zones = targets.zones(picture, {"node-0": "a", "node-1": "a", "node-2": "b"})
    in_a = targets.fitting(Target(zone="a"), picture, zones)
    assert in_a == ["node-0", "node-1", "store-0"]
    assert set(targets.choose(in_a, Target(zone="a"), seeded_randomness(1))) == set(in_a)
    assert targets.fitting(Target(kind="store", zone="a"), picture, zones) == ["store-0"]


def test_a_share_of_the_targets_is_rounded_up() -> None:
    third = Target(kind="store", percent=34)
    assert len(targets.choose(["a", "b", "c"], third, seeded_randomness(1))) == 2


def test_a_partition_shape_uses_all_matches_unless_a_count_is_given() -> None:
    ring = {"action": "Partition", "shape": "Ring"}
    assert read(written(**ring)).faults[0].target == Target(kind="store", percent=100)
    four = read(written(**ring, target={"kind": "store", "count": 4}))
    assert four.faults[0].target == Target(kind="store", count=4)


def test_only_the_bridge_reaches_both_halves() -> None:
    left, right = ["a", "b"], ["d", "e"]
    assert partitions.cuts("Bridge", "abcde") == {
        "a": right,
        "b": right,
        "d": left,
        "e": left,
    }


@pytest.mark.parametrize("count", range(4, 10))
def test_in_a_ring_each_member_reaches_a_different_majority(count: int) -> None:
    names = "abcdefghi"[:count]
    cuts = partitions.cuts("Ring", names)
    reached = {frozenset(names) - {*others} for others in cuts.values()}
    assert len(reached) == count
    assert all(count / 2 < len(each) < count for each in reached)
    assert all(name in cuts[other] for name in names for other in cuts[name])


def done(components: mock.AsyncMock, **fault: Any) -> Occurrence:
    components.picture = lambda: {name: {**entry, "pid": 1} for name, entry in PICTURE.items()}
    occurrence = Occurrence(read(written(**fault)).faults[0])
    asyncio.run(Actions(components, mock.Mock(), seeded_randomness(1)).do(occurrence))
    return occurrence


def test_a_ring_of_three_is_rejected() -> None:
    found = done(mock.AsyncMock(), action="Partition", shape="Ring")
    assert (found.targets, found.problem) == ([], "a Ring needs 4 components, but 3 match")


def test_a_fault_that_reaches_only_some_targets_names_them_and_is_no_evidence() -> None:
    components = mock.AsyncMock(**{"kill.side_effect": [None, ActorError("it is down")]})
    found = done(components, target={"kind": "store", "percent": 100})
    assert found.targets == [components.kill.call_args_list[0].args[0]]
    assert (found.problem, found.summary()["tookEffect"]) == ("it is down", False)


@pytest.mark.parametrize(("rounding", "counts"), [("Up", {2}), ("Down", {1}), ("Random", {1, 2})])
def test_a_percentage_is_rounded_as_asked(rounding: str, counts: set[int]) -> None:
    half = Target(kind="store", percent=50, rounding=rounding)
    assert {len(targets.choose("abc", half, seeded_randomness(n))) for n in range(20)} == counts


def wrote(revision: int, value: str) -> Call:
    call = Call("create", "object-0", 1.0, value=value, returned_s=1.1, outcome="ok")
    call.revision = revision
    return call


def observed(**more: Any) -> Observations:
    killed = {
        "action": "Kill", "targets": ["store-0"], "problem": "", "atSeconds": 5.0, "forSeconds": 0,
        "place": "spec.faults[0]", "tookEffect": True, "evidence": {"processes exited": 1},
    }  # fmt: skip
    calls = [wrote(7, "value-1")]
    writes = [Write(7, "object-0", "value-1")]
    usual = {"calls": calls, "writes": writes, "whole_after_s": 1.0, "faults": [killed]}
    usual["workloads"] = ()
    return Observations(0.0, 10.0, **{**usual, **more})


@pytest.fixture
def experiment() -> Experiment:
    return read(written())


def test_an_experiment_passes_if_every_response_was_correct(experiment: Experiment) -> None:
    result = judge(experiment, observed())
    assert (result["verdict"], result["reasons"]) == (claims.PASSED, [])


@pytest.mark.parametrize(("action", "needs_load"), [("Partition", True), ("Kill", False)])
def test_a_fault_that_hit_no_traffic_asks_for_some(action: str, needs_load: bool) -> None:
    experiment = read(written(**{"action": action, "for": "1s"}))
    idle = {"action": action, "tookEffect": False, "evidence": {}, "unaffected": ["a"]}
    result = judge(experiment, observed(faults=[observed().faults[0] | idle]))
    assert result["verdict"] == claims.UNDECIDED
    assert ("use the targets during the fault" in result["reasons"][0]) == needs_load


@pytest.mark.parametrize("writes", [[], [Write(7, "object-0", "value-2")]], ids=["none", "another"])
def test_a_lost_write_fails_the_experiment(experiment: Experiment, writes: list[Write]) -> None:
    """Invariant: An experiment that loses a write fails, and an experiment with an unknown result
    does not pass.

    Implemented in `verdict.judge`.
    """
    result = judge(experiment, observed(writes=writes))
    assert result["verdict"] == claims.FAILED
    told = "1 acknowledged writes are lost, first create object-0 (1.000 to 1.100 s)"
    assert told in result["reasons"]


def test_a_stale_read_is_reported_with_the_preceding_write_and_run_relative_times(
    experiment: Experiment,
) -> None:
    update = Call("update", "object-0", 2.0, "value-2", returned_s=2.1, outcome="ok", revision=8)
    stale = Call("get", "object-0", 3.0, "value-1", returned_s=3.1, outcome="ok", revision=7)
    writes = [Write(7, "object-0", "value-1"), Write(8, "object-0", "value-2")]
    seen = observed(calls=[wrote(7, "value-1"), update, stale], writes=writes)
    seen.begun_s = 0.5
    assert judge(experiment, seen)["reasons"] == [
        "get object-0 (2.500 to 2.600 s) is stale: got revision 7, "
        "but value-2 of object-0 at revision 8 "
        "had already been observed by update object-0 (1.500 to 1.600 s)"
    ]


@pytest.mark.parametrize(
    "unknown",
    [
        {"writes": None},
        {"faults": []},
        {"calls": [], "writes": []},
        {"crashed": ["check"]},
        {"not_started": ["no image"]},
    ],
    ids=str,
)
def test_an_unknown_result_is_undecided(experiment: Experiment, unknown: dict[str, Any]) -> None:
    assert judge(experiment, observed(**unknown))["verdict"] == claims.UNDECIDED


@pytest.mark.parametrize("took_s", [None, 121.0])
def test_a_cluster_that_does_not_recover_fails_the_experiment(
    experiment: Experiment, took_s: float | None
) -> None:
    assert judge(experiment, observed(whole_after_s=took_s))["verdict"] == claims.FAILED


def test_an_outage_longer_than_allowed_fails_the_experiment() -> None:
    given = copy.deepcopy(written())
    given["spec"]["objectives"] = {"longestOutage": "5s"}
    [reason] = judge(read(given), observed())["reasons"]
    assert reason == "longest outage: 8.9 s (limit: 5 s)"


@pytest.mark.parametrize(
    ("objectives", "reason"),
    [
        ({"longestWriteOutage": "5s"}, "longest write outage: 8.9 s (limit: 5 s)"),
        ({"p99Latency": "50ms"}, "p99 latency: 0.1 s (limit: 0.05 s)"),
        ({"longestPodStart": "5s"}, "slowest pod start: 7.5 s (limit: 5 s)"),
    ],
)
def test_a_wait_longer_than_allowed_fails_the_experiment(
    objectives: dict[str, str], reason: str
) -> None:
    given = copy.deepcopy(written())
    given["spec"]["objectives"] = objectives
    assert judge(read(given), observed(lives=PodLives(slowest_s=7.5, starts=1)))["reasons"] == [
        reason
    ]


def test_an_objective_without_a_measurement_is_undecided() -> None:
    given = written()
    given["spec"]["objectives"] = {"longestPodStart": "5s"}
    result = judge(read(given), observed())
    assert result["verdict"] == claims.UNDECIDED
    assert result["reasons"] == ["objective slowest pod start was not measured"]


def test_only_components_killed_by_a_fault_may_restart(experiment: Experiment) -> None:
    result = judge(experiment, observed(restarted=["store-0", "api-server-0"]))
    assert result["reasons"] == ["api-server-0 restarted, although no fault stopped it"]


def test_containers_may_restart_only_after_a_power_cut(experiment: Experiment) -> None:
    lives = PodLives(restarted=["web"])
    [reason] = judge(experiment, observed(lives=lives))["reasons"]
    assert reason.startswith("a container of the load's pod web restarted")
    cut = {"action": "PowerOff", "targets": ["node-0"], "problem": "", "atSeconds": 5.0}
    faults = [{**cut, "forSeconds": 20, "place": "spec.faults[0]", "tookEffect": True}]
    assert judge(experiment, observed(lives=lives, faults=faults))["reasons"] == []


def test_a_member_that_does_not_know_the_newest_revision_is_found(experiment: Experiment) -> None:
    late = Call("revision", "*", 2.0, server="store-0", returned_s=2.1, outcome="ok", revision=6)
    [reason] = judge(experiment, observed(calls=[wrote(7, "value-1"), late]))["reasons"]
    assert "at store-0" in reason
    assert "is stale: got revision 6, but revision 7 had already been observed" in reason


def test_components_that_run_in_another_process_have_restarted() -> None:
    pids: dict[str, int] = {}
    first = {"store-0": {"pid": 1}, "store-1": {"pid": 2}}
    assert targets.restarted(first, pids) == []
    assert targets.restarted({"store-0": {"pid": None}, "store-1": {"pid": 2}}, pids) == []
    assert targets.restarted({"store-0": {"pid": 3}, "store-1": {"pid": 2}}, pids) == ["store-0"]


def test_user_text_is_escaped_in_the_report(experiment: Experiment) -> None:
    text = "<script>alert('x')</script>"
    facts = dict.fromkeys(("experiment", "description", "cluster", "command", "version"), text)
    result = {**judge(experiment, observed()), **facts, "started": text}
    for page in (report.page(result), report.comparison_page(result, result)):
        assert "<script>" not in page
        assert page.count("&lt;script&gt;") >= 6


def test_a_failure_of_raykube_is_not_blamed_on_the_application() -> None:
    experiment = read(written(action="DeletePod", target=PODS))
    unsettled = ["deployments/shop/web: is not ready"]
    assert judge(experiment, observed(unsettled=unsettled))["verdict"] == claims.FAILED
    result = judge(experiment, observed(unsettled=unsettled, restarted=["node-0"]))
    assert result["verdict"] == claims.UNDECIDED
    assert "node-0 restarted, although no fault stopped it" in result["reasons"]


@pytest.mark.parametrize(("used_s", "verdict"), [(0, claims.UNDECIDED), (15, claims.FAILED)])
def test_starvation_is_no_excuse_if_a_fault_caused_it(
    experiment: Experiment, used_s: int, verdict: str
) -> None:
    seen = observed(whole_after_s=None)
    seen.host.cpus = 2
    seen.host.samples.extend(Sample(second, 20, second / 100, second / 5) for second in range(20))
    seen.faults[0] |= {"forSeconds": 10, "evidence": {"CPU seconds used": used_s}}
    assert judge(experiment, seen)["verdict"] == verdict


def test_the_definition_in_the_manual_is_enough_for_a_new_action(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    page = (Path(__file__).parents[4] / "docs/internals/extending.md").read_text()
    action = eval(re.search(r"(?ms)^Action\(.*?^\)", page)[0], vars(actions))
    monkeypatch.setitem(actions.ACTIONS, action.name, action)
    documents = Documents(schema.definition())
    monkeypatch.setattr("cluster.lab.chaos.spec.experiment._documents", lambda: documents)
    with pytest.raises(ValueError, match=r"needs target\.pods"):
        read(written(action=action.name))
    experiment = read(written(action=action.name, target={"pods": {"load": True}}))
    seen = observed(lives=PodLives(restarted=["web"]))
    seen.faults[0] |= {"action": action.name, "targets": ["web"], "pods": ["chaos/web"]}
    assert judge(experiment, seen)["verdict"] == claims.PASSED


def test_a_workloads_own_verdict_has_the_excuses_of_the_run() -> None:
    lost = [Claim("workload w lost no write", counterexamples=[Counterexample("3 were lost")])]
    seen = observed(claims=lost, histories=[claims.decide(lost)], restarted=["node-0"])
    [workload] = judge(read(written(action="DeletePod", target=PODS)), seen)["histories"]
    assert (workload["verdict"], workload["reasons"][0]) == (claims.UNDECIDED, "3 were lost")


def test_a_short_recovery_limit_for_pods_does_not_apply_to_the_components() -> None:
    for fault, verdict in (({"action": "DeletePod", "target": PODS}, "Passed"), ({}, "Failed")):
        experiment = replace(read(written(**fault)), recovery_s=1)
        assert judge(experiment, observed(whole_after_s=5))["verdict"] == verdict
