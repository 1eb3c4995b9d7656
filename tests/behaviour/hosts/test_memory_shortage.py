"""A host without root runs out of memory, with Ray's default monitor and no cgroups for pods."""

from __future__ import annotations

import json
import subprocess
import sys
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from patience import eventually, seconds
from profile_hosts import login, profile_hosts
from ray_machines import Machine, status

from actors.hosts import ray_memory
from cluster.engine.cgroups import detection
from cluster.engine.cgroups.limits import Limits

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("host-profiles", "cgroups"),
    pytest.mark.more,
    pytest.mark.timeout(900),
]
HOST_BYTES = 3 << 30
GROW = """
import time
blocks = []
while True:
    blocks.append(b"x" * 5_000_000)
    time.sleep(0.1)
"""
"""Takes 50 MB a second."""
TASK = """
import ray, sys
ray.init("auto", log_to_driver=False)
ray.get(ray.remote(max_retries=0)(lambda code: exec(code)).remote(sys.argv[1]))
"""
SQUEEZE = """
import os, sys, time
from cluster.kubelet.stats.node_usage import memory
blocks = []
while all(os.path.exists(f"/proc/{pid}") for pid in sys.argv[1:]):
    total, available = memory()
    blocks += [b"x" * 5_000_000] if available > 0.04 * total else []
    time.sleep(0.01)
"""
"""Keeps the host 96 % full until one of the given processes is gone."""


@pytest.fixture(scope="module")
def user() -> Iterator[Machine]:
    tree = detection.detect(f"raykube-test-{uuid.uuid4().hex[:8]}")
    assert tree is not None
    tree.create("host", Limits(memory_bytes=HOST_BYTES))
    cgroup = f"{tree.roots['memory']}/host"
    try:
        with profile_hosts("user", 1, registry=False, off=1) as hosts:
            # Like a container, the host sees only its own cgroup, and all its commands run in it.
            enter, start_ray = hosts.inside, hosts.start_ray
            join = ["sh", "-c", 'echo $$ >"$0/cgroup.procs"; exec "$@"', cgroup]
            hosts.inside, hosts.start_ray = lambda number: join + enter(number), lambda _: None
            hosts.power_on(1)
            mount = "/sys/fs/cgroup/memory" if tree.version == 1 else "/sys/fs/cgroup"
            subprocess.run([*hosts.as_root(1), "mount", "--bind", cgroup, mount], check=True)
            start_ray(1)
            user = login(hosts)
            user.up("--nodes=1", "--no-ingress", "--no-metrics", "--host-files=always")
            run(user, "modest", "import time; time.sleep(1e6)")
            user.kubectl("wait", "pod/modest", "--for=condition=Ready", f"--timeout={seconds()}s")
            yield user
    finally:
        tree.kill("")
        tree.remove("")


def run(user: Machine, name: str, code: str, **resources: Any) -> None:
    container = {"name": name, "image": "any", "command": ["python", "-c", code]}
    container["resources"] = resources or {"requests": {"memory": "1Mi"}}
    overrides = json.dumps({"spec": {"containers": [container]}})
    user.kubectl("run", name, "--image=any", "--restart=Never", f"--overrides={overrides}")


def pod_status(user: Machine, name: str) -> dict[str, Any]:
    return json.loads(user.kubectl("get", "pod", name, "-o=json"))["status"]


def failed(user: Machine, name: str) -> dict[str, Any]:
    condition = "--for=jsonpath={.status.phase}=Failed"
    user.kubectl("wait", f"pod/{name}", condition, f"--timeout={seconds(120)}s")
    return pod_status(user, name)


def test_a_container_over_its_limit_is_killed(user: Machine) -> None:
    run(user, "limited", GROW, limits={"memory": "100Mi"})
    [container] = failed(user, "limited")["containerStatuses"]
    assert container["state"]["terminated"]["reason"] == "OOMKilled"


def test_a_greedy_pod_is_evicted_before_ray_kills_a_component(user: Machine) -> None:
    before = {name: entry["pid"] for name, entry in status(user).items()}
    run(user, "greedy", GROW)
    assert "low on resource: memory" in failed(user, "greedy")["message"]
    assert {name: entry["pid"] for name, entry in status(user).items()} == before
    assert pod_status(user, "modest")["phase"] == "Running"


@pytest.mark.parametrize("culprit", ["task", "process"])
def test_the_cluster_recovers_with_its_data_when_others_take_the_memory(
    user: Machine, culprit: str
) -> None:
    user.kubectl("create", "configmap", culprit)
    if culprit == "task":
        assert "OutOfMemoryError" in user.tried(sys.executable, "-c", TASK, GROW).stderr
    else:
        pids = [str(entry["pid"]) for entry in status(user).values() if entry["kind"] == "store"]
        user.run(sys.executable, "-c", SQUEEZE, *pids)
        eventually(lambda: ray_memory.KILLED in user.tried(*user.command("status")).stderr)
    eventually(lambda: all(entry["ready"] for entry in status(user).values()), usual_s=120)
    user.kubectl("label", "configmap", culprit, "written=again")
    [container] = pod_status(user, "modest")["containerStatuses"]
    assert "running" in container["state"]
