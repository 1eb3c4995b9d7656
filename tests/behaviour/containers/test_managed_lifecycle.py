"""The pod lifecycle on a node whose containers run in containerd or Docker."""

from __future__ import annotations

import os
import signal
from contextlib import closing

import pytest
from containerd import IMAGE, PAUSE
from node_cluster import IDLE, Cluster, pod
from patience import eventually

from cluster.kubelet.pods import pod_status

pytestmark = pytest.mark.needs("kubectl")


@pytest.mark.parametrize(
    ("runtime", "fixture"),
    [
        pytest.param("cri", "containerd", marks=pytest.mark.needs("cri")),
        pytest.param("docker", "dockerd", marks=pytest.mark.needs("docker")),
    ],
)
def test_a_new_image_restarts_one_container_and_a_new_sandbox_restarts_all(
    runtime, fixture, request, tmp_path
):
    daemon = request.getfixturevalue(fixture)
    others = daemon.running()
    node = {"runtime": runtime, "runtime_endpoint": daemon.endpoint, "sandbox_image": PAUSE}
    step = {"name": "step", "image": IMAGE, "command": ["true"]}
    with closing(Cluster(tmp_path, node=node)) as cluster:

        def status(name):
            return pod_status.container_statuses(cluster.get("pod", "a")["status"])[name]

        cluster.apply(pod("a", "sh", "-c", IDLE, container={"image": IMAGE}, initContainers=[step]))
        cluster.wait("a", "condition=Ready")
        cluster.kubectl("set", "image", "pod/a", "main=Invalid")
        cluster.wait("a", "condition=Ready=false")
        cluster.restart_kubelet()
        assert status("main")["image"] == IMAGE
        (sandbox,) = daemon.running() - others
        cluster.kubectl("set", "image", "pod/a", f"main={IMAGE}")
        cluster.wait("a", "condition=Ready")
        assert (status("main")["restartCount"], status("step")["restartCount"]) == (1, 0)
        os.kill(daemon.pid_of(sandbox), signal.SIGKILL)
        eventually(lambda: status("main")["restartCount"] == 2)
        assert status("step")["restartCount"] == 1
