"""Chaos Mesh's objects become Experiments with the same meaning, or are rejected by name."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from cluster.cli.errors import CommandError
from cluster.cli.experiments import experiment_files
from cluster.lab.chaos.mesh import access, translation
from cluster.lab.chaos.mesh.activations import Activations
from cluster.lab.chaos.spec.experiment import Experiment, moments

MIDNIGHT_S = 20_000 * 86400.0
WEB = {"mode": "one", "selector": {"labelSelectors": {"app": "web"}}}
KILL, FAIL = WEB | {"action": "pod-kill"}, WEB | {"action": "pod-failure"}


def mesh(kind: str, spec: dict[str, Any], name: str = "x") -> dict[str, Any]:
    metadata = {"name": name, "namespace": "shop"}
    return {
        "apiVersion": "chaos-mesh.org/v1alpha1",
        "kind": kind,
        "metadata": metadata,
        "spec": spec,
    }


def read(kind: str, spec: dict[str, Any], duration_s: float | None = None) -> Experiment:
    return translation.translate([mesh(kind, spec)], MIDNIGHT_S, duration_s).experiment


def probe(url: str = "http://web.shop.svc/", **more: Any) -> dict[str, Any]:
    return {"http": {"url": url, "criteria": {"statusCode": "200-299"}}, **more}


def step(name: str, kind: str, **fields: Any) -> dict[str, Any]:
    return {"name": name, "templateType": kind, **fields}


def workflow(*templates: dict[str, Any]) -> dict[str, Any]:
    return {"entry": templates[0]["name"], "templates": [*templates]}


def starts(found: Experiment) -> list[tuple[float, str, float]]:
    return sorted((s, f.name, f.for_s) for f in found.faults for s in moments(f, found.duration_s))


@pytest.mark.parametrize(
    ("kind", "spec", "action", "settings"),
    [
        ("PodChaos", {"action": "pod-kill"}, "DeletePod", {"grace_period_s": 0}),
        ("NetworkChaos", {"action": "partition"}, "Partition", {"direction": "out"}),
        ("NetworkChaos", {"action": "delay", "delay": {"latency": "100ms", "jitter": "25ms"}},
         "Network", {"delay_s": 0.075, "jitter_s": 0.05}),
        ("NetworkChaos", {"action": "delay", "delay": {"latency": "10ms", "jitter": "30ms"}},
         "Network", {"delay_s": 0, "jitter_s": 0.04}),
        ("NetworkChaos",
         {"action": "loss", "direction": "from", "loss": {"loss": "12.5", "correlation": "50"}},
         "Network", {"loss": 0.125, "correlation": {"loss": 0.5}, "direction": "in"}),
        ("NetworkChaos", {"action": "bandwidth", "bandwidth": {"rate": "2mbps"}},
         "Network", {"bytes_per_s": 2_000_000}),
        ("NetworkChaos", {"action": "netem", "rate": {"rate": "8kbit"}},
         "Network", {"bytes_per_s": 1000}),
        ("StressChaos", {"stressors": {"cpu": {"workers": 1, "load": 40, "options": ["--cpu 3"]}}},
         "CPU", {"processes": 3, "load": 0.4}),
        ("StressChaos", {"stressors": {"memory": {"workers": 2, "size": "5MB"}}},
         "Memory", {"bytes": 5_000_000, "processes": 2}),
        ("IOChaos", {"action": "fault", "volumePath": "/data", "errno": 28, "methods": ["WRITE"]},
         "IO", {"errno": 28, "methods": ["write"], "share": 1}),
        ("TimeChaos", {"timeOffset": "-1h30m"}, "Clock", {"ahead_s": -5400}),
        ("DNSChaos", {"action": "error"}, "DNS", {"effect": "SERVFAIL", "names": ["*"]}),
        ("HTTPChaos", {"target": "Response", "port": 80, "replace": {"body": "aGk=", "code": 503}},
         "HTTP", {"phase": "Response", "replace": {"body": "aGk=", "code": 503}}),
    ],
)  # fmt: skip
def test_a_chaos_becomes_the_equivalent_fault(kind, spec, action, settings) -> None:
    [fault] = read(kind, WEB | spec).faults
    assert fault.action == action
    assert {name: fault.settings[name] for name in settings} == settings
    pods = fault.target.pods
    assert (pods.namespaces, pods.labels, fault.target.count) == (("shop",), "app=web", 1)
    assert pods.first_container == (kind in ("StressChaos", "IOChaos", "TimeChaos"))


def test_selectors_and_modes_keep_their_meaning() -> None:
    expressions = [
        {"key": "tier", "operator": "NotIn", "values": ["a", "b"]},
        {"key": "canary", "operator": "DoesNotExist"},
    ]
    selector = {"namespaces": ["a", "b"], "expressionSelectors": expressions, "nodes": ["node-1"]}
    share = {"mode": "fixed-percent", "value": "30", "selector": selector}
    target = read("PodChaos", KILL | share).faults[0].target
    assert (target.percent, target.rounding) == (30, "Up")
    assert (target.pods.labels, target.pods.nodes) == ("tier notin (a,b),!canary", ("node-1",))
    named = {"selector": {"pods": {"db": ["db-0"]}, "labelSelectors": {"app": "web"}}}
    found = translation.translate([mesh("PodChaos", KILL | named)], MIDNIGHT_S)
    pods = found.experiment.faults[0].target.pods
    assert (pods.namespaces, pods.names, pods.labels) == (("db",), ("db/db-0",), "")
    assert "labelSelectors has no effect" in found.warnings[0]


def test_the_faults_of_one_chaos_form_a_group() -> None:
    peers = {"action": "partition", "externalTargets": ["192.0.2.0/24", "[2001:db8::1]:53"]}
    first, second = read("NetworkChaos", WEB | peers).faults
    assert (first.to.external, first.settings.get("ports")) == (("192.0.2.0/24",), None)
    assert (second.to.external, second.settings["ports"]) == (("2001:db8::1",), [53])
    assert first.group == second.group != ""


def test_the_duration_is_the_option_then_the_field_then_a_minute() -> None:
    assert starts(read("PodChaos", FAIL | {"duration": "5m"}, 7)) == [(0, "x", 7)]
    assert starts(read("PodChaos", FAIL | {"duration": "5m"})) == [(0, "x", 300)]
    assert starts(read("PodChaos", FAIL)) == [(0, "x", 60)]


@pytest.mark.parametrize(
    ("policy", "expected"),
    [("Allow", [(0, 15), (10, 15), (20, 15), (30, 5)]), ("Forbid", [(0, 15), (15, 15), (30, 5)])],
)
def test_a_schedule_repeats_until_the_duration_is_over(policy, expected) -> None:
    spec = {"schedule": "@every 10s", "type": "PodChaos", "concurrencyPolicy": policy}
    found = read("Schedule", spec | {"podChaos": FAIL | {"duration": "15s"}}, 35)
    assert [(at_s, for_s) for at_s, _, for_s in starts(found)] == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [("*/5 * * * *", [300, 600]), ("10,40 * * * * *", [10, 40, 70]), ("@hourly", [3600, 7200]),
     ("CRON_TZ=Asia/Kolkata 0 6 * * *", [1800])],
)  # fmt: skip
def test_cron_expressions_may_have_seconds_and_a_zone(text, expected) -> None:
    times, now_s = Activations(text, "schedule"), MIDNIGHT_S
    assert [(now_s := times.after(now_s)) - MIDNIGHT_S for _ in expected] == expected


def test_a_workflow_is_laid_out_in_time() -> None:
    kills = {"schedule": "@every 3s", "type": "PodChaos", "podChaos": KILL}
    check = probe(mode="Continuous", intervalSeconds=1)
    spec = workflow(
        step("all", "Serial", deadline="30s", children=["both", "rest", "fail", "late"]),
        step("both", "Parallel", children=["kills", "check"]),
        step("kills", "Schedule", deadline="10s", schedule=kills),
        step("check", "StatusCheck", deadline="12s", statusCheck=check, abortWithStatusCheck=True),
        step("rest", "Suspend", deadline="8s"),
        step("fail", "PodChaos", deadline="1m", podChaos=FAIL),
        step("late", "PodChaos", podChaos=KILL),
    )
    found = translation.translate([mesh("Workflow", spec)], MIDNIGHT_S)
    expected = [(3, "kills", 0), (6, "kills", 0), (9, "kills", 0), (20, "fail", 10)]
    assert starts(found.experiment) == expected
    [check] = found.experiment.checks
    assert (check.after_s, check.for_s, check.stop_on_failure) == (0, 12, True)
    assert "late is skipped" in found.warnings[0]


def test_a_status_check_has_enough_probes_to_fail() -> None:
    [check] = read("StatusCheck", probe()).checks
    assert check.for_s > (check.failure_threshold - 1) * check.every_s == 20
    [check] = read("StatusCheck", probe(duration="15s")).checks
    assert check.failure_threshold == 2


DOUBLING = [step(f"t{n}", "Parallel", children=[f"t{n + 1}"] * 2) for n in range(20)]


@pytest.mark.parametrize(
    ("kind", "spec", "message"),
    [
        ("JVMChaos", WEB, "the kind JVMChaos is not supported"),
        ("PodChaos", KILL | {"selector": {"labelSelector": {}}}, "spec.selector.labelSelector"),
        ("PodChaos", KILL | {"selector": {"pods": {"shop": []}}}, "names no pod"),
        ("PodChaos", KILL | {"selector": {"labelSelectors": {"a": "b,c"}}}, "not a valid label"),
        ("PodChaos", KILL | {"remoteCluster": "other"}, "spec.remoteCluster"),
        ("PodChaos", KILL | {"mode": "fixed"}, "spec.value"),
        ("PodChaos", FAIL | {"duration": "1d"}, "spec.duration"),
        ("PodChaos", WEB | {"action": "container-kill"}, "spec.containerNames"),
        ("NetworkChaos", WEB | {"action": "loss"}, "spec.loss"),
        ("NetworkChaos", WEB | {"action": "loss", "loss": {"loss": "0"}}, "give an effect"),
        ("NetworkChaos", WEB | {"action": "partition", "device": "net1"}, "spec.device"),
        ("StressChaos", WEB | {"stressors": {"cpu": {"workers": 1, "options": ["--io"]}}}, "--io"),
        ("HTTPChaos", WEB | {"target": "Request", "port": 80, "tls": {"a": "b"}}, "spec.tls"),
        ("Schedule", {"schedule": "0 0 30 2 *", "type": "PodChaos", "podChaos": KILL}, "no date"),
        ("Schedule", {"schedule": "@daily", "type": "IOChaos", "podChaos": KILL}, "spec.ioChaos"),
        ("Workflow", workflow(step("a", "Task")), '"Task"'),
        ("Workflow", workflow(step("a", "Suspend", conditionalBranches=[{}])), "Branches"),
        ("Workflow", workflow(step("a", "Serial", children=["b"])), "no template is named 'b'"),
        ("Workflow", workflow(step("a", "Serial", children=["a"])), "a cycle: a > a"),
        ("Workflow", workflow(*DOUBLING, step("t20", "Suspend", deadline="1s")), "more than 5000"),
    ],
)  # fmt: skip
def test_a_rejection_names_its_cause(kind, spec, message) -> None:
    with pytest.raises(ValueError, match=message):
        read(kind, spec)


def test_the_objects_of_a_file_form_one_experiment(tmp_path: Path) -> None:
    file = tmp_path / "chaos.yaml"
    objects = [mesh("PodChaos", FAIL, "down"), mesh("StatusCheck", probe(mode="Continuous"), "up")]
    file.write_text(text := yaml.safe_dump_all(objects))
    found = experiment_files.read(file, "9s")
    assert (starts(found), [check.name for check in found.checks]) == ([(0, "down", 9)], ["up"])
    objects[0]["spec"]["duration"] = "20s"
    assert translation.translate(objects, MIDNIGHT_S).experiment.duration_s == 20
    file.write_text(f"{text}---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\n")
    line = text.count("\n") + 2
    with pytest.raises(CommandError, match=f"chaos.yaml:{line}: Deployment web: .*kubectl apply"):
        experiment_files.read(file)


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("PodChaos", KILL | {"selector": {"namespaces": ["shop", "bank"]}}),
        ("PodChaos", KILL | {"selector": {"pods": {"bank": ["db-0"]}}}),
        ("NetworkChaos", WEB | {"action": "partition",
                                "target": {"mode": "all", "selector": {"namespaces": ["bank"]}}}),
        ("StressChaos",
         WEB | {"stressors": {"memory": {"workers": 1, "size": "1MB", "oomScoreAdj": -1}}}),
        ("StatusCheck", probe("http://web.bank.svc/")),
        ("StatusCheck", probe("http://web.shop.svc@host.example/")),
        ("Workflow", workflow(step("a", "StatusCheck", statusCheck=probe("http://host.example/")))),
    ],
)  # fmt: skip
def test_a_tenant_cannot_reach_beyond_its_namespace(kind, spec) -> None:
    with pytest.raises(ValueError, match="needs an author who may create experiments"):
        access.confined(read(kind, spec), "shop")


def test_a_tenant_may_probe_its_own_service_without_redirects() -> None:
    [check] = access.confined(read("StatusCheck", probe()), "shop").checks
    assert check.http["followRedirects"] is False
