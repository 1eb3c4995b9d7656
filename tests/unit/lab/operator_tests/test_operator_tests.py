"""Files for `raykube test operator`, the plans that follow, and what counts as different."""

from __future__ import annotations

from typing import Any, cast

import pytest

from cluster.lab.operator_tests import comparison, plans
from cluster.lab.operator_tests.comparison import ExpectedState
from cluster.lab.operator_tests.definition_file import IgnoreRule, OperatorTest, read
from cluster.lab.operator_tests.good_runs import GoodRuns, Outcome
from cluster.lab.operator_tests.plans import FailRead, Miss, Old, Stop
from cluster.lab.operator_tests.record import Record
from cluster.lab.operator_tests.request import Request
from cluster.lab.operator_tests.results import Results, Trial
from cluster.lab.operator_tests.search import Search
from cluster.lab.operator_tests.verdict import FOUND, PASSED, UNDECIDED, agreed, judge
from cluster.lab.search.trials import Budget
from cluster.lifecycle.progress import Progress

WAIT = {"wait": {"kind": "shop", "name": "a", "until": "object.status.ready"}}
STEPS: list[dict[str, Any]] = [
    {"apply": "shop.yaml"}, WAIT, {"scale": {"kind": "shop", "name": "a", "replicas": 3}}, WAIT,
    {"delete": {"kind": "shop", "name": "a"}},
]  # fmt: skip


def written(**spec: Any) -> OperatorTest:
    head = {"apiVersion": "testing.raykube.dev/v1alpha1", "kind": "OperatorTest"}
    usual = {"operator": {"command": ["./run"]}, "steps": STEPS}
    return read({**head, "metadata": {"name": "mine"}, "spec": {**usual, **spec}})


@pytest.mark.parametrize(
    ("spec", "told"),
    [
        ({"steps": [{**WAIT, "apply": "a.yaml"}]}, "give exactly one of apply, patch"),
        ({"steps": [{"wait": {"kind": "a", "name": "b", "until": "object."}}]}, "steps[0].wait"),
        ({"operator": {}}, "give either command or deployment"),
    ],
)
def test_a_mistake_is_reported_with_its_location(spec: dict[str, Any], told: str) -> None:
    with pytest.raises(ValueError, match="spec") as caught:
        written(**spec)
    assert told in str(caught.value)


def event(verb: str, resource: str, version: int, at_s: int, **more: Any) -> dict[str, Any]:
    answer = {"metadata": {"name": "a", "resourceVersion": str(version)}}
    return {
        "user": {"username": "operator"}, "verb": verb, "requestURI": f"/api/v1/{resource}",
        "objectRef": {"resource": resource, "name": "a"}, "responseStatus": {"code": 200},
        "responseObject": answer, "stageTimestamp": f"2026-01-01T00:00:{at_s:02}.000000Z", **more,
    }  # fmt: skip


def record(*events: dict[str, Any]) -> Record:
    found = Record("operator")
    for each in events:
        found.add(each)
    return found


def test_an_operator_is_stopped_after_each_non_final_write() -> None:
    seen = record(
        event("create", "configmaps", 1, 1), event("patch", "configmaps", 1, 1),
        event("patch", "services", 5, 1), event("patch", "services", 6, 9),
    )  # fmt: skip
    stops = [plan for plan in plans.plans(seen, ()) if isinstance(plan, Stop)]
    assert stops == [Stop("create", "configmaps", 1), Stop("patch", "services", 1)]


def test_a_childs_first_read_and_its_last_read_before_a_write_are_failed() -> None:
    get = event("get", "secrets", 1, 1)
    missing = get | {"responseStatus": {"code": 404}}
    foreign = get | {"objectRef": {"resource": "secrets", "name": "license"}}
    create = event("create", "secrets", 1, 1, responseStatus={"code": 201})
    seen = record(foreign, missing, create, get, get, get, event("update", "secrets", 2, 2), get)
    reads = [plan for plan in plans.plans(seen, ()) if isinstance(plan, FailRead)]
    assert reads == [plans.parse(f"fail:500:get:secrets:{number}", ()) for number in (2, 4)]


@pytest.mark.parametrize("plan", ["fail:409:get:secrets:1", "fail:500:watch:secrets:1"])
def test_an_error_that_cannot_be_injected_is_no_plan(plan: str) -> None:
    with pytest.raises(ValueError, match="no plan"):
        plans.parse(plan, ())


def test_only_clients_that_accept_stale_lists_get_one() -> None:
    steps = written().steps
    assert not any(isinstance(plan, Old) for plan in plans.plans(record(), steps))
    uri = "/api/v1/pods?limit=500&resourceVersion=0"
    found = plans.plans(record(event("list", "pods", 1, 1, requestURI=uri)), steps)
    assert found[0] == Old("before", 1, 1)


def test_deletions_and_overwritten_changes_are_dropped_first() -> None:
    missed = [plan for plan in plans.plans(record(), written().steps) if isinstance(plan, Miss)]
    assert missed[:3] == [Miss(5, 5), Miss(1, 3), Miss(3, 5)]


def test_every_plan_can_be_replayed_by_name() -> None:
    steps = written().steps
    for plan in (Stop("patch", "shops.example.com/status", 2), Old("after", 1, 3), Miss(3, 5)):
        assert plans.parse(str(plan), steps) == plan
    with pytest.raises(ValueError, match="no plan"):
        plans.parse("miss:3-9", steps)


