"""Emulated hosts of an ordinary user, with Ray's default settings, as a cloud would run them."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from profile_hosts import TRUSTED, login, serve_images

from actors import discovery
from cluster.compose import copies
from cluster.lab.harness.hosts import OBJECT_STORE_BYTES, Hosts

AUTOSCALED_HEAD = {
    "RAY_enable_autoscaler_v2": "1",
    "RAY_CLOUD_INSTANCE_ID": "head",
    "RAY_NODE_TYPE_NAME": "head",
    "PYTHONPATH": str(Path(__file__).parent),
}


@contextmanager
def cloud_hosts(count: int, *, off: int = 0, profile: str = "user") -> Iterator[Hosts]:
    settings = {
        "SSL_CERT_FILE": f"/{TRUSTED}",
        "RAY_USAGE_STATS_ENABLED": "0",
        "RAY_DEFAULT_OBJECT_STORE_MAX_MEMORY_BYTES": str(OBJECT_STORE_BYTES),
    }
    with Hosts(count, profile=profile, settings=settings, labels=False, off=off) as hosts:
        serve_images(hosts)
        try:
            yield hosts
        except BaseException:
            disks = Path(hosts.state["folder"], "disks")
            for log in sorted(disks.glob("*/home/.raykube/*/logs/*.log")):
                print(
                    f"--- {log}\n{log.read_text()[-6000 if 'supervisor' in log.name else -1500 :]}"
                )
            raise


def directory(hosts: Hosts) -> Path:
    """Return the cluster's directory on the head, as the real host sees it."""
    return Path(hosts.state["folder"], "disks/1/home/.raykube/default")


def placement(hosts: Hosts, *kinds: str) -> dict[str, str]:
    """Return the address of each component of these kinds, or "" if it is not ready."""
    return {
        name: entry["host"].partition("=")[2] if entry["ready"] else ""
        for name, entry in discovery.read(copies.best(str(directory(hosts)))).items()
        if entry["kind"] in kinds
    }


def announce_preemption(hosts: Hosts, number: int, notice_s: float) -> None:
    user = login(hosts, number)
    [node_id] = set(re.findall(r"--node_id=(\w+)", user.run("pgrep", "-a", "-x", "raylet")))
    user.run(
        *("ray", "drain-node", f"--node-id={node_id}"),
        *("--reason=DRAIN_NODE_REASON_PREEMPTION", "--reason-message=test"),
        f"--deadline-remaining-seconds={notice_s:.0f}",
    )


def autoscaler_config(hosts: Hosts, max_workers: int) -> str:
    instances = hosts.shared / "instances"
    instances.mkdir(exist_ok=True)
    instances.chmod(0o777)
    node_type = {"resources": {"CPU": 2}, "node_config": {}, "min_workers": 0}
    config = {
        "cluster_name": "test",
        "max_workers": max_workers,
        "idle_timeout_minutes": 0.5,
        "auth": {},
        "provider": {
            "type": "external",
            "module": "emulated_provider.Provider",
            "instances": str(instances),
            "disable_node_updaters": True,
            "disable_launch_config_check": True,
        },
        "head_node_type": "head",
        "available_node_types": {
            "head": node_type | {"max_workers": 0},
            "worker": node_type | {"max_workers": max_workers},
        },
        "file_mounts": {},
    }
    lists = ("cluster_synced_files", "initialization_commands", "setup_commands")
    lists += ("head_setup_commands", "worker_setup_commands")
    lists += ("head_start_ray_commands", "worker_start_ray_commands")
    return json.dumps(config | {name: [] for name in lists})


@contextmanager
def autoscaling(hosts: Hosts) -> Iterator[dict[str, int]]:
    """Start a head with Ray's autoscaler. Yield the running workers' numbers by instance."""
    config = hosts.shared / "autoscaler.yaml"
    config.write_text(autoscaler_config(hosts, len(hosts.numbers) - 1))
    hosts.power_on(1, ray=False)
    hosts.start_ray(1, f"--autoscaling-config={config}", "--num-cpus=0", **AUTOSCALED_HEAD)
    workers: dict[str, int] = {}
    done = threading.Event()

    def follow_instances() -> None:
        while not done.wait(0.5):
            instances = {path.name for path in (hosts.shared / "instances").iterdir()}
            for instance in workers.keys() - instances:
                hosts.discard(workers[instance])
                del workers[instance]
            for instance in instances - workers.keys():
                number = next(each for each in hosts.numbers if not hosts.is_on(each))
                hosts.power_on(number, ray=False)
                hosts.start_ray(number, RAY_CLOUD_INSTANCE_ID=instance, RAY_NODE_TYPE_NAME="worker")
                workers[instance] = number

    with ThreadPoolExecutor(1) as pool:
        following = pool.submit(follow_instances)
        try:
            yield workers
        finally:
            done.set()
            following.result()
