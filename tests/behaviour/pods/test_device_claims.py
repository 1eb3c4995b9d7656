"""Dynamic resource allocation on a whole node, with a driver that the test runs."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from device_plugin import pod_resources
from dra_driver import DraDriver, allocate, claim
from node_cluster import IDLE, Cluster, pod
from patience import eventually, output_with, seconds

from cluster.kubelet.host import plugin_registry

pytestmark = pytest.mark.needs("kubectl", "mounts")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("c")
    with pytest.MonkeyPatch.context() as patch:  # Each test waits for its driver's registration.
        patch.setattr(plugin_registry, "_POLL_S", 0.2)
        made = Cluster(folder, node={"cdi_folders": [str(folder / "cdi")]})
        yield made
        made.close()


@pytest.fixture
def driver(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[DraDriver]:
    node, version = Path(cluster.data_dir), getattr(request, "param", "v1")
    made = DraDriver(
        node,
        node.parent / "cdi",
        lambda name: {"a": f"{name}-0", "b": f"{name}-1"},
        version=version,
    )
    made.start()
    assert made.registered.get(timeout=seconds()) == (True, "")
    yield made
    made.stop()


def user(name: str, *claims: str, **spec: Any) -> dict[str, Any]:
    used = {"resources": {"claims": [{"name": each} for each in claims]}}
    wanted = [{"name": each, "resourceClaimName": each} for each in claims]
    made = pod(name, "sh", "-c", f"env; {IDLE}", container=used, **spec)
    made["spec"] |= {"resourceClaims": wanted, "terminationGracePeriodSeconds": 5}
    return made


def run(cluster: Cluster, name: str) -> str:
    """Run a pod with a claim of the same name, and return the claim's UID."""
    cluster.apply(claim(name), user(name, name))
    uid = allocate(cluster, name, name)
    cluster.wait(name, "condition=Ready")
    return uid


def events(cluster: Cluster, reason: str, name: str) -> str:
    selector = f"--field-selector=reason={reason},involvedObject.name={name}"
    return " ".join(each["message"] for each in cluster.get("events", selector)["items"])


def test_containers_have_the_devices_of_the_requests_that_they_name(
    cluster: Cluster, driver: DraDriver
) -> None:
    wanted = user("two", "one", "other")
    second = json.loads(json.dumps(wanted["spec"]["containers"][0])) | {"name": "second"}
    second["resources"] = {"claims": [{"name": "other", "request": "b"}]}
    wanted["spec"]["containers"].append(second)
    cluster.apply(claim("one"), claim("other"), wanted)
    reason = "FailedPrepareDynamicResources"
    assert "not allowed to use" in eventually(lambda: events(cluster, reason, "two"))
    allocate(cluster, "one", "two")
    allocate(cluster, "other", "two")
    cluster.wait("two", "condition=Ready")
    variables = {"one_a=one-0", "one_b=one-1", "other_a=other-0", "other_b=other-1"}
    eventually(lambda: variables <= set(cluster.kubectl("logs", "two", "-c", "main").split()))
    logs = output_with(lambda: cluster.kubectl("logs", "two", "-c", "second"), "other_b=").split()
    assert [line for line in logs if line.startswith(("one_", "other_"))] == ["other_b=other-1"]
    inside = cluster.kubectl("exec", "two", "-c", "second", "--", "env").split()
    assert [line for line in inside if line.startswith(("one_", "other_"))] == ["other_b=other-1"]
    told = pod_resources(Path(cluster.data_dir))["two/second"].dynamic_resources[0]
    assert (told.claim_name, told.claim_resources[1].device_name) == ("other", "other-1")
    cluster.kubectl("delete", "pod", "two")
    assert not driver.prepared


@pytest.mark.parametrize("driver", ["v1beta1"], indirect=True)
def test_a_shared_claim_is_unprepared_after_its_last_pod(
    cluster: Cluster, driver: DraDriver
) -> None:
    cluster.apply(claim("shared"), user("first", "shared"), user("last", "shared"))
    uid = allocate(cluster, "shared", "first", "last")
    for name in ("first", "last"):
        cluster.wait(name, "condition=Ready")
    assert driver.calls.count("prepare") == 1
    cluster.kubectl("delete", "pod", "first")
    assert driver.prepared == {uid: "shared"}
    cluster.kubectl("delete", "pod", "last")
    assert not driver.prepared


@pytest.mark.more
def test_a_failing_driver_is_retried(cluster: Cluster, driver: DraDriver) -> None:
    driver.failing.add("prepare")
    cluster.apply(claim("later"), user("later", "later"))
    allocate(cluster, "later", "later")
    told = eventually(
        lambda: "injected" in events(cluster, "FailedPrepareDynamicResources", "later")
    )
    assert told
    driver.failing.clear()
    cluster.wait("later", "condition=Ready")
    cluster.kubectl("delete", "pod", "later")


def test_claims_are_unprepared_after_a_forced_deletion_and_a_restart(
    cluster: Cluster, driver: DraDriver
) -> None:
    """Invariant: Device preparation is recorded first, and is undone after the claim's last pod,
    even by a restarted kubelet.

    Implemented in `devices.resource_claims.ResourceClaims`.
    """
    old = run(cluster, "forced")
    driver.failing.add("unprepare")
    cluster.kubectl("delete", "pod", "forced", "--force", "--grace-period=0")
    cluster.kubectl("delete", "resourceclaim", "forced")
    eventually(lambda: "unprepare" in driver.calls)
    cluster.restart_kubelet()
    cluster.apply(claim("forced"), user("forced", "forced"))
    new = allocate(cluster, "forced", "forced")
    eventually(lambda: old in events(cluster, "FailedPrepareDynamicResources", "forced"))
    assert driver.prepared == {old: "forced"}
    driver.failing.clear()
    cluster.wait("forced", "condition=Ready")
    assert driver.prepared == {new: "forced"}
    cluster.kubectl("delete", "pod", "forced")


def test_the_pod_status_reports_device_health(cluster: Cluster, driver: DraDriver) -> None:
    run(cluster, "ill")
    driver.health.put(("ill-0", 2, "too hot"))

    def told() -> Any:
        status = cluster.get("pod", "ill")["status"]["containerStatuses"][0]
        found = status.get("allocatedResourcesStatus") or [{"resources": [{}]}]
        assert found[0].get("name", "claim:ill") == "claim:ill"
        return [(each.get("health"), each.get("message")) for each in found[0]["resources"]]

    eventually(lambda: told() == [("Unhealthy", "too hot"), ("Unknown", None)])
    cluster.kubectl("delete", "pod", "ill")


def test_the_kubelet_removes_slices_of_unregistered_drivers(cluster: Cluster) -> None:
    def slice_of(node: str) -> dict[str, Any]:
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        return {
            "apiVersion": "resource.k8s.io/v1",
            "kind": "ResourceSlice",
            "metadata": {"name": f"of-{node}"},
            "spec": {"driver": "gone.example.com", "nodeName": node, "pool": pool},
        }

    def names() -> list[str]:
        return [each["metadata"]["name"] for each in cluster.get("resourceslices")["items"]]

    cluster.apply(slice_of("node-1"), slice_of("node-2"))
    cluster.restart_kubelet()
    eventually(lambda: names() == ["of-node-2"])
