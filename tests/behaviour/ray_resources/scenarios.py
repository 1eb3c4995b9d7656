"""Scenarios of test_ray_resources.py. `scenarios.py NAME [ARGUMENT...]` runs one in `isolated`."""

from __future__ import annotations

import contextlib
import json
import os
import random
import signal
import sys
import time
from pathlib import Path
from typing import Any

import ray
import resource_user
import shared_host
from kubernetes.client import ApiException
from patience import eventually
from shared_host import NAMESPACE, Cluster, home, pod, reservations, reserved, start_ray

GPU = "ray.io/GPU"
MEMORY_UNIT = 128 << 20
HOST = ("--num-cpus=4", "--num-gpus=4", f"--memory={8 * MEMORY_UNIT}", '--resources={"widget":3}')
SLEEP = ["sleep", "3000"]
SHOW_GPUS = ["sh", "-c", 'echo "[${CUDA_VISIBLE_DEVICES-unset}]"; exec sleep 3000']


@ray.remote
class Holder:
    def gpus(self) -> set[str]:
        return set(map(str, ray.get_gpu_ids()))


def hold(**options: Any) -> tuple[Any, set[str]]:
    """Start a Ray actor that holds resources; return it with its GPUs."""
    actor = Holder.options(**{"num_cpus": 0, **options}).remote()  # type: ignore[attr-defined]
    return actor, ray.get(actor.gpus.remote())


def gpus_of(cluster: Cluster, name: str) -> set[str]:
    return set(cluster.log(name).strip("[]\n").split(","))


def resize_reason(cluster: Cluster, name: str) -> str:
    conditions = cluster.pods()[name]["status"]["conditions"]
    return "".join(each["reason"] for each in conditions if each["type"] == "PodResizePending")


def nothing_is_reserved() -> bool:
    assert not reservations()
    free, total = ray.available_resources(), ray.cluster_resources()
    return all(free.get(name) == total.get(name) for name in ("CPU", "GPU", "memory", "widget"))


def sharing() -> None:
    """Turn sharing on for an existing cluster, and go through what a user sees."""
    start_ray(*HOST)
    with shared_host.cluster("--nodes=1", "--no-share-resources") as cluster:
        cluster.create(pod("gpu", SHOW_GPUS, {"cpu": "1", GPU: "2", "ray.io/widget": "1"}))
        assert gpus_of(cluster, "gpu") == {"unset"}
        assert nothing_is_reserved()
        cluster.raykube("stop")
        spec = json.loads((path := home() / "default/cluster.json").read_text())
        del spec["share_resources"]
        path.write_text(json.dumps(spec))
        cluster.up()
        assert json.loads(path.read_text())["share_resources"] is False
        cluster.raykube("stop")
        cluster.up("--share-resources")
        eventually(lambda: len(gpus_of(cluster, "gpu")) == 2)
        assert [reserved(name) for name in ("CPU", "GPU", "widget")] == [1, 2, 1]
        capacity = cluster.core.read_node("node-0").status.capacity
        assert [capacity[name] for name in ("cpu", "memory", GPU)] == ["4", "1Gi", "4"]

        actor, others = hold(num_cpus=2, num_gpus=2)
        cluster.create(pod("filler", SLEEP, {"cpu": "1"}))
        assert others | gpus_of(cluster, "gpu") == {"0", "1", "2", "3"}
        eventually(lambda: cluster.core.read_node("node-0").status.allocatable["cpu"] == "2")
        cluster.wait_phase("filler", "Running")
        cluster.create(pod("scheduled", SHOW_GPUS, {"cpu": "500m"}))
        cluster.wait_event("scheduled", "FailedScheduling", "Insufficient cpu")
        cluster.create(pod("bound", SLEEP, {GPU: "1"}, nodeName="node-0"))
        cluster.wait_event("bound", "FailedReservation", f"Insufficient {GPU}")
        cluster.resize("gpu", "1500m")
        eventually(lambda: resize_reason(cluster, "gpu") == "Deferred")
        ray.kill(actor)
        eventually(lambda: (reserved("CPU"), reserved("GPU")) == (3, 3))
        assert gpus_of(cluster, "scheduled") == {""}
        cluster.delete("filler")
        cluster.resize("gpu", "250m")
        eventually(lambda: reserved("CPU") == 0.75)

        actor, _ = hold(num_cpus=3)
        replicated = pod("replica", SLEEP, {"cpu": "1"}, nodeName="node-0")
        selector = {"matchLabels": replicated["metadata"]["labels"]}
        spec = {"selector": selector, "template": replicated}
        manifest = {"metadata": {"name": "replica"}, "spec": spec}
        cluster.apps.create_namespaced_replica_set(NAMESPACE, manifest)
        statuses = lambda: [each["status"] for each in cluster.pods().values()]  # noqa: E731
        eventually(lambda: "OutOfRayResources" in [s.get("reason") for s in statuses()], None, 120)
        cluster.apps.delete_namespaced_replica_set("replica", NAMESPACE)
        eventually(lambda: len(cluster.pods()) == 3)
        ray.kill(actor)

        cluster.raykube("stop")
        eventually(nothing_is_reserved)
        cluster.up()
        eventually(lambda: (reserved("CPU"), reserved("GPU")) == (0.75, 3))
    eventually(nothing_is_reserved)


