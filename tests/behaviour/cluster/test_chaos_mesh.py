"""Chaos Mesh's objects work with kubectl: conditions, pause, deletion, and tenants' limits."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from cluster_commands import Cluster
from patience import eventually, seconds, timeout

PAUSE = "experiment.chaos-mesh.org/pause"


@pytest.fixture(scope="module")
def controller(cluster: Cluster) -> Iterator[None]:
    cluster.raykube("chaos", "enable")
    yield
    cluster.raykube("chaos", "disable", check=False)
    definitions = [
        name for name in cluster.out("get", "crd", "-o", "name").split() if "chaos" in name
    ]
    cluster.kubectl("delete", *definitions, "--wait=false")
    for kind in ("mutatingadmissionpolicy", "validatingadmissionpolicy"):
        cluster.kubectl("delete", f"{kind}binding,{kind}", "chaos-mesh.chaos.raykube.dev")


class Shop:
    """A namespace with the pods `a` and `b`."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self._cluster, self.namespace = cluster, namespace
        grace = json.dumps({"spec": {"terminationGracePeriodSeconds": 0}})
        eventually(lambda: self.kubectl("get", "serviceaccount", "default", "--ignore-not-found"))
        for name in "ab":
            self.kubectl("run", name, "--image=host", f"--overrides={grace}", "--command", "--",
                         "sleep", "100000")  # fmt: skip
        self.wait("condition=Ready", "pod/a", "pod/b")

    def kubectl(self, *words: str, stdin: str = "") -> str:
        return self._cluster.out("-n", self.namespace, *words, stdin=stdin, timeout_s=seconds(90))

    def wait(self, what: str, *objects: str) -> None:
        self.kubectl("wait", f"--for={what}", timeout(), *objects)

    def status(self, name: str) -> dict[str, Any]:
        return json.loads(self.kubectl("get", name, "-o", "json")).get("status", {})

    def apply(self, kind: str, name: str, spec: dict[str, Any], *options: str) -> None:
        metadata = {"name": name, "annotations": {"chaos.raykube.dev/scope": "Cluster"}}
        obj = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": kind, "metadata": metadata}
        self.kubectl("apply", *options, "-f", "-", stdin=json.dumps(obj | {"spec": spec}))


def failure(pod: str, **selector: Any) -> dict[str, Any]:
    selector["labelSelectors"] = {"run": pod}
    return {"action": "pod-failure", "mode": "all", "selector": selector}


@pytest.fixture(scope="module")
def shared_shop(cluster: Cluster, controller: None, module_namespace: str) -> Shop:
    """Return the shop, in which the user `tenant` may manage PodChaos objects."""
    shop = Shop(cluster, module_namespace)
    shop.kubectl("create", "role", "chaos", "--verb=*", "--resource=podchaos.chaos-mesh.org")
    shop.kubectl("create", "rolebinding", "chaos", "--role=chaos", "--user=tenant")
    eventually(lambda: shop.kubectl("auth", "can-i", "--list", "--as=tenant").count("podchaos"))
    return shop


@pytest.fixture
def shop(shared_shop: Shop) -> Iterator[Shop]:
    yield shared_shop
    shared_shop.kubectl("delete", "podchaos", "--all", timeout())


def assert_not_injected(shop: Shop, name: str, verdict: str, reason: str) -> None:
    shop.wait("jsonpath={.status.verdict}", name)
    status = shop.status(name)
    assert status["verdict"] == verdict
    assert reason in status["reasons"][0]
    assert {condition["status"] for condition in status["conditions"]} == {"False"}


def test_a_selector_that_matches_nothing_waits(shop: Shop) -> None:
    shop.apply("PodChaos", "typo", failure("c"))
    reason = f"matches nothing in the namespace {shop.namespace} (label selector: run=c)"
    assert_not_injected(shop, "podchaos/typo", "Waiting", reason)


def test_a_tenant_cannot_select_another_namespace_even_after_an_admins_edit(shop: Shop) -> None:
    both = [shop.namespace, "default"]
    shop.apply("PodChaos", "foreign", failure("a", namespaces=both), "--as=tenant")
    assert_not_injected(shop, "podchaos/foreign", "Invalid", "the namespace default")

    shop.kubectl("patch", "podchaos/foreign", "--type=merge", '--patch={"spec": {"mode": "one"}}')
    shop.wait("jsonpath={.status.observedGeneration}=2", "podchaos/foreign")
    assert shop.status("podchaos/foreign")["verdict"] == "Invalid"


def test_concurrent_objects_are_in_force_until_paused_or_deleted(shop: Shop) -> None:
    shop.apply("PodChaos", "a", failure("a"), "--as=tenant")
    shop.apply("PodChaos", "b", failure("b", namespaces=[shop.namespace, "default"]))
    shop.wait("condition=AllInjected", "podchaos/a", "podchaos/b")
    shop.wait("condition=Ready=false", "pod/a", "pod/b")
    [record] = shop.status("podchaos/a")["experiment"]["containerRecords"]
    assert (record["id"], record["phase"]) == (f"{shop.namespace}/a", "Injected")

    shop.kubectl("annotate", "podchaos/a", f"{PAUSE}=true")
    shop.kubectl("delete", "podchaos/b", timeout())
    shop.wait("condition=AllRecovered", "podchaos/a")
    shop.wait("condition=Ready", "pod/a", "pod/b")
    shop.wait("jsonpath={.status.verdict}=Passed", "podchaos/a")
    status = shop.status("podchaos/a")
    holding = {each["type"] for each in status["conditions"] if each["status"] == "True"}
    assert holding == {"Selected", "AllRecovered", "Paused"}
    assert status["experiment"]["desiredPhase"] == "Stop"
    assert not shop.kubectl("get", "podchaos/a", "-o", "jsonpath={.metadata.finalizers}")
