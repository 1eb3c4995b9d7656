"""`raykube.up` and `raykube.connect` with a private Ray head."""

from __future__ import annotations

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


@pytest.fixture
def home(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="rk-") as directory:
        monkeypatch.setenv("RAYKUBE_HOME", directory)
        monkeypatch.setenv("KUBECONFIG", f"{directory}/kubeconfig")
        monkeypatch.delenv("RAY_ADDRESS", raising=False)
        yield


@pytest.mark.usefixtures("home")
def test_a_program_starts_finds_uses_and_removes_a_cluster(tmp_path: Path) -> None:
    started = raykube.up(name="api", nodes=1, members=1)
    try:
        with pytest.raises(raykube.CommandFailed, match="exists already"):
            raykube.up(name="api")
        kube = raykube.connect("api")
        kube.apply(WEB)
        kube.wait_ready("pod", "web", timeout_s=seconds())
        assert kube.logs("web").startswith("one\ntwo\n")
        assert len(kube.logs("web", tail=1).splitlines()) == 1
        with pytest.raises(raykube.ApiError, match="not found"):
            kube.logs("wob")
        eventually(lambda: socket.create_connection(kube.service_address("web"), 5).close() is None)
        with pytest.raises(raykube.CommandFailed, match="no-such-experiment"):
            kube.experiment("no-such-experiment")
        (file := tmp_path / "experiment.yaml").write_text(EXPERIMENT)
        result = kube.experiment(file)
        assert result["verdict"] == "Passed", result
        kube.close()
    finally:
        started.down()
    with pytest.raises(raykube.CommandFailed, match="no cluster named api"):
        raykube.connect("api")
