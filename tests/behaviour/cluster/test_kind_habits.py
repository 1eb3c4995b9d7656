"""A cluster from kind's file, with published ports, a mount, a registry and changing nodes."""

from __future__ import annotations

import os
import shutil
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster_commands import Cluster, OrdinaryCluster, fetch, stoppable
from patience import eventually, seconds, timeout

from capabilities import fixture_needs

pytestmark = [pytest.mark.cluster, pytest.mark.more]

KIND_FILE = """
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
featureGates: {{PodTopologyLabelsAdmission: false}}
runtimeConfig: {{admissionregistration.k8s.io/v1beta1: "true"}}
nodes:
- role: control-plane
  extraPortMappings: [{{containerPort: 80, hostPort: 18080, listenAddress: 127.0.0.1}}]
- role: worker
  labels: {{tier: web}}
  extraMounts: [{{hostPath: {home}/site, containerPath: /files, readOnly: true}}]
  extraPortMappings:
  - {{containerPort: 8001, hostPort: 8001}}
  - {{containerPort: 5300, hostPort: 15300, protocol: UDP}}
"""
SERVER = """
import http.server, socket, threading
web = http.server.HTTPServer(("", 8000), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=web.serve_forever).start()
echo = socket.socket(type=socket.SOCK_DGRAM)
echo.bind(("", 5300))
print("listening", flush=True)
while True:
    echo.sendto(*echo.recvfrom(100))
"""
WEB = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeSelector: {tier: web}
  terminationGracePeriodSeconds: 1
  volumes: [{name: files, hostPath: {path: /files, type: Directory}}]
  containers:
  - name: web
    image: host
    command: [python3, /site/server.py]
    workingDir: /site
    volumeMounts: [{name: files, mountPath: /site}]
    ports:
    - {containerPort: 8000, hostPort: 8001}
    - {containerPort: 5300, hostPort: 5300, protocol: UDP}
"""


def wait_option() -> str:
    return f"--wait={seconds(200):.0f}s"


@pytest.fixture(scope="module", params=["root", "ordinary"])
@fixture_needs("other-user", "haproxy", "docker-registry")
def own(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Yield a cluster with the pod `web`, its Service and its Ingress."""
    home = tempfile.mkdtemp(prefix="rk-")
    Path(home, "site").mkdir()
    Path(home, "site/index.html").write_text("hello")
    Path(home, "site/server.py").write_text(SERVER)
    Path(home, "kind.yaml").write_text(KIND_FILE.format(home=home))
    cluster = Cluster("habits", home, f"{home}/kubeconfig", {"RAYKUBE_HOST_FILES": "always"})
    if request.param == "ordinary":
        for path in (home, f"{home}/site"):
            os.chown(path, OrdinaryCluster.USER, OrdinaryCluster.USER)
        cluster = OrdinaryCluster("habits", home, f"{home}/kubeconfig")
    try:
        files = (f"--config={home}/kind.yaml", f"--kubeconfig={cluster.kubeconfig}")
        cluster.raykube("create", "cluster", *files, "--local-registry=15001", wait_option())
        cluster.kubectl("apply", "-f", "-", stdin=WEB)
        cluster.kubectl("expose", "pod", "web", "--port=8000", "--protocol=TCP")
        cluster.kubectl("create", "ingress", "web", "--rule=/*=web:8000")
        cluster.kubectl("wait", "--for=condition=Ready", "pod/web", timeout())
        yield cluster
    finally:
        cluster.raykube("down", check=False)
        shutil.rmtree(home)


def echo(port: int) -> bytes:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(seconds(1))
        client.sendto(b"ping", ("127.0.0.1", port))
        return client.recv(100)


def check_ports() -> None:
    eventually(lambda: fetch("http://127.0.0.1:18080/") == "hello", "the Ingress")
    eventually(lambda: fetch("http://127.0.0.1:8001/") == "hello", "the host port")
    eventually(lambda: echo(15300) == b"ping", "the UDP host port")
    eventually(lambda: "repositories" in fetch("http://127.0.0.1:15001/v2/_catalog"))


def node_names(cluster: Cluster) -> list[str]:
    return [node["metadata"]["name"] for node in cluster.get("nodes")["items"]]


def test_runtime_config_enables_an_api_version(own: Cluster) -> None:
    assert "admissionregistration.k8s.io/v1beta1" in own.out("api-versions")


def test_the_local_registry_is_announced(own: Cluster) -> None:
    assert "localhost:15001" in own.out("get", "configmaps", "-n", "kube-public", "-o", "yaml")


@pytest.mark.usefixtures("own")
def test_port_mappings_and_the_registry_are_published() -> None:
    check_ports()


def test_an_extra_mount_can_be_read_only(own: Cluster) -> None:
    assert "Read-only" in own.kubectl("exec", "web", "--", "touch", "/site/x", check=False).stderr


def test_exported_logs_include_pods_and_events(own: Cluster) -> None:
    eventually(lambda: "listening" in own.out("logs", "web"))
    own.raykube("export", "logs", f"{own.home}/out")
    (log,) = Path(own.home).glob("out/pods/default_web_*/web/0.log")
    assert "listening" in log.read_text()
    assert "Scheduled" in Path(own.home, "out/events.txt").read_text()


def test_changes_of_nodes_leave_ports_published_and_survive_a_restart(own: Cluster) -> None:
    wait = wait_option()
    container = own.get("pod", "web")["status"]["containerStatuses"][0]["containerID"]

    assert own.raykube("nodes", "add", "2", "--label=tier=new", wait).stdout == "node-2\nnode-3\n"
    own.kubectl("cordon", "node-1", "node-3")
    own.kubectl("create", "deployment", "moved", "--image=host", "--", *stoppable("sleep 1000"))
    own.kubectl("rollout", "status", "deployment/moved", timeout())
    own.kubectl("uncordon", "node-3")
    own.kubectl("create", "pdb", "moved", "--selector=app=moved", "--min-available=1")
    refused = own.raykube("nodes", "remove", "node-2", "--wait=1s", check=False)
    assert "disruption budget" in refused.stderr
    own.kubectl("delete", "pdb", "moved")
    own.raykube("nodes", "remove", "node-2", wait)
    own.kubectl("rollout", "status", "deployment/moved", timeout())
    moved = own.get("pods", "-l", "app=moved")["items"]
    assert [pod["spec"]["nodeName"] for pod in moved] == ["node-3"]
    check_ports()
    assert own.get("pod", "web")["status"]["containerStatuses"][0]["containerID"] == container

    eventually(lambda: own.raykube("doctor", check=False).returncode == 0)

    own.raykube("stop")
    own.raykube("start", wait)
    assert node_names(own) == ["node-0", "node-1", "node-3"]
    assert own.raykube("get", "nodes").stdout.split() == node_names(own)
    assert own.get("node", "node-3")["metadata"]["labels"]["tier"] == "new"
    check_ports()
