from __future__ import annotations

import asyncio

import pytest

from actors.seams.clock import SystemClock
from cluster.controllers.autoscaling import decision
from cluster.controllers.autoscaling.metrics import Sample
from cluster.controllers.policy.resourcequota import ResourceQuotaController, kinds, status_of

NOW_S = 1_800_000_000.0


def names(count, first=0):
    return [f"p{n}" for n in range(first, first + count)]


def advise(samples, current, target=50, unready=0, missing=0, request=1000):
    """Return the desired replicas for ready pods with these samples, plus unready and missing
    pods.
    """
    ready = names(len(samples))
    groups = decision.Groups(set(ready), set(names(unready, 100)), set(names(missing, 200)))
    every = [*ready, *groups.unready, *groups.missing]
    found = {name: Sample(milli) for name, milli in zip(ready, samples, strict=True)}
    weights = dict.fromkeys(every, request)
    return decision.by_target(current, groups, found, weights, target, max(100, target))[0]


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ([500, 500], 2),
        ([540, 540], 2),
        ([550, 550], 2),
        ([559, 559], 2),
        ([560, 560], 3),
        ([800, 800], 4),
        ([100, 100], 1),
        ([1000, 400], 3),
    ],
)
def test_replicas_follow_utilisation_outside_a_tenth_of_tolerance(samples, expected):
    assert advise(samples, len(samples)) == expected


def test_starting_pods_count_as_idle_when_scaling_up():
    assert advise([1000, 1000], 4, unready=2) == 4
    assert advise([2000, 2000], 4, unready=2) == 8


def test_pods_without_metrics_dampen_the_change():
    assert advise([100, 100], 4, missing=2) == 4
    assert advise([900, 900], 4, missing=2) == 4
    assert advise([1500, 1500], 4, missing=2) == 6


def test_no_recommendation_is_made_without_a_ready_pod():
    with pytest.raises(ValueError, match="any ready pods"):
        advise([], 2, unready=2)


def test_value_and_average_value_targets():
    assert decision.by_value(3, 3, 20_000, 10_000) == 6
    assert decision.by_average_value(3, 45_000, 10_000) == 5
    assert decision.by_average_value(3, 31_000, 10_000) == 3


def scale(current, wanted, memory=None, now_s=NOW_S, low=1, high=100, **behavior):
    spec = {"minReplicas": low, "maxReplicas": high, "behavior": behavior}
    return decision.limit(spec, current, wanted, memory or decision.Memory(), now_s)


def test_default_scale_up_doubles_or_adds_four_and_scale_down_waits_five_minutes():
    assert scale(2, 50) == decision.LimitedReplicas(6, "ScaleUpLimit")
    assert scale(10, 50) == decision.LimitedReplicas(20, "ScaleUpLimit")
    memory = decision.Memory()
    assert scale(10, 10, memory).replicas == 10
    assert scale(10, 2, memory, NOW_S + 200) == decision.LimitedReplicas(10, "", True)
    assert scale(10, 2, memory, NOW_S + 301).replicas == 2


def test_without_a_behavior_scale_up_doubles_or_reaches_four():
    spec = {"minReplicas": 1, "maxReplicas": 100}
    assert decision.limit(spec, 1, 50, decision.Memory(), NOW_S).replicas == 4
    assert decision.limit(spec, 5, 50, decision.Memory(), NOW_S).replicas == 10


def test_the_tolerance_can_be_set_for_each_direction():
    behavior = {"scaleUp": {"tolerance": "0"}, "scaleDown": {"tolerance": "500m"}}
    tolerance = decision.tolerance_of({"behavior": behavior})
    assert [tolerance.holds(ratio) for ratio in (0.5, 0.49, 1.0, 1.01)] == [
        True,
        False,
        True,
        False,
    ]


def test_changes_within_the_period_count_against_the_policy():
    memory = decision.Memory(changes=[(NOW_S - 5, 4)])
    assert scale(6, 50, memory).replicas == 6
    assert scale(6, 50, memory, NOW_S + 20).replicas == 12


def test_select_policy_chooses_a_policy_or_disables_scaling():
    policies = [
        {"type": "Pods", "value": 1, "periodSeconds": 60},
        {"type": "Percent", "value": 50, "periodSeconds": 60},
    ]
    now = {"stabilizationWindowSeconds": 0, "policies": policies}
    assert scale(10, 1, scaleDown=now) == decision.LimitedReplicas(5, "ScaleDownLimit")
    assert scale(10, 1, scaleDown={**now, "selectPolicy": "Min"}).replicas == 9
    assert scale(10, 1, scaleDown={**now, "selectPolicy": "Disabled"}).replicas == 10


def test_bounds_of_the_spec_win():
    assert scale(2, 9, high=3) == decision.LimitedReplicas(3, "TooManyReplicas")
    down = {"stabilizationWindowSeconds": 0}
    assert scale(5, 0, low=2, scaleDown=down) == decision.LimitedReplicas(2, "TooFewReplicas")


def test_a_quota_is_not_written_from_caches_that_lag_behind_it():
    """The cache lacks a pod that the quota has been charged for already."""
    pod = {"metadata": {"namespace": "d"}, "spec": {"containers": [{"name": "c"}]}}
    quota = {
        "metadata": {"name": "q", "namespace": "d"},
        "spec": {"hard": {"pods": "2"}},
        "status": {"hard": {"pods": "2"}, "used": {"pods": "1"}},
    }

    class Cache:
        def of(self, resource):
            return self

        async def synced(self):
            return None

        def get(self, key):
            return quota

        def list(self):
            return []

    stored, written = [pod], []

    class Server:
        async def list(self, resource, namespace):
            return {"items": stored if resource.plural == "pods" else []}

        async def update(self, resource, obj, subresource):
            written.append(obj["status"]["used"])

    controller = object.__new__(ResourceQuotaController)
    controller.informers, controller.client = Cache(), Server()
    controller.clock = SystemClock()
    asyncio.run(controller.reconcile("d/q"))
    assert written == []
    stored.clear()  # The API server now agrees with the cache.
    asyncio.run(controller.reconcile("d/q"))
    assert written == [{"pods": "0"}]


def test_quota_usage_is_computed_from_existing_objects():
    hard = {"pods": "5", "requests.memory": "1Gi", "count/deployments.apps": "2"}
    hard["count/things.example.org"] = "1"
    container = {"name": "c", "resources": {"requests": {"memory": "256Mi"}}}

    def objects(resource, namespace):
        if resource.plural == "pods":
            return [{"metadata": {}, "spec": {"containers": [container]}}] * 2
        return [{"metadata": {}}] if resource.plural == "deployments" else []

    found = {"metadata": {"namespace": "d"}, "spec": {"hard": hard}}
    assert status_of(found, kinds(hard), objects) == {
        "hard": hard,
        "used": {
            "pods": "2",
            "requests.memory": "512Mi",
            "count/deployments.apps": "1",
            "count/things.example.org": "0",
        },
    }
