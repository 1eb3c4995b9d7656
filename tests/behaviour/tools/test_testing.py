"""`raykube.testing`, as used by the tests of users' programs."""

from __future__ import annotations

import gc
import os
import pickle
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from patience import eventually, seconds

from raykube.testing import Cluster, dev_cluster

pytestmark = pytest.mark.needs("control-plane", "kubectl")

EXAMPLE = Path(__file__).parents[3] / "examples" / "testing"
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: nginx}]}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with dev_cluster(nodes=2) as made:
        yield made


def is_served(found: dict[str, Any]) -> bool:
    return bool(found["status"]["availableReplicas"] == 3)


def test_workloads_run_and_outlive_the_loss_of_components(cluster: Cluster) -> None:
    with cluster.namespace() as namespace:
        cluster.apply(WEB, namespace)
        cluster.wait("deploy", "web", is_served, namespace, seconds())
        with cluster.without("api-server"):
            pass
        with cluster.without("controller-manager"):
            [pod, *others] = cluster.list("pods", namespace, "app=web")
            cluster.delete("pod", pod["metadata"]["name"], namespace)
        cluster.wait("deploy", "web", is_served, namespace, seconds())
        assert len(others) == 2
    cluster.wait_gone("namespace", namespace, timeout_s=seconds())


def test_a_directory_is_applied_file_by_file_and_errors_are_located(
    cluster: Cluster, tmp_path: Path
) -> None:
    for name in ("one", "two"):
        written = f"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}}}"
        (tmp_path / f"{name}.yaml").write_text(f"---\n{written}\n")
    (tmp_path / "README.md").write_text("no manifest: [")
    assert [made["metadata"]["name"] for made in cluster.apply(tmp_path)] == ["one", "two"]
    (tmp_path / "three.yml").write_text("kind: [")
    with pytest.raises(ValueError, match=r"three\.yml:2"):
        cluster.apply(tmp_path)


def test_a_wait_that_times_out_reports_the_last_state(cluster: Cluster) -> None:
    with pytest.raises(TimeoutError, match=r"namespace default not as expected.*status.*Active"):
        cluster.wait("namespace", "default", lambda _: False, timeout_s=0.5)


def test_programs_can_read_the_client_cas_of_the_api_server(
    cluster: Cluster,
) -> None:
    found = cluster.get("configmap", "extension-apiserver-authentication", "kube-system")["data"]
    for name in ("client-ca-file", "requestheader-client-ca-file"):
        assert "BEGIN CERTIFICATE" in found[name]


def test_an_unknown_component_is_rejected_with_the_valid_names(cluster: Cluster) -> None:
    with (
        pytest.raises(ValueError, match="available components: api-server"),
        cluster.without("cloud"),
    ):
        pass


def test_a_pickled_handle_works_and_leaves_nothing_behind(cluster: Cluster) -> None:
    copy = pickle.loads(pickle.dumps(cluster))
    with copy.namespace() as namespace:
        copy.apply(WEB, namespace)
        assert is_served(copy.wait_ready("deploy", "web", namespace, seconds()))
    with pytest.raises(RuntimeError, match="only the process that started"):
        copy.down()
    kubeconfig, thread = Path(copy.kubeconfig), copy._connection._threads[os.getpid()]
    assert kubeconfig.stat().st_mode & 0o077 == 0
    del copy
    eventually(lambda: gc.collect() >= 0 and not thread.is_alive() and not kubeconfig.exists())


def test_the_example_tests_an_operator_through_the_loss_of_its_api_server() -> None:
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", str(EXAMPLE)]
    command += ["-W", "error", "-W", "ignore::pytest.PytestUnraisableExceptionWarning"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=seconds(120))
    assert done.returncode == 0, done.stdout + done.stderr


def test_waiting_for_a_failed_job_raises_its_cause(cluster: Cluster) -> None:
    pod = {"restartPolicy": "Never", "nodeSelector": {"no": "node"}}
    pod["containers"] = [{"name": "work", "image": "busybox"}]
    spec = {"activeDeadlineSeconds": 1, "template": {"spec": pod}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "late"}, "spec": spec}
    with cluster.namespace() as namespace:
        cluster.apply(job, namespace)
        with pytest.raises(RuntimeError, match=r"job late has failed: .*deadline"):
            cluster.wait_ready("job", "late", namespace, seconds())
