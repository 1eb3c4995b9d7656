"""The oracles for statuses, pods and long names, each with its harmless look-alikes."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.lab.operator_tests.campaigns import oracles, outdated, settings
from cluster.lab.operator_tests.definition_file import Step
from cluster.lab.operator_tests.plans import Stop
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.lab.results.health import Aspect, Problem

SHOP = {"kind": "Shop", "metadata": {"name": "a"}}
PRIORITY = {"priorityClassName": "high"}


def with_status(status: dict[str, Any]) -> Snapshot:
    return Snapshot(example=SHOP | {"status": status})


@pytest.mark.parametrize(
    ("kept", "fresh", "is_bug"),
    [
        ({"replicas": 1}, {"replicas": 2}, True),
        ({"url": "x"}, {}, True),
        ({"failures": 0}, {}, False),
        ({"initialSize": 1}, {"initialSize": 2}, False),
        ({"id": "c"}, {"id": "d"}, False),
        ({"conditions": [{"type": "Scaled", "status": "True"}]}, {}, False),
    ],
)
def test_a_status_follows_the_spec_unless_it_is_history_or_random(
    kept: dict[str, Any], fresh: dict[str, Any], is_bug: bool
) -> None:
    noise, found = oracles.Noise(), with_status(kept)
    noise.learn(with_status({"id": "a"}), with_status({"id": "b"}))
    assert bool(oracles.stale_status((), found, with_status(fresh), found, noise)) == is_bug


@pytest.mark.parametrize(
    ("patch", "is_bug"),
    [
        (PRIORITY, True),
        ({"web": PRIORITY}, True),
        ({"backup": PRIORITY}, False),
        ({"logLevel": "debug"}, False),
        ({"nodeSelector": {"os": "linux"}}, False),
        ({"podLabels": {"overridden": "x"}}, False),
    ],
)
def test_a_pod_setting_must_change_a_component_that_has_pods(
    patch: dict[str, Any], is_bug: bool
) -> None:
    spec = {"web": {"image": "web:1", "podLabels": {"a": "b"}}, "backup": {"image": "backup:1"}}
    pod = {"spec.containers.web.image": "web:1", "spec.nodeSelector.os": "linux"}
    same, step = (
        Snapshot({"Pod /a": pod}, example={"spec": spec}),
        Step("set", merge={"spec": patch}),
    )
    assert bool(settings.ignored(step, same, same, oracles.Noise())) == is_bug


@pytest.mark.parametrize(
    ("error", "is_bug"), [('Service "b" is invalid: too long', True), ("exceeded quota", False)]
)
def test_a_long_name_must_not_make_a_child_invalid(error: str, is_bug: bool) -> None:
    found, step = (
        Snapshot(problems=[Problem(Aspect.REFUSALS, "", error)]),
        Step("copy", "", "b" * 63),
    )
    assert bool(oracles.after_copy(step, found, with_status({}), oracles.Noise())) == is_bug


@pytest.mark.parametrize(
    ("status", "ready_pods", "is_bug"),
    [
        ({"conditions": [{"type": "Available", "status": "True"}]}, 0, True),
        ({"conditions": [{"type": "Reconciled", "status": "True"}]}, 0, False),
        ({"phase": "Ready"}, 0, True),
        ({"phase": "Ready"}, 1, False),
    ],
)
def test_a_ready_status_needs_a_ready_pod(
    status: dict[str, Any], ready_pods: int, is_bug: bool
) -> None:
    found = Snapshot(
        unready=frozenset(["Deployment /a"]),
        manifests=[{"status": {"readyReplicas": ready_pods}}],
        example=SHOP | {"status": status},
    )
    assert bool(oracles.false_readiness((), found)) == is_bug


def configured(container: dict[str, Any], uid: str, text: str) -> Snapshot:
    spec = {"containers": [container], "volumes": [{"name": "v", "configMap": {"name": "a"}}]}
    pod = {"kind": "Pod", "metadata": {"name": "a", "uid": uid}, "status": {"phase": "Running"}}
    return Snapshot(
        {"ConfigMap /a": {"data.text": text, "data.same": "x"}}, pods=[pod | {"spec": spec}]
    )


@pytest.mark.parametrize(
    ("container", "is_bug"),
    [
        ({"envFrom": [{"configMapRef": {"name": "a"}}]}, True),
        ({"env": [{"valueFrom": {"configMapKeyRef": {"name": "a", "key": "same"}}}]}, False),
        ({"volumeMounts": [{"name": "v", "subPath": "text"}]}, True),
        ({"volumeMounts": [{"name": "v"}]}, False),
    ],
)
def test_a_pod_that_cannot_reload_a_change_must_be_replaced(
    container: dict[str, Any], is_bug: bool
) -> None:
    before = configured(container, "1", "old")
    assert bool(outdated.after_change(configured(container, "1", "new"), before)) == is_bug
    assert outdated.after_change(configured(container, "2", "new"), before) is None


def test_a_fault_must_not_prevent_the_usual_replacement_of_a_pod() -> None:
    container, plan = {"volumeMounts": [{"name": "v"}]}, Stop("update", "configmaps", 1)
    kept, replaced = (
        [configured(container, "1", "old"), configured(container, uid, "new")] for uid in "12"
    )
    assert outdated.after_fault(plan, kept, replaced)
    assert outdated.after_fault(plan, kept, kept) is None


@pytest.mark.parametrize("has_reacted", [False, True])
def test_an_operator_that_stops_at_a_missing_response_gets_a_notice(has_reacted: bool) -> None:
    errors = [Problem(Aspect.ERRORS, "the operator", "dial tcp")]
    found = Snapshot(problems=errors, unanswered="dial tcp", has_reacted=has_reacted)
    symptom = oracles.with_caveat(Symptom(oracles.ROUTE, "a change is ignored"), found, found)
    assert bool(symptom.caveat) != has_reacted
