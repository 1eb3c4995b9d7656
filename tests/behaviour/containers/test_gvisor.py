"""Pods of a RuntimeClass whose handler is gVisor, in a real containerd and a real dockerd."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from typing import Any

import go_clients
import gvisor
import pytest
from containerd import IMAGE, PAUSE, Containerd
from dockerd import Dockerd
from node_cluster import Cluster
from node_cluster import pod as any_pod
from patience import eventually, output_with, seconds, timeout

from capabilities import fixture_needs

pytestmark = pytest.mark.needs("kubectl")

CLASS = {
    "apiVersion": "node.k8s.io/v1",
    "kind": "RuntimeClass",
    "metadata": {"name": "gvisor"},
    "handler": gvisor.HANDLER,
}
SERVE = "cat /proc/version; dmesg; until [ -e /tmp/end ]; do sleep 0.1; done; exit 3"
READY = {"exec": {"command": ["grep", "-q", "Linux version 4.4.0", "/proc/version"]}}


@pytest.fixture(
    scope="module",
    params=[
        pytest.param("containerd", marks=pytest.mark.needs("cri")),
        pytest.param("dockerd", marks=pytest.mark.needs("docker")),
    ],
)
@fixture_needs("gvisor")
def cluster(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    """Yield a cluster with one pod, `box`, of the gVisor RuntimeClass."""
    manager: Containerd | Dockerd = request.getfixturevalue(request.param)
    kind = "cri" if isinstance(manager, Containerd) else "docker"
    node = {"runtime": kind, "runtime_endpoint": manager.endpoint, "sandbox_image": PAUSE}
    made = Cluster(tmp_path_factory.mktemp("cluster"), node=node)
    container = {"image": IMAGE, "readinessProbe": READY | {"periodSeconds": 1}}
    box = any_pod("box", "sh", "-c", SERVE, container=container, runtimeClassName="gvisor")
    box["spec"]["terminationGracePeriodSeconds"] = 1
    made.apply(CLASS, box)
    yield made
    made.close()


def container(cluster: Cluster) -> dict[str, Any]:
    status: dict[str, Any] = cluster.get("pod", "box")["status"]["containerStatuses"][0]
    return status


def test_a_gvisor_pod_runs_and_is_probed_in_the_sandbox_kernel(cluster: Cluster) -> None:
    cluster.wait("box", "condition=Ready")
    said = output_with(lambda: cluster.kubectl("logs", "box"), "Starting gVisor")
    assert os.uname().release not in said


def test_exec_runs_in_the_gvisor_kernel(cluster: Cluster) -> None:
    assert cluster.kubectl("exec", "box", "--", "uname", "-r").strip() == "4.4.0"
    echoed = cluster.kubectl("exec", "-i", "box", "--", "cat", stdin="in" * 50_000)
    assert echoed == "in" * 50_000


def test_gvisor_pod_usage_is_reported(cluster: Cluster) -> None:
    def used() -> int:
        page = cluster.kubectl("get", "--raw", "/api/v1/nodes/node-1/proxy/metrics/resource")
        lines = [line for line in page.splitlines() if line.startswith("container_memory_working")]
        return sum(int(float(line.split()[1])) for line in lines if 'pod="box"' in line)

    eventually(lambda: used() > 0)


def test_a_new_kubelet_adopts_a_running_gvisor_pod(cluster: Cluster) -> None:
    before = container(cluster)
    cluster.restart_kubelet()
    eventually(lambda: cluster.kubectl("exec", "box", "--", "echo", "up"))
    cluster.wait("box", "condition=Ready")
    after = container(cluster)
    assert (after["containerID"], after["restartCount"]) == (before["containerID"], 0)


def test_a_gvisor_container_restarts_after_exit_and_can_be_deleted(cluster: Cluster) -> None:
    # The container's exit can kill this exec session. Exit code 3 shows that the command ran.
    touch = cluster.command("exec", "box", "--", "touch", "/tmp/end")
    subprocess.run(touch, env=go_clients.environment(), timeout=seconds(150), check=False)
    eventually(lambda: container(cluster)["restartCount"] == 1)
    cluster.wait("box", "condition=Ready")
    assert container(cluster)["lastState"]["terminated"]["exitCode"] == 3
    cluster.kubectl("delete", "pod", "box", timeout())