def head_loss() -> None:
    """Pods run, restart and stop while Ray's head hangs, and keep their GPU when Ray restarts."""
    start_ray(*HOST)
    with shared_host.cluster("--nodes=1") as cluster:
        first, _ = hold(num_gpus=2)
        cluster.create(pod("gpu", SHOW_GPUS, {"cpu": "1", GPU: "1"}))
        devices = gpus_of(cluster, "gpu")
        ray.kill(first)
        cluster.create(pod("short", SLEEP, {"cpu": "1"}))
        cluster.create(pod("crash", ["sleep", "5"], {"cpu": "1"}))
        cluster.wait_phase("short", "Running")
        cluster.wait_phase("crash", "Running")

        def restarts(name: str) -> int:
            return int(cluster.pods()[name]["status"]["containerStatuses"][0]["restartCount"])

        shared_host.signal_ray("gcs_server", signal.SIGSTOP)
        try:
            before = restarts("crash")
            cluster.create(pod("new", SLEEP, {"cpu": "500m"}))
            cluster.wait_event("new", "FailedReservation", "Ray's head does not respond")
            cluster.delete("short")
            eventually(lambda: "short" not in cluster.pods())
            eventually(lambda: restarts("crash") > before)
        finally:
            shared_host.signal_ray("gcs_server", signal.SIGCONT)
        cluster.wait_phase("new", "Running")
        cluster.delete("crash")
        eventually(lambda: reserved("CPU") == 1.5)

        ray.shutdown()
        for program in ("raylet", "gcs_server"):
            shared_host.signal_ray(program, signal.SIGKILL)
        start_ray(*HOST)
        cluster.up()
        eventually(lambda: (reserved("CPU"), reserved("GPU")) == (1.5, 1))
        _, others = hold(num_gpus=3)
        assert not others & devices
        assert (gpus_of(cluster, "gpu"), restarts("gpu")) == (devices, 0)


def churn(seed: str, steps: str, *options: str) -> None:
    """Create, resize and delete pods, run Ray tasks, and kill kubelets, all at random."""
    randomness = random.Random(int(seed))
    locks = home().with_name(f"{home().name}-locks")  # Pods cannot see the clusters' directory.
    locks.mkdir()
    try:
        start_ray(*HOST)
        with shared_host.cluster("--nodes=2", *options) as cluster:
            kills = _churn(cluster, randomness, int(steps), locks)
            for name in cluster.pods():
                with contextlib.suppress(ApiException):
                    cluster.delete(name)
            eventually(lambda: not cluster.pods(), "all pods are deleted", 120)
            eventually(nothing_is_reserved, usual_s=120)
        uses = [json.loads(line) for line in (locks / "uses").read_text().splitlines()]
    finally:
        for path in locks.iterdir():
            path.unlink()
        locks.rmdir()
    counts = {
        kind + suffix: sum(use["who"].startswith(kind) and bool(use[key]) for use in uses)
        for kind in ("pod", "task")
        for suffix, key in (("s", "who"), ("s with GPUs", "gpus"))
    }
    print(f"seed {seed}: {counts}, {kills} kubelets killed")
    assert not [use for use in uses if use["problems"]], [use for use in uses if use["problems"]]
    assert kills
    assert all(counts.values())


def _churn(cluster: Cluster, randomness: random.Random, steps: int, locks: Path) -> int:
    use = ray.remote(resource_user.use)
    tasks: list[Any] = []
    cpu_of: dict[str, int] = {}
    kills = 0
    for step in range(steps):
        units = {"cpu": randomness.randint(1, 5), "memory": randomness.randint(1, 2)}
        units |= {"gpu": randomness.choice([0, 1, 1, 2]), "widget": randomness.choice([0, 0, 1])}
        for_s, action, pick = randomness.uniform(0.5, 6), randomness.random(), randomness.random()
        name = list(cpu_of)[int(pick * len(cpu_of))] if cpu_of else ""
        tasks = ray.wait(tasks, num_returns=len(tasks), timeout=0)[1] if tasks else []
        if step % 60 == 30:
            node = f"node-{int(pick < 0.3)}"  # Only node-0 has the GPUs.
            kills += eventually(lambda node=node: cluster.kill_kubelet(node), usual_s=120)
        elif action < 0.35 and len(cpu_of) < 6:
            cpu_of[name := f"pod-{step}"] = units["cpu"]
            cluster.create(_churn_pod(name, units, for_s, locks, restarts=pick < 0.3))
        elif action < 0.55 and name:
            del cpu_of[name]
            cluster.delete(name, grace_s=step % 2)
        elif action < 0.7 and name:  # Never below the units that the pod locks.
            with contextlib.suppress(ApiException):
                cluster.resize(name, f"{(cpu_of[name] + units['cpu'] - 1) * 250}m")
        elif len(tasks) < step // 15 % 4:  # A queue that never empties would starve the pods.
            options = {"num_cpus": min(units["cpu"], 4) / 4, "num_gpus": units["gpu"]}
            options |= {"memory": units["memory"] * MEMORY_UNIT}
            units["cpu"] = min(units["cpu"], 4)
            task = use.options(resources={"widget": units["widget"]}, **options)
            tasks.append(task.remote(str(locks), f"task-{step}", units, for_s / 2))
        assert reserved("CPU") <= 4
        assert reserved("GPU") <= 4
        assert reserved("widget") <= 3
        time.sleep(0.3)  # This sets the pace of the churn; nothing depends on it.
    return kills


