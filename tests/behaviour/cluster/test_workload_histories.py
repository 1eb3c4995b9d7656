"""A user's own client finds the writes that an application loses in a power cut."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from cluster_commands import Cluster
from patience import eventually, timeout

pytestmark = pytest.mark.needs("fuse")
SERVER = """
import os, signal, socketserver
class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        key, *element = self.rfile.readline().split()
        with open(b"/data/" + key, "ab+", buffering=0) as file:
            file.writelines(each + b" " for each in element)
            if b"-synced-" in key: os.fsync(file.fileno())
            file.seek(0); self.wfile.write(file.read() + b"OK")
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("", 7000), Handler).serve_forever()
"""
CLIENT = """
import socket
class Client:
    def __init__(self, endpoint): self.address = endpoint, 7000
    def add(self, key, element): self.members(f"{key} {element}")
    def members(self, key):
        with socket.create_connection(self.address, 10) as server:
            server.sendall(key.encode() + b"\\n")
            *elements, status = server.makefile().read().split()
        assert status == "OK"
        return elements
"""
POD = {
    "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"},
    "spec": {
        "volumes": [{"name": "data", "emptyDir": {}}],
        "containers": [{
            "name": "db", "image": "raykube.dev/host-files", "command": ["python3", "-Sc", SERVER],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }],
    },
}  # fmt: skip


class Database:
    """The pod `db`, which the tests of power cuts share."""

    def __init__(self, cluster: Cluster, namespace: str, directory: Path) -> None:
        self._cluster = cluster
        self.namespace = namespace
        self._file = directory / "cut.yaml"
        (directory / "mine.py").write_text(CLIENT)
        eventually(lambda: cluster.out("get", "serviceaccounts", "-n", namespace, "-o", "name"))
        cluster.kubectl("create", "-n", namespace, "-f-", stdin=json.dumps(POD))
        cluster.kubectl("wait", "-n", namespace, "--for=condition=Ready", "pod/db", timeout())
        self._address = cluster.get("pod/db", "-n", namespace)["status"]["podIP"]

    def cut_power(
        self, *options: str, names: tuple[str, ...] = (), client: str = "Client"
    ) -> tuple[Any, str]:
        """Run an experiment with a workload for each name. Return its result and its progress."""
        usual = {
            "kind": "set",
            "namespace": self.namespace,
            "endpoints": [self._address],
            "settle": "0s",
            "clients": 2,
            "client": {"python": f"mine.py:{client}"},
        }
        target = {"pods": {"namespace": self.namespace}}
        fault = {"action": "PowerOff", "target": target, "after": f"{len(names)}s", "for": "0s"}
        spec = {
            "duration": f"{len(names) + 1}s",
            "load": {"clients": 0},
            "objectives": {"stableFor": "0s"},
            "workloads": [usual | {"name": name} for name in names],
            "faults": [fault],
        }
        head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
        self._file.write_text(json.dumps(head | {"metadata": {"name": "cut"}, "spec": spec}))
        command = ("chaos", "run", str(self._file), "-o", "json", *options)
        done = self._cluster.raykube(*command, check=False)
        assert done.stdout, done.stderr
        return json.loads(done.stdout), done.stderr


@pytest.fixture(scope="module")
def database(
    cluster: Cluster, module_namespace: str, tmp_path_factory: pytest.TempPathFactory
) -> Database:
    return Database(cluster, module_namespace, tmp_path_factory.mktemp("database"))


def test_a_misspelled_client_class_is_undecided(database: Database) -> None:
    result, _ = database.cut_power(names=("typo",), client="Cleint")
    assert (result["verdict"], "Cleint" in result["reasons"][0]) == ("Undecided", True)


def test_a_power_cut_needs_a_prepared_volume(database: Database) -> None:
    """This test must precede the one that prepares the shared pod's volume."""
    result, progress = database.cut_power()
    assert (result["verdict"], "not prepared" in result["reasons"][0]) == ("Undecided", True)
    assert progress.index("--prepare-volumes") < progress.index("PowerOff db")


def test_a_power_cut_loses_only_unsynced_writes(cluster: Cluster, database: Database) -> None:
    for _ in range(3):  # The kernel's writeback can happen just before the cut.
        result, _ = database.cut_power("--prepare-volumes", names=("synced", "cached"))
        synced, cached = result["histories"]
        assert synced["verdict"] == "Passed", synced["reasons"]
        if cached["anomalies"]:
            break
    assert (result["verdict"], cached["anomalies"][0]["kind"]) == ("Failed", "lost-write")
    assert cluster.out("get", "pods,secrets", "-n", database.namespace, "-o", "name") == "pod/db\n"


@pytest.mark.needs("redis-server")
def test_redis_loses_queued_messages_in_a_crash_unless_it_has_an_append_only_file(
    cluster: Cluster, namespace: str, tmp_path: Path
) -> None:
    eventually(lambda: cluster.out("get", "serviceaccounts", "-n", namespace, "-o", "name"))
    for name, append_only in (("durable", "yes"), ("volatile", "no")):
        options = ["--dir", "/data", "--protected-mode", "no", "--appendonly", append_only]
        container = POD["spec"]["containers"][0] | {"command": ["redis-server", *options]}
        container["readinessProbe"] = {"tcpSocket": {"port": 6379}, "periodSeconds": 1}
        pod = POD | {"metadata": {"name": name}, "spec": POD["spec"] | {"containers": [container]}}
        cluster.kubectl("create", "-n", namespace, "-f-", stdin=json.dumps(pod))
    cluster.kubectl("wait", "-n", namespace, "--for=condition=Ready", "pod", "--all", timeout())
    usual = {"kind": "queue", "namespace": namespace, "client": {"driver": "redis"}}
    usual |= {"clients": 2, "settle": "1s", "timeout": "25s"}
    workloads = [
        usual | {"name": pod["metadata"]["name"], "endpoints": [pod["status"]["podIP"]]}
        for pod in cluster.get("pods", "-n", namespace)["items"]
    ]
    both = {"pods": {"namespace": namespace, "names": ["durable", "volatile"]}, "percent": 100}
    spec = {
        "duration": "4s",
        "load": {"clients": 0},
        "objectives": {"stableFor": "0s"},
        "workloads": workloads,
        "faults": [{"action": "KillContainer", "target": both, "after": "3s"}],
    }
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    file = tmp_path / "crash.yaml"
    file.write_text(json.dumps(head | {"metadata": {"name": "crash"}, "spec": spec}))
    done = cluster.raykube("chaos", "run", str(file), "-o", "json", check=False)
    assert done.stdout, done.stderr
    durable, volatile = json.loads(done.stdout)["histories"]
    assert durable["verdict"] == "Passed", durable["reasons"]
    assert [each["kind"] for each in volatile["anomalies"]] == ["lost-write"], volatile["reasons"]
