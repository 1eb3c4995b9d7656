"""The oracles that read an operator's children, each with its harmless look-alikes."""

from __future__ import annotations

import base64
from dataclasses import replace
from typing import Any

import pytest

from cluster.lab.operator_tests import snapshots
from cluster.lab.operator_tests.campaigns import continuity, exposure, references, settings
from cluster.lab.operator_tests.campaigns.oracles import Noise
from cluster.lab.operator_tests.definition_file import IgnoreRule, Step
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch

LABELS = {"app": "shop"}
HIGH = {"priorityClassName": "high"}
TOLERATION = {"key": "gpu", "effect": "NoExecute", "tolerationSeconds": 7}


def child(
    kind: str, name: str = "shop", version: str = "v1", uid: str = "1", **content: Any
) -> Object:
    metadata = {"name": name, "namespace": "default", "uid": uid}
    return merge_patch.apply({"apiVersion": version, "kind": kind, "metadata": metadata}, content)


def workload(
    name: str = "shop-web", container: Object | None = None, tags: Object | None = None, **pod: Any
) -> Object:
    main = {"name": "main", "image": f"{name}:1"} | (container or {})
    metadata = {"labels": LABELS} | (tags or {})
    template = {"metadata": metadata, "spec": {"containers": [main], **pod}}
    return child("Deployment", name, "apps/v1", spec={"replicas": 1, "template": template})


def service(port: int | str = 80, name: str = "shop", **spec: Any) -> Object:
    ports = [{"port": 80, "targetPort": port}]
    return child("Service", name, spec={"selector": LABELS, "ports": ports} | spec)


def secret(password: str, key: str = "password") -> Object:
    return child("Secret", data={key: base64.b64encode(password.encode()).decode()})


def state(*objects: Object, spec: Object | None = None) -> Snapshot:
    claims = [obj for obj in objects if obj["kind"] == snapshots.CLAIM]
    return Snapshot(
        snapshots.content(objects, ()),
        claims=frozenset(snapshots.content(claims, ())),
        manifests=objects,
        example=child("Shop", version="example.com/v1", spec=spec or {}),
    )


def listening(port: int) -> Object:
    return workload(container={"ports": [{"name": "http", "containerPort": port}]})


def mounting(**source: Any) -> Object:
    return workload(volumes=[{"name": "v", "configMap": source}])


def governed_by(name: str) -> Object:
    return merge_patch.apply(workload(), {"kind": "StatefulSet", "spec": {"serviceName": name}})


def ingress(name: str, port: int) -> Object:
    backend = {"service": {"name": name, "port": {"number": port}}}
    return child("Ingress", version="networking.k8s.io/v1", spec={"defaultBackend": backend})


@pytest.mark.parametrize(
    ("objects", "field"),
    [
        ([listening(81), service(80)], "targetPort"),
        ([listening(81), service("http")], ""),
        ([listening(80), service("web")], "targetPort"),
        ([listening(80), service(), service(9090, "metrics")], ""),
        ([listening(80), service(selector={"app": "other"})], "spec.selector"),
        ([listening(80), service(), service(name="primary", selector={"role": "primary"})], ""),
        ([mounting(name="absent")], "configMap"),
        ([mounting(name="absent", optional=True)], ""),
        ([mounting(name="chosen")], ""),
        ([mounting(name="shop", items=[{"key": "a"}]), child("ConfigMap")], "configMap.key"),
        ([workload(serviceAccountName="absent")], "serviceAccountName"),
        ([governed_by("shop"), service(name="peers", clusterIP="None")], "spec.serviceName"),
        ([governed_by("peers"), service(name="peers", clusterIP="None")], ""),
        ([listening(80), service(), ingress("shop", 81)], "backend.port"),
        ([listening(80), ingress("shop", 80)], "backend"),
        ([listening(80), service(), child("ConfigMap", data={"db": "shop.other.svc"})], "data.db"),
        ([listening(80), service(), child("ConfigMap", data={"db": "dns.other.svc"})], ""),
    ],
)
def test_a_reference_must_lead_to_an_object(objects: list[Object], field: str) -> None:
    example, found = state(listening(80), service()), state(*objects, spec={"config": "chosen"})
    titles = [each.title for each in references.broken((), Step("set"), found, example)]
    assert [field in title for title in titles] == ([True] if field else [])


def test_a_selector_from_the_spec_is_the_users_concern() -> None:
    selector = {"app": "shop", "tier": "shop"}
    pods = workload(tags={"labels": {"app": "shop", "tier": "web"}})
    for spec, is_bug in (({}, True), ({"service": {"selector": selector}}, False)):
        found = state(pods, service(selector=selector), spec=spec)
        assert any(references.broken((), Step("set"), found, found)) == is_bug