def _churn_pod(name: str, units: dict[str, int], for_s: float, locks: Path, restarts: bool) -> Any:
    arguments = json.dumps(["/locks", name, units, for_s])
    command = ["/usr/bin/python3", "-c", Path(resource_user.__file__).read_text(), arguments]
    requests = {"cpu": f"{units['cpu'] * 250}m", "memory": str(units["memory"] * MEMORY_UNIT)}
    requests |= {GPU: str(units["gpu"]), "ray.io/widget": str(units["widget"])}
    volumes = [{"name": "locks", "hostPath": {"path": str(locks)}}]
    policy = "Always" if restarts else "Never"
    made = pod(name, command, requests, volumes=volumes, restartPolicy=policy)
    made["spec"]["containers"][0]["volumeMounts"] = [{"name": "locks", "mountPath": "/locks"}]
    return made


def autoscaling(*options: str) -> None:
    """Ray's autoscaler starts hosts for pods although the cluster's total size would suffice."""
    head = "f" * 51 + "00000"
    worker = {"resources": {"CPU": 2, "object_store_memory": 80_000_000}, "node_config": {}}
    types = {"ray.head.default": {"resources": {"CPU": 2}, "node_config": {}, "max_workers": 0}}
    types["worker"] = worker | {"min_workers": 0, "max_workers": 3}
    provider = {"type": "external", "module": "addressed_provider.AddressedProvider"}
    settings = {"gcs_address": shared_host.RAY_ADDRESS, "use_node_id_as_ip": True}
    settings |= {"disable_node_updaters": True, "disable_launch_config_check": True}
    config = {
        "cluster_name": "test", "max_workers": 3, "idle_timeout_minutes": 0.5, "auth": {},
        "provider": provider | settings | {"launch_multiple": True},
        "head_node_type": "ray.head.default",
        "available_node_types": types, "file_mounts": {}, "cluster_synced_files": [],
        "upscaling_speed": 1.0, "initialization_commands": [], "setup_commands": [],
        "head_setup_commands": [], "worker_setup_commands": [],
        "head_start_ray_commands": [], "worker_start_ray_commands": [],
    }  # fmt: skip
    (home() / "autoscaler.yaml").write_text(json.dumps(config))
    (home() / "cloud.yaml").write_text("idleSeconds: 5\n")
    del os.environ["RAY_START_HOOK"]
    os.environ.update(RAY_FAKE_CLUSTER="1", RAY_enable_autoscaler_v2="1")
    os.environ.update(RAY_CLOUD_INSTANCE_ID=head, RAY_OVERRIDE_NODE_ID_FOR_TESTING=head)
    os.environ.update(AUTOSCALER_UPDATE_INTERVAL_S="1", RAY_NODE_TYPE_NAME="ray.head.default")
    start_ray("--num-cpus=2", f"--autoscaling-config={home()}/autoscaler.yaml")
    growth = ("--nodes=1", "--max-nodes=3", f"--cloud-config={home()}/cloud.yaml")
    with shared_host.cluster(*growth, "--pod-network=host", *options) as cluster:
        cluster.create(pod("too-large", SLEEP, {"cpu": "64"}))
        size = cluster.core.read_node("node-0").status.allocatable["cpu"]
        request = f"{min(2, int(size)) * 1000}m"
        for number in range(3):
            cluster.create(pod(f"pod-{number}", SLEEP, {"cpu": request}))
            cluster.wait_phase(f"pod-{number}", "Running")
        assert len({each["spec"].get("nodeName") for each in cluster.pods().values()}) == 4
        cluster.core.delete_collection_namespaced_pod(NAMESPACE)
        eventually(lambda: len(cluster.core.list_node().items) == 1, "nodes are removed", 120)
        eventually(lambda: sum(node["Alive"] for node in ray.nodes()) == 1, "hosts stop", 120)
        assert not reservations()


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
