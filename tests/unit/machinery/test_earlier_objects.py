"""Objects that an earlier release stored in a form that today's server normalizes."""

from __future__ import annotations

import copy

from cluster.machinery import equality, gated_fields, validation
from cluster.machinery.apply import BUILTIN, Writer, tracked

CONTAINER = {"name": "a", "image": "a", "resources": {"limits": {"cpu": "100u"}}}
TEMPLATE = {"spec": {"containers": [CONTAINER], "restartPolicy": "Never"}}
CRON_JOB = {
    "apiVersion": "batch/v1",
    "kind": "CronJob",
    "metadata": {"name": "a", "namespace": "b"},
    "spec": {"schedule": "@daily", "jobTemplate": {"spec": {"template": TEMPLATE}}},
}


def test_added_structs_and_rounded_amounts_are_not_a_change() -> None:
    old, new = copy.deepcopy(CRON_JOB), copy.deepcopy(CRON_JOB)
    equality.settle(new)
    template = new["spec"]["jobTemplate"]["spec"]["template"]
    assert template["metadata"] == {}
    assert template["spec"]["containers"][0]["resources"] == {"limits": {"cpu": "1m"}}
    assert equality.normal_template(template) == equality.normal_template(TEMPLATE)
    equality.align(old, new)
    assert old == new
    assert validation.validate_update(new, old) == []


def test_an_added_struct_gets_no_owner() -> None:
    old = copy.deepcopy(CRON_JOB)
    entries = tracked(None, old, Writer("first", "batch/v1", "t"), BUILTIN)
    old["metadata"]["managedFields"] = entries
    new = copy.deepcopy(old)
    new["spec"]["jobTemplate"]["metadata"] = {}
    assert tracked(old, new, Writer("second", "batch/v1", "t"), BUILTIN) == entries


def test_a_field_of_a_disabled_feature_stays_where_it_is_in_use() -> None:
    old = {"spec": {"strategy": "OldestEmulationVersion"}}
    new = {"spec": {"strategy": "Other"}}
    gated_fields.drop(new, old, gated_fields.disabled("Lease", {}))
    assert new == {"spec": {"strategy": "Other"}}
    gated_fields.drop(new, {"spec": {}}, gated_fields.disabled("Lease", {}))
    assert new == {"spec": {}}


def test_max_unavailable_stays_unless_its_gate_is_turned_off() -> None:
    new = {"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": 2}}}}
    gated_fields.drop(new, None, gated_fields.disabled("StatefulSet", {}))
    assert new["spec"]["updateStrategy"]["rollingUpdate"] == {"maxUnavailable": 2}
