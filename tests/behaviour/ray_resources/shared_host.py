"""A Ray head with fake GPUs and a raykube cluster on it, for scripts that run in `isolated`."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import ray
from kubernetes import client, config
from patience import eventually, seconds

from actors import discovery
from actors.hosts import ray_lean
from actors.hosts.ray_head import SETTINGS

HERE = Path(__file__).parent
ADDRESS = "10.78.0.1"
RAY_ADDRESS = f"{ADDRESS}:6379"
NAMESPACE = "default"
_SET_UP = """
ip link set lo up && ip link add eth0 type veth peer name eth1 || exit
for n in 1 2 3 4 5; do ip addr add 10.78.0.$n/24 dev eth0; done
ip link set eth0 up && ip link set eth1 up &&
mount -t tmpfs -o size=1g shm /dev/shm && "$@"
"""


def isolated(*arguments: str) -> int:
    """Run Python in its own network and PID namespaces, so that nothing outlives the script."""
    unshare = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with tempfile.TemporaryDirectory(prefix="rk-") as home:
        environment = os.environ | SETTINGS | {
            "PYTHONPATH": f"{HERE}:{HERE.parents[1]}:{HERE.parent / 'support'}",
            "RAYKUBE_HOME": home,
            "RAYKUBE_HOST_FILES": "always", "RAY_AUTH_MODE": "token",
            "RAY_AUTH_TOKEN": os.urandom(32).hex(), "RAY_START_HOOK": ray_lean.HOOK,
        }  # fmt: skip
        command = [*unshare, "sh", "-c", _SET_UP, "-", sys.executable, *arguments]
        return subprocess.run(command, env=environment, cwd=home, check=False).returncode


def home() -> Path:
    return Path(os.environ["RAYKUBE_HOME"])


def start_ray(*options: str) -> None:
    """Start a head and join it as a driver."""
    start = [sys.executable, "-m", "ray.scripts.scripts", "start", "--head", "--port=6379"]
    start += [f"--node-ip-address={ADDRESS}", "--object-store-memory=80000000"]
    start += ["--include-dashboard=false", "--disable-usage-stats", f"--temp-dir={home()}/ray"]
    start += ["--min-worker-port=0", "--max-worker-port=0"]
    subprocess.run([*start, *options], check=True, stdout=subprocess.DEVNULL)
    ray.init(RAY_ADDRESS, log_to_driver=False, _node_ip_address=ADDRESS)


def signal_ray(program: str, number: signal.Signals) -> None:
    """Signal Ray's `gcs_server` or `raylet`. Only this script's processes are visible."""
    for name in Path("/proc").glob("[0-9]*/comm"):
        with contextlib.suppress(OSError):
            if name.read_text(errors="replace").strip() == program:
                os.kill(int(name.parent.name), number)


def reservations() -> list[dict[str, Any]]:
    """Return every placement group that holds resources or waits for them."""
    return [
        each for each in ray.util.placement_group_table().values() if each["state"] != "REMOVED"
    ]


def reserved(resource: str) -> float:
    placed = [each for each in reservations() if each["state"] == "CREATED"]
    return round(sum(each["bundles"][0].get(resource, 0) for each in placed), 3)


def pod(
    name: str, command: Sequence[str], limits: Mapping[str, str], **spec: Any
) -> dict[str, Any]:
    """Return a pod that requests `limits`. CPU is only requested, so that it can be resized."""
    resources = {
        "requests": dict(limits),
        "limits": {n: v for n, v in limits.items() if n != "cpu"},
    }
    container = {"name": "c", "image": "any", "command": list(command), "resources": resources}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0, **spec}
    return {"metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


class Cluster:
    def __init__(self, name: str) -> None:
        self.name, self._kubeconfig = name, str(home() / f"{name}.kubeconfig")

    def raykube(self, verb: str, *words: str) -> None:
        program = str(Path(sys.executable).with_name("raykube"))
        subprocess.run([program, verb, "--name", self.name, "--quiet", *words], check=True)

    def up(self, *options: str) -> None:
        wait = f"--wait={seconds(180):.0f}s"
        own = ["--ray-address", RAY_ADDRESS, "--kubeconfig", self._kubeconfig, wait]
        self.raykube("up", *own, "--members=1", "--no-ingress", "--no-metrics", *options)
        api = config.new_client_from_config(self._kubeconfig)
        self.core, self.apps = client.CoreV1Api(api), client.AppsV1Api(api)
        eventually(lambda: self.core.read_namespaced_service_account("default", NAMESPACE))

    def create(self, manifest: Mapping[str, Any]) -> None:
        self.core.create_namespaced_pod(NAMESPACE, manifest)

    def delete(self, name: str, grace_s: int = 1) -> None:
        self.core.delete_namespaced_pod(name, NAMESPACE, grace_period_seconds=grace_s)

    def resize(self, name: str, cpu: str) -> None:
        patch = {"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}}}]}}
        self.core.patch_namespaced_pod_resize(name, NAMESPACE, patch)

    def pods(self) -> dict[str, Any]:
        listed = self.core.list_namespaced_pod(NAMESPACE, _preload_content=False)
        return {each["metadata"]["name"]: each for each in json.loads(listed.data)["items"]}

    def wait_phase(self, name: str, phase: str) -> None:
        def reached() -> bool:
            status = self.pods()[name]["status"]
            assert status["phase"] == phase, status
            return True

        eventually(reached, f"{name} is {phase}", 120)

    def wait_event(self, name: str, reason: str, text: str) -> None:
        def seen() -> bool:
            selector = f"involvedObject.name={name},reason={reason}"
            events = self.core.list_namespaced_event(NAMESPACE, field_selector=selector).items
            return any(text in each.message for each in events)

        eventually(seen, f"{name} has the event {reason}: {text}")

    def log(self, name: str) -> str:
        read = self.core.read_namespaced_pod_log
        return str(eventually(lambda: read(name, NAMESPACE, _preload_content=False).data.decode()))

    def kubelet_pid(self, node: str) -> int:
        """Return 0 unless the kubelet is ready."""
        entry = discovery.read(str(home() / self.name))[node]
        return int(entry["pid"]) if entry["ready"] else 0

    def kill_kubelet(self, node: str) -> bool:
        with contextlib.suppress(ProcessLookupError):
            if pid := self.kubelet_pid(node):
                os.kill(pid, signal.SIGKILL)
                return True
        return False


@contextlib.contextmanager
def cluster(*options: str, name: str = "default") -> Iterator[Cluster]:
    made = Cluster(name)
    made.up(*options)
    try:
        yield made
    except BaseException:
        for log in sorted((home() / name / "logs").glob("[nc]*.log")):
            print(log.name, *log.read_text().splitlines()[-25:], sep="\n")
        raise
    finally:
        made.raykube("down", "--force")