def a_map(name: str, text: str, **metadata: Any) -> dict[str, Any]:
    own = {"name": name, "uid": f"{name}-{text}", "namespace": "default", **metadata}
    return {"kind": "ConfigMap", "metadata": own, "data": {"text": text, "at": text[-1:]}}


def test_run_specific_names_times_and_uids_are_ignored() -> None:
    one, other = (
        comparison.state([
            a_map(name, time, generateName="x-"), a_map(f"worker-{unique}", "for worker"),
        ])
        for name, time, unique in (
            ("x-1", "2026-01-01T00:00:00Z", "0f3b9c77aa"),
            ("x-2", "2027-01-01T00:00:00Z", "97fe24e8bc"),
        )
    )  # fmt: skip
    assert comparison.differences(one, other) == []


def test_pods_of_a_deployment_are_the_same_in_each_run() -> None:
    def a_run(hash_: str, *suffixes: str) -> comparison.State:
        labels = {"pod-template-hash": hash_}
        replicas = {"name": f"shop-{hash_}", "namespace": "default", "labels": labels}
        pods = [
            replicas | {"name": f"shop-{hash_}-{each}", "generateName": f"shop-{hash_}-"}
            for each in suffixes
        ]
        volumes = {"volumes": [{"name": f"kube-api-access-{suffixes[0]}"}]}
        found = [{"kind": "Pod", "metadata": each, "spec": volumes} for each in pods]
        return comparison.state([{"kind": "ReplicaSet", "metadata": replicas}, *found])

    assert a_run("6dbc6785c9", "7wbb5", "zhpdv") == a_run("s96k4xgtsb", "rjpr2", "hwwx7")


def test_nondeterministic_and_ignored_fields_are_not_compared() -> None:
    good, again = comparison.state([a_map("a", "x1")]), comparison.state([a_map("a", "x2")])
    assert ExpectedState([good, again], ()).compare(comparison.state([a_map("a", "y3")])) == []
    found = ExpectedState([good], [IgnoreRule("ConfigMap", "a", "data.at")]).compare(again)
    assert [each.told for each in found] == ['ConfigMap default/a: data.text is "x2", not "x1"']


def test_missing_and_extra_objects_are_reported() -> None:
    found = ExpectedState([comparison.state([a_map("a", "x")])], ())
    told = [each.told for each in found.compare(comparison.state([a_map("b", "x")]))]
    assert told == ["ConfigMap default/a is missing", "ConfigMap default/b is there"]


def test_a_finding_that_does_not_reproduce_is_undecided() -> None:
    """Invariant: An operator test is Undecided, not Passed, if its disturbance had no effect or its
    runs disagree.

    Implemented in `operator_tests.verdict`.
    """
    plan = Miss(1, 1)
    good = Outcome(record(), comparison.state([a_map("a", "x")]))
    runs = GoodRuns([good], ())
    passed, found, missed = (
        judge(plan, runs, outcome)
        for outcome in (good, Outcome(record(), {}), Outcome(record(), good.state, doubt="none"))
    )
    assert agreed([passed]) == passed
    assert agreed([found]) is None
    assert agreed([found, passed, found]) == found
    undecided = (agreed([found, passed, passed]), agreed([missed, missed]))
    assert {result and result.verdict for result in undecided} == {UNDECIDED}
    for outcomes, expected in (([passed, missed], UNDECIDED), ([passed], PASSED), ([], UNDECIDED)):
        results = Results(written(), None, Progress())
        for number, each in enumerate(outcomes, 1):
            results.add(Trial(f"miss:1-{number}", each.verdict))
        assert results.row()["verdict"] == expected


def test_an_object_that_only_a_skipped_step_creates_is_called_a_leak() -> None:
    good = Outcome(record(), comparison.state([a_map("a", "x")]))
    good.record.created["ConfigMap default/a"] = 1
    assert "leak" in judge(Miss(1, 3), GoodRuns([good], ()), Outcome(record(), {})).told[-1]


class Runs:
    """Fake runs whose final ConfigMap contains these texts."""

    jobs, abort = 1, None

    def __init__(self, good: str, disturbed: str) -> None:
        self._texts = {False: iter(good), True: iter(disturbed)}

    def run(self, request: Request) -> Outcome:
        text = next(self._texts[request.plan is not None])
        return Outcome(record(), comparison.state([a_map("a", text)]))


@pytest.mark.parametrize(("good", "verdict"), [("xxxyxx", PASSED), ("xxxxxx", FOUND)])
def test_a_finding_is_dropped_if_it_occurs_without_a_disturbance(good: str, verdict: str) -> None:
    results, budget = Results(written(), None, Progress()), Budget(lambda: 0, trials=1)
    Search(Request(written(), 1, 1), cast(Any, Runs(good, "yy")), results, budget).run()
    assert results.row()["verdict"] == verdict


def test_cluster_generated_objects_are_not_reported_missing() -> None:
    def made(name: str) -> dict[str, Any]:
        about = {"resource": "configmaps", "name": name, "namespace": "default"}
        found = event("create", "configmaps", 1, 1, objectRef=about, responseStatus={"code": 201})
        return {**found, "responseObject": {"kind": "ConfigMap"}}

    good = Outcome(record(made("kube-root-ca.crt"), made("settings")), {})
    stop = Stop("create", "configmaps", 1)
    told = judge(stop, GoodRuns([good], ()), Outcome(record(), {})).told
    assert told == ["ConfigMap default/settings was never created"]
