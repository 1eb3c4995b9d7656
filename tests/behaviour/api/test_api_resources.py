"""Every stored resource through the real kubectl: make, print, describe, change, apply, delete."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from functools import cache
from typing import Any

import api_fixture
import pytest
import yaml
from object_samples import SAMPLES, path_of
from patience import seconds

from cluster.machinery import resources
from cluster.machinery.builtin import table

pytestmark = pytest.mark.needs("kubectl")

WAITING = (
    "namespaces",
    "persistentvolumes",
    "persistentvolumeclaims",
    "volumeattributesclasses",
)
"""Resources whose deletion waits for their controller."""


BETA_TO_OLD_CLIENTS = (
    "ipaddresses.v1.networking.k8s.io",
    "servicecidrs.v1.networking.k8s.io",
    "volumeattributesclasses.v1.storage.k8s.io",
)
"""A kubectl before 1.34 may describe these by v1beta1 only, which is not served by default."""


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = api_fixture.RunningApi(tmp_path_factory.mktemp("api"))
    yield running
    running.close()


def test_there_is_a_sample_of_every_stored_resource() -> None:
    dynamic = {"apiextensions.k8s.io/v1/customresourcedefinitions"}
    assert set(table.SERVED) - dynamic == set(SAMPLES)


def test_every_stable_resource_that_can_be_stored_is_served() -> None:
    stored = {
        f"{r.api_version}/{r.plural}" for r in resources.ALL if r.stable and "create" in r.verbs
        and "list" in r.verbs
    }  # fmt: skip
    assert stored - set(table.SERVED) <= {"apiextensions.k8s.io/v1/customresourcedefinitions"}


def _patch(path: str, text: str) -> Any:
    value = text if path.startswith(("metadata.", "data.", "spec.hard")) else yaml.safe_load(text)
    for step in reversed(path.split(".")):
        value = {step: value}
    return value


def _at(obj: Any, path: str) -> Any:
    for step in path.split("."):
        obj = obj[step]
    return obj


def _all() -> dict[str, Any]:
    """One object of every kind, by the key of its sample."""
    return {key: yaml.safe_load(manifest) for key, (manifest, _, _) in SAMPLES.items()}


def _get(api: Any, key: str) -> tuple[int, Any]:
    found: tuple[int, Any] = api.json("GET", path_of(key, _all_names()[key]))
    return found


@cache
def _all_names() -> dict[str, str]:
    return {key: obj["metadata"]["name"] for key, obj in _all().items()}


def _assert_printed(api: Any, everything: str) -> None:
    lines = api.kubectl("get", "-f", "-", "-o", "wide", stdin=everything).splitlines()
    rows = [line for line in lines if line and line.split()[0] not in ("NAME", "LAST")]
    assert len(rows) == len(SAMPLES), "\n".join(lines)


def _assert_described(api: Any, everything: str) -> None:
    command = api.command("describe", "-f", "-")
    done = subprocess.run(
        command, input=everything, capture_output=True, text=True, timeout=seconds()
    )
    refused = done.stderr.count("the server could not find the requested resource")
    assert refused <= len(BETA_TO_OLD_CLIENTS), done.stderr
    assert len(re.findall("(?m)^Error", done.stderr)) <= refused, done.stderr
    described = len(re.findall(r"(?m)^Name: +\S", done.stdout))
    assert described >= len(SAMPLES) - len(BETA_TO_OLD_CLIENTS), done.stdout
    assert not re.search("(?mi)^ *error", done.stdout), done.stdout


def test_create_print_describe_change_apply_and_delete(api: Any) -> None:
    """Each command handles all kinds at once, since kubectl's run time is mostly startup.

    Covers kubectl get, describe, patch, apply, delete of every kind.
    """
    everything = json.dumps({"apiVersion": "v1", "kind": "List", "items": [*_all().values()]})
    api.kubectl("create", "-f", "-", stdin=everything)
    for key in SAMPLES:
        resource, found = resources.find(key), _get(api, key)[1]
        assert (found["kind"], found["apiVersion"]) == (resource.kind, resource.api_version)
    _assert_printed(api, everything)
    _assert_described(api, everything)
    patched = {}
    for key, (_, path, value) in SAMPLES.items():
        place, merge = path_of(key, _all_names()[key]), "application/merge-patch+json"
        code, answer = api.json("PATCH", place, _patch(path, value), Content_Type=merge)
        assert (code, str(_at(answer, path)).lower()) == (200, value.lower()), (key, answer)
        patched[key] = answer["metadata"]["resourceVersion"]
    api.kubectl("apply", "-f", "-", stdin=everything)
    same = [
        key for key in SAMPLES if _get(api, key)[1]["metadata"]["resourceVersion"] == patched[key]
    ]
    assert same == []
    api.kubectl("delete", "-f", "-", "--wait=false", stdin=everything)
    left = [key for key in SAMPLES if _get(api, key)[0] != 404]
    assert {key.rpartition("/")[2] for key in left} <= set(WAITING)


def test_an_event_is_one_object_in_two_versions(api: Any) -> None:
    root = "/namespaces/default/events"
    new = yaml.safe_load(SAMPLES["events.k8s.io/v1/events"][0])
    assert api.json("POST", f"/apis/events.k8s.io/v1{root}", new)[0] == 201
    core = api.json("GET", f"/api/v1{root}/sample-new")[1]
    assert (core["message"], core["involvedObject"]["name"]) == ("one", "p")
    assert core["reportingComponent"] == "example.com/test"
    core["message"] = "two"
    assert api.json("PUT", f"/api/v1{root}/sample-new", core)[0] == 200
    shown = api.json("GET", f"/apis/events.k8s.io/v1{root}?fieldSelector=regarding.name%3Dp")[1]
    (item,) = shown["items"]
    assert (item["note"], shown["apiVersion"]) == ("two", "events.k8s.io/v1")
    assert "two" in api.kubectl("get", "events", "--field-selector=involvedObject.name=p")
    assert api.json("DELETE", f"/apis/events.k8s.io/v1{root}/sample-new")[0] == 200
    assert api.json("GET", f"/api/v1{root}/sample-new")[0] == 404


def test_an_autoscaler_is_one_object_in_two_versions(api: Any) -> None:
    old = yaml.safe_load(SAMPLES["autoscaling/v1/horizontalpodautoscalers"][0])
    api.kubectl("create", "-f", "-", stdin=json.dumps(old))
    path = "autoscaling/{}/namespaces/default/horizontalpodautoscalers/sample-old"
    shown = api.json("GET", "/apis/" + path.format("v2"))[1]
    target = {"type": "Utilization", "averageUtilization": 60}
    assert shown["spec"]["metrics"] == [
        {"type": "Resource", "resource": {"name": "cpu", "target": target}}
    ]
    memory = {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}}
    shown["spec"]["metrics"].append({"type": "Resource", "resource": memory})
    assert api.json("PUT", "/apis/" + path.format("v2"), shown)[0] == 200
    through_v1 = api.json("GET", "/apis/" + path.format("v1"))[1]
    assert through_v1["spec"]["targetCPUUtilizationPercentage"] == 60
    assert api.json("PUT", "/apis/" + path.format("v1"), through_v1)[0] == 200
    again = api.json("GET", "/apis/" + path.format("v2"))[1]["spec"]["metrics"]
    assert {m["resource"]["name"] for m in again} == {"cpu", "memory"}
    assert "cpu: <unknown>/60%" in api.kubectl("get", "hpa", "sample-old")


def test_a_signing_request_is_approved_by_kubectl(api: Any) -> None:
    api.kubectl("create", "-f", "-", stdin=SAMPLES[
        "certificates.k8s.io/v1/certificatesigningrequests"][0])  # fmt: skip
    found = api.get("csr", "sample")
    assert (found["spec"]["username"], found["status"]) == ("admin", {})
    api.kubectl("certificate", "approve", "sample")
    assert api.get("csr", "sample")["status"]["conditions"][0]["type"] == "Approved"
    assert api.kubectl("get", "csr", "sample").splitlines()[1].endswith("Approved")


def test_all_workloads_with_replicas_scale(api: Any) -> None:
    for key in ("v1/replicationcontrollers", "apps/v1/statefulsets"):
        api.kubectl("create", "-f", "-", stdin=SAMPLES[key][0])
        plural = key.rpartition("/")[2]
        api.kubectl("scale", plural, "sample", "--replicas=5")
        assert api.get(plural, "sample")["spec"]["replicas"] == 5


def test_a_pod_gets_an_ephemeral_container_and_other_resources(api: Any) -> None:
    sample = json.loads(SAMPLES["v1/pods"][0])
    sample["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "50m"}}
    api.kubectl("create", "-f", "-", stdin=json.dumps(sample))
    api.kubectl("debug", "sample", "--image=busybox", "--container=dbg", "--target=c")
    pod = api.get("pod", "sample")
    assert [c["name"] for c in pod["spec"]["ephemeralContainers"]] == ["dbg"]
    resources_ = {"requests": {"cpu": "100m"}}
    patch = json.dumps({"spec": {"containers": [{"name": "c", "resources": resources_}]}})
    api.kubectl("patch", "pod", "sample", "--subresource=resize", "-p", patch)
    assert api.get("pod", "sample")["spec"]["containers"][0]["resources"] == resources_
    refused = [
        ("resize", {"requests": {"nvidia.com/gpu": "1"}, "limits": {"nvidia.com/gpu": "1"}},
         "only cpu and memory resources are mutable"),
        ("resize", {"limits": {"cpu": "1", "memory": "1Gi"},
          "requests": {"cpu": "1", "memory": "1Gi"}}, "Pod QOS Class may not change"),
    ]  # fmt: skip
    for subresource, amounts, said in refused:
        patch = json.dumps({"spec": {"containers": [{"name": "c", "resources": amounts}]}})
        path = f"/api/v1/namespaces/default/pods/sample/{subresource}"
        media = "application/strategic-merge-patch+json"
        status, _, answer = api.raw("PATCH", path, patch.encode(), {"Content-Type": media})
        assert (status, said in answer.decode()) == (422, True), answer
    pod["spec"]["ephemeralContainers"] = []
    del pod["metadata"]["resourceVersion"]
    path = "/api/v1/namespaces/default/pods/sample/ephemeralcontainers"
    status, answer = api.json("PUT", path, pod)
    assert (status, "may not be removed" in answer["message"]) == (422, True)


def test_get_all_lists_what_is_in_the_category(api: Any) -> None:
    listed = api.kubectl("get", "all", "-o", "name").split()
    assert {"pod/sample", "statefulset.apps/sample", "replicationcontroller/sample"} <= set(listed)


def test_each_short_name_and_category_is_listed(api: Any) -> None:
    listed = api.kubectl("api-resources", "--no-headers")
    names = {line.split()[1] for line in listed.splitlines()}
    assert {"ds", "sts", "rc", "cj", "pv", "pvc", "sc", "ing", "netpol", "pdb", "hpa"} <= {
        name for group in names for name in group.split(",")
    }
