"""`raykube.up` and `raykube.connect` with a private Ray head.

The tests share the cluster, and the last test deletes it.
"""

from __future__ import annotations

import contextlib
import socket
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from patience import eventually, seconds

import raykube

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900)]
WEB = f"""
apiVersion: v1
kind: Pod
metadata: {{name: web, labels: {{app: web}}}}
spec:
  containers:
  - name: web
    image: any
    command: [sh, -c, 'echo one; echo two; exec {sys.executable} -m http.server -b $POD_IP 8000']
    env: [{{name: POD_IP, valueFrom: {{fieldRef: {{fieldPath: status.podIP}}}}}}]
    readinessProbe: {{tcpSocket: {{port: 8000}}, periodSeconds: 1}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{type: NodePort, selector: {{app: web}}, ports: [{{port: 8080, targetPort: 8000}}]}}
"""
EXPERIMENT = """
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: scheduler}
spec:
  duration: 1s
  objectives: {recovery: 5m}
  load: {clients: 1}
  faults: [{action: Kill, target: {name: scheduler-0}, after: 0s}]
"""


@pytest.fixture(scope="module")
def started() -> Iterator[raykube.Cluster]:
    with (
        tempfile.TemporaryDirectory(prefix="rk-") as directory,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setenv("RAYKUBE_HOME", directory)
        patch.setenv("KUBECONFIG", f"{directory}/kubeconfig")
        patch.delenv("RAY_ADDRESS", raising=False)
        cluster = raykube.up(name="api", nodes=1, members=1)
        yield cluster
        if Path(directory, "api").exists():
            cluster.down()


@pytest.fixture(scope="module")
def kube(started: raykube.Cluster) -> Iterator[raykube.Cluster]:
    """Yield a second handle, which has found the cluster by its name and started the pod `web`."""
    with contextlib.closing(raykube.connect("api")) as connected:
        connected.apply(WEB)
        connected.wait_ready("pod", "web", timeout_s=seconds())
        yield connected


@pytest.mark.usefixtures("started")
def test_up_refuses_the_name_of_an_existing_cluster() -> None:
    with pytest.raises(raykube.CommandFailed, match="exists already"):
        raykube.up(name="api")


def test_logs_are_read_whole_or_by_their_tail(kube: raykube.Cluster) -> None:
    assert kube.logs("web").startswith("one\ntwo\n")
    assert len(kube.logs("web", tail=1).splitlines()) == 1
    with pytest.raises(raykube.ApiError, match="not found"):
        kube.logs("wob")


def test_the_address_of_a_service_accepts_connections(kube: raykube.Cluster) -> None:
    eventually(lambda: socket.create_connection(kube.service_address("web"), 5).close() is None)


def test_an_unknown_experiment_is_an_error(kube: raykube.Cluster) -> None:
    with pytest.raises(raykube.CommandFailed, match="no-such-experiment"):
        kube.experiment("no-such-experiment")


def test_an_experiment_returns_its_result(kube: raykube.Cluster, tmp_path: Path) -> None:
    file = tmp_path / "experiment.yaml"
    file.write_text(EXPERIMENT)
    result = kube.experiment(file)
    assert result["verdict"] == "Passed", result


def test_a_deleted_cluster_is_not_found(started: raykube.Cluster) -> None:
    started.down()
    with pytest.raises(raykube.CommandFailed, match="no cluster named api"):
        raykube.connect("api")
