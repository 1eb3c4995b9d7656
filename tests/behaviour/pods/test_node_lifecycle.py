"""The pod lifecycle on a node, against a real API server and seen through the real kubectl."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from node_cluster import Cluster, pod
from patience import eventually, timeout

from capabilities import fixture_needs
from cluster.engine.cgroups import detection

pytestmark = pytest.mark.needs("kubectl")

STATIC = """
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {name: main, image: any, command: [sh, -c, "echo static; exec sleep 1000"]}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("cluster"), node={"static_pod_period_s": 0.2})
    yield made
    made.close()


@pytest.fixture
@fixture_needs("cgroups")
def groups(cluster: Cluster) -> Any:
    tree = detection.recorded(cluster.data_dir)
    assert tree is not None
    return tree


def status_of(cluster: Cluster, name: str, *more: str) -> Any:
    return cluster.get("pod", name, *more)["status"]


def container_of(cluster: Cluster, name: str) -> Any:
    return (status_of(cluster, name).get("containerStatuses") or [{}])[0]


def test_the_mirror_of_a_static_pod_is_recreated(cluster: Cluster) -> None:
    manifests = Path(cluster.data_dir) / "manifests"
    manifests.mkdir()
    (manifests / "web.yaml").write_text(STATIC)
    there = ("get", "pods", "-n", "default", "-o", "name")
    eventually(lambda: "web-node-1" in cluster.kubectl(*there))
    wait = ("wait", "--for=condition=Ready", "pod/web-node-1", "-n", "default")
    cluster.kubectl(*wait, timeout())
    first = cluster.get("pod", "web-node-1", "-n", "default")
    assert eventually(lambda: cluster.kubectl("logs", "web-node-1", "-n", "default")) == "static\n"
    # Before 1.36, kubectl can mistake a quickly recreated pod for the deleted pod, and time out.
    cluster.kubectl("delete", "pod", "web-node-1", "-n", "default", "--wait=false")

    def is_back() -> bool:
        mirror = cluster.get("pod", "web-node-1", "-n", "default")
        return mirror["metadata"]["uid"] != first["metadata"]["uid"]

    eventually(is_back)
    cluster.kubectl(*wait, timeout())
    again = cluster.get("pod", "web-node-1", "-n", "default")
    ids = [each["status"]["containerStatuses"][0]["containerID"] for each in (first, again)]
    assert ids[0] == ids[1]
    (manifests / "web.yaml").unlink()
    eventually(lambda: "web-node-1" not in cluster.kubectl(*there))


def test_a_pod_is_resized_through_its_subresource(cluster: Cluster, groups: Any) -> None:
    amounts = {"cpu": "200m", "memory": "64Mi"}
    container = {"resources": {"requests": amounts, "limits": amounts}}
    cluster.apply(pod("sized", "sleep", "1000", container=container))
    cluster.wait("sized", "condition=Ready")
    more = {"cpu": "400m", "memory": "64Mi"}
    change = [{"name": "main", "resources": {"requests": more, "limits": more}}]
    patch = json.dumps({"spec": {"containers": change}})
    cluster.kubectl("patch", "pod", "sized", "--subresource", "resize", "--patch", patch)

    def cpu() -> str:
        limits = (container_of(cluster, "sized").get("resources") or {}).get("limits") or {}
        return str(limits.get("cpu"))

    eventually(lambda: cpu() == "400m")
    assert container_of(cluster, "sized")["restartCount"] == 0
    types = {each["type"] for each in status_of(cluster, "sized")["conditions"]}
    assert "PodResizePending" not in types
    huge = {"cpu": "4000", "memory": "64Mi"}
    change[0]["resources"] = {"requests": huge, "limits": huge}
    patch = json.dumps({"spec": {"containers": change}})
    with pytest.raises(AssertionError, match="node didn't have enough allocatable resources"):
        cluster.kubectl("patch", "pod", "sized", "--subresource", "resize", "--patch", patch)
    assert cpu() == "400m"
    cluster.kubectl("delete", "pod", "sized", "--grace-period=1", timeout())


def test_a_container_that_takes_too_much_memory_is_shown_as_oom_killed(
    cluster: Cluster, groups: Any
) -> None:
    container = {"resources": {"limits": {"memory": "32Mi"}}}
    hungry = pod("hungry", "python3", "-c", "bytearray(300 << 20)", container=container)
    hungry["spec"]["restartPolicy"] = "Never"
    cluster.apply(hungry)
    cluster.wait("hungry", "jsonpath={.status.phase}=Failed")
    assert "OOMKilled" in cluster.kubectl("get", "pod", "hungry")
    cluster.kubectl("delete", "pod", "hungry", timeout())


@pytest.mark.needs("mounts")
def test_security_settings_apply_in_the_container(cluster: Cluster) -> None:
    script = (
        "id -u; id -G; unshare -m true 2>&1 | grep -o 'not permitted'; touch /x 2>&1 | tail -c 22"
    )
    context = {"capabilities": {"drop": ["ALL"]}, "readOnlyRootFilesystem": True}
    shared = {"runAsUser": 1234, "runAsGroup": 77, "fsGroup": 88, "supplementalGroups": [99]}
    shared |= {"seccompProfile": {"type": "RuntimeDefault"}}
    obj = pod("safe", "sh", "-c", script, container={"securityContext": context})
    obj["spec"] |= {"securityContext": shared, "restartPolicy": "Never"}
    cluster.apply(obj)
    eventually(lambda: status_of(cluster, "safe")["phase"] in ("Succeeded", "Failed"))
    lines = cluster.kubectl("logs", "safe").splitlines()
    assert lines[0] == "1234"
    assert set(lines[1].split()) == {"77", "88", "99"}
    assert lines[2:] == ["not permitted", "Read-only file system"]
    user = status_of(cluster, "safe")["containerStatuses"][0]["user"]["linux"]
    assert (user["uid"], user["gid"], set(user["supplementalGroups"])) == (1234, 77, {77, 88, 99})
    cluster.kubectl("delete", "pod", "safe", timeout())


@pytest.mark.needs("mounts")
def test_containers_share_a_process_namespace_on_request(cluster: Cluster) -> None:
    there = "grep -aqs '4321[0]' /proc/[0-9]*/cmdline"
    look = f"until {there}; do sleep 0.05; done; echo seen; exec sleep 1000"
    obj = pod("shared", "sh", "-c", look)
    other = {"name": "other", "image": "any", "command": ["sleep", "43210"]}
    obj["spec"]["containers"].append(other)
    obj["spec"] |= {"shareProcessNamespace": True, "terminationGracePeriodSeconds": 1}
    cluster.apply(obj)
    cluster.wait("shared", "condition=Ready")
    eventually(lambda: "seen" in cluster.kubectl("logs", "shared", "-c", "main"))
    uid = cluster.get("pod", "shared")["metadata"]["uid"]
    cluster.kubectl("delete", "pod", "shared", timeout())
    assert not os.path.exists(os.path.join(cluster.data_dir, "pods", uid))