def test_a_missing_object_may_come_from_another_controller_or_be_ignored() -> None:
    user = workload(volumes=[{"name": "v", "secret": {"secretName": "tls"}}])
    certificate = child("Certificate", version="cert-manager.io/v1", spec={"secretName": "tls"})
    found, rules = state(user, certificate), [IgnoreRule("Deployment", "*", "secret")]
    assert not any(references.broken((), Step("set"), found, found))
    assert not any(references.broken(rules, Step("set"), state(user), found))
    assert any(references.broken((), Step("set"), state(user), found))


JOB = workload("shop-backup")
SPEC = {"web": {"image": "shop-web:1"}, "exporter": {"image": "absent:1"}}


@pytest.mark.parametrize(
    ("patch", "objects", "title"),
    [
        (HIGH, [workload()], "reaches no pod"),
        (HIGH, [workload(**HIGH)], ""),
        ({"web": HIGH}, [workload()], "reaches no pod"),
        ({"web": {"podTemplate": {"spec": HIGH}}}, [workload()], "reaches no pod"),
        ({"exporter": HIGH}, [workload()], ""),
        ({"backup": HIGH}, [workload(**HIGH), JOB], "reaches no pod"),
        ({"logLevel": "debug"}, [workload()], ""),
        ({"resources": {"example": {"limits": {"cpu": "1"}}}}, [workload()], ""),
        ({"replicas": 0}, [workload()], "reaches no object"),
        ({"podLabels": {"a": "b"}}, [workload(tags={"annotations": {"a": "b"}})], "reaches no pod"),
        ({"podLabels": {"app": "taken"}}, [workload()], ""),
        ({"serviceAnnotations": {"a": "b"}}, [workload(), service()], "reaches no object"),
        ({"service": {"loadBalancerIP": "192.0.2.1"}}, [workload(), service()], ""),
        ({"tolerations": [TOLERATION]}, [workload(tolerations=[{"key": "gpu"}])], "in part"),
        (
            {"tolerations": [TOLERATION]},
            [workload(tolerations=[TOLERATION]), JOB],
            "some of the pods",
        ),
        (
            {"resources": {"limits": {"cpu": "0.3"}}},
            [workload(container={"resources": {"limits": {"cpu": "300m"}}})],
            "",
        ),
        (
            {"env": [{"name": "COLOR", "value": "red"}]},
            [workload(), child("ConfigMap", data={"COLOR": "red"})],
            "",
        ),
    ],
)
def test_a_standard_setting_must_reach_the_children_that_it_is_for(
    patch: Object, objects: list[Object], title: str
) -> None:
    found, example = (
        state(*objects, spec=merge_patch.apply(SPEC, patch)),
        state(workload(), spec=SPEC),
    )
    step = Step("set", merge={"spec": patch})
    titles = [s.title for s in settings.ignored(step, found, example, Noise(), ["tolerations"])]
    assert [title in each for each in titles] == ([True] if title else [])


def test_a_specific_setting_may_override_a_general_one() -> None:
    spec = {"web": {"priorityClassName": "low"}}
    pods = workload(priorityClassName="low")
    found, example = state(pods, spec=spec | HIGH), state(pods, spec=spec)
    assert not any(settings.ignored(Step("set", merge={"spec": HIGH}), found, example, Noise(), ()))


def test_a_users_entries_must_not_replace_the_operators() -> None:
    own, added = {"name": "OWN", "value": "1"}, {"name": "ADDED", "value": "2"}
    example, patch = state(workload(container={"env": [own]})), {"env": [added]}
    for variables, is_bug in (([own, added], False), ([added], True)):
        found = state(workload(container={"env": variables}), spec=patch)
        symptoms = settings.ignored(Step("set", merge={"spec": patch}), found, example, Noise(), ())
        assert any(symptoms) == is_bug


@pytest.mark.parametrize(
    ("patch", "is_bug"),
    [
        ({"service": {"enabled": False}}, True),
        ({"disableService": True}, True),
        ({"service": {"enabled": True}}, False),
        ({"ingress": {"enabled": True}}, False),
    ],
)
def test_a_switch_that_names_a_kind_must_have_an_effect(patch: Object, is_bug: bool) -> None:
    found, step = state(service(), spec=patch), Step("set", merge={"spec": patch})
    assert any(settings.ignored(step, found, state(service()), Noise(), ())) == is_bug


@pytest.mark.parametrize(("replicas", "is_bug"), [((0, 1), True), ((0, 0), False), ((1, 1), False)])
def test_a_pause_stops_all_workloads_or_none(replicas: tuple[int, int], is_bug: bool) -> None:
    patch, running = {"pause": True}, [workload(), JOB]
    scaled = [
        merge_patch.apply(w, {"spec": {"replicas": n}})
        for w, n in zip(running, replicas, strict=True)
    ]
    found, step = state(*scaled, spec=patch), Step("set", merge={"spec": patch})
    assert any(settings.ignored(step, found, state(*running), Noise(), ())) == is_bug


