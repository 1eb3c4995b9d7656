"""A parked pod is retried after each kind of change that makes it feasible."""

from __future__ import annotations

from unittest import mock

import pytest
from scheduling_objects import ZONE, node, pod, term

from cluster.machinery import declared_features
from cluster.scheduler.cluster_state import ClusterState
from cluster.scheduler.framework.cycle import Cycle
from cluster.scheduler.plugins.node_affinity import REQUIRED
from cluster.scheduler.plugins.profiles import default_profile

WEB = {"app": "web"}
OPEN = node("open", labels={ZONE: "a"})
SAME_ZONE, OTHER_ZONE = (node(zone, labels={ZONE: zone}, cordoned=True) for zone in "ab")
RUNNING = pod("running", labels=WEB, nodeName="a")
NOMINATED = pod("nominated", {"cpu": "4"}) | {"status": {"nominatedNodeName": "open"}}
SPREAD = pod(
    labels=WEB,
    topologySpreadConstraints=[term("web", maxSkew=1, whenUnsatisfiable="DoNotSchedule")],
)
APART = pod(affinity={"podAntiAffinity": {REQUIRED: [term("web")]}})
TOGETHER = pod(labels=WEB, affinity={"podAffinity": {REQUIRED: [term("web")]}})
FEATURES = {"declaredFeatures": [declared_features.HOST_NETWORK_USERS]}


def changed(obj, part, **fields):
    return obj | {part: obj[part] | fields}


FAR = changed(RUNNING, "spec", nodeName="b")
CASES = {
    "an empty zone loses its label": (
        SPREAD,
        RUNNING,
        OTHER_ZONE,
        changed(OTHER_ZONE, "metadata", labels={}),
    ),
    "a counted pod loses its label": (
        SPREAD,
        RUNNING,
        RUNNING,
        changed(RUNNING, "metadata", labels={}),
    ),
    "a conflicting pod loses its label": (
        APART,
        RUNNING,
        RUNNING,
        changed(RUNNING, "metadata", labels={}),
    ),
    "a conflicting pod loses its node": (APART, RUNNING, SAME_ZONE, None),
    "the last pod of a group is deleted": (TOGETHER, FAR, FAR, None),
    "a nominated pod is deleted": (pod("p", {"cpu": "1"}), NOMINATED, NOMINATED, None),
    "a nominated pod is bound elsewhere": (
        pod("p", {"cpu": "1"}),
        NOMINATED,
        NOMINATED,
        changed(NOMINATED, "spec", nodeName="b"),
    ),
    "a node declares a feature": (
        pod(hostNetwork=True, hostUsers=False),
        RUNNING,
        OPEN,
        changed(OPEN, "status", **FEATURES),
    ),
}


@pytest.mark.parametrize("change", CASES)
def test_a_pod_is_retried_when(change):
    parked, other, old, new = CASES[change]
    profile = default_profile()
    state = ClusterState(mock.Mock(now=lambda: 0.0), {profile.name: profile}, (1.0, 10.0))
    for each in (OPEN, SAME_ZONE, OTHER_ZONE):
        state.on_node("add", None, each)
    for each in (parked, other):
        state.on_pod("add", None, each)
    cycle, waiting = Cycle(state.columns, profile, state.nominations), state.queue.pop_now()
    state.queue.park(waiting, cycle.decide(waiting.pod).diagnosis.plugins)
    assert state.queue.counts["parked"] == 1
    handler = state.on_pod if "containers" in old["spec"] else state.on_node
    handler("update" if new else "delete", old, new)
    assert cycle.decide(waiting.pod).node == "open"
    assert state.queue.counts["parked"] == 0