@pytest.mark.parametrize(
    ("version", "is_bug"), [("5000/app:2.0", True), ("2.0", False), ("a.example:5000/app", False)]
)
def test_an_image_is_split_at_its_last_colon(version: str, is_bug: bool) -> None:
    found = state(
        child("ConfigMap", data={"version": version}), spec={"image": "a.example:5000/app"}
    )
    assert any(references.split_images(found)) == is_bug


@pytest.mark.parametrize(("name", "is_bug"), [("Pod default/a", True), ("Secret default/a", False)])
def test_a_new_objects_pods_start_once(name: str, is_bug: bool) -> None:
    assert bool(continuity.after_creation(Snapshot(recreated=frozenset([name])))) == is_bug


def test_the_node_to_which_a_pod_is_pinned_is_not_compared() -> None:
    one, other = (state(workload(nodeSelector={"host": name})) for name in ("node-1", "node-4"))
    assert Noise().compare(one, other) == []


@pytest.mark.parametrize("name", ["shop", "shop-x7k2p"])
def test_an_explicit_name_takes_precedence_over_a_prefix(name: str) -> None:
    obj = child("ConfigMap", name, metadata={"generateName": "shop-"})
    assert [snapshots.place(obj)] == [*state(obj).objects]


def claim(uid: str) -> Object:
    return child(snapshots.CLAIM, uid=uid)


def hashed(value: str) -> Object:
    return workload(tags={"annotations": {"spec-hash": value}})


@pytest.mark.parametrize(
    ("old", "new", "field", "title"),
    [
        ([claim("1")], [claim("2")], "size", "deletes a claim"),
        ([secret("first-1")], [secret("second-2")], "size", "generated password"),
        ([secret("first-1")], [secret("second-2")], "rotation", ""),
        ([secret("first-1")], [secret("db://b:first-1@db")], "size", "generated password"),
        (
            [service()],
            [service() | {"metadata": child("Service", uid="2")["metadata"]}],
            "a",
            "recreates",
        ),
        ([hashed("1"), service()], [hashed("2"), service(81)], "port", "restarts them"),
        ([hashed("1")], [hashed("2")], "restartedAt", ""),
        (
            [child("Service"), child("Pod")],
            [child("Service", uid="2"), child("Pod", uid="2")],
            "a",
            "",
        ),
        (
            [hashed("1"), child("ConfigMap", data={"a": "1"})],
            [hashed("2"), child("ConfigMap", data={"a": "2"})],
            "config",
            "",
        ),
    ],
)
def test_a_change_must_keep_what_it_does_not_concern(
    old: list[Object], new: list[Object], field: str, title: str
) -> None:
    noise, found = Noise(), state(*new, spec={field: 1})
    noise.learn(state(secret("random-1")), state(secret("random-2")))
    symptom = continuity.after_change(found, state(*old), found, noise)
    assert (title in symptom.title if symptom else None) == (True if title else None)


@pytest.mark.parametrize(
    ("spec", "is_kept", "is_bug"),
    [
        ({"storage": {"reclaimPolicy": "Retain"}}, False, True),
        ({"storage": {"reclaimPolicy": "Retain"}}, True, False),
        ({"deleteClaim": True}, True, True),
        ({"claimPolicy": {"whenScaled": "Delete"}}, True, False),
        ({}, False, False),
    ],
)
def test_claims_follow_the_retention_policy(spec: Object, is_kept: bool, is_bug: bool) -> None:
    before = state(claim("1"), spec=spec)
    found = replace(before if is_kept else state(), exists=False)
    assert bool(continuity.after_deletion(found, before)) == is_bug


@pytest.mark.parametrize(
    ("stored", "verb"),
    [(secret("mine"), ""), (secret("theirs"), "overwrites"), (child("ConfigMap"), "deletes")],
)
def test_a_users_secret_must_keep_its_data(stored: Object, verb: str) -> None:
    found = Snapshot(others=[stored])
    symptom = continuity.damaged_inputs([secret("mine")], ["shop"], found)
    assert (symptom.title.split()[2] if symptom else "") == verb
    assert continuity.damaged_inputs([secret("mine")], ["another"], found) is None


@pytest.mark.parametrize(
    ("key", "value", "spec", "is_bug"),
    [
        ("password", "s3cr3t-text", {}, True),
        ("password", "postgres", {}, False),
        ("username", "s3cr3t-text", {}, False),
        ("password", "s3cr3t-text", {"password": "s3cr3t-text"}, False),
        ("password", 's3cr3t"text', {"password": 's3cr3t"text'}, False),
    ],
)
def test_a_password_stays_in_secrets(key: str, value: str, spec: Object, is_bug: bool) -> None:
    found = state(
        secret(value, key), child("ConfigMap", data={"url": f"db://{value}@db"}), spec=spec
    )
    symptoms = [*exposure.exposed((), found)]
    assert bool(symptoms) == is_bug
    assert value not in str(symptoms)
