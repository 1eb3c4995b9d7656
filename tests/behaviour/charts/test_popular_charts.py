"""A chart with its default values starts all containers, or `helm install` says why it cannot.

`stand_ins.yaml` replaces the charts' programs with one that listens on the container's ports.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import image_archives
import pytest
from chart_cluster import ChartCluster, chart_cluster
from patience import eventually

from cluster.machinery import meta
from cluster.machinery.meta import Object

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(900),
    pytest.mark.needs("host-profiles", "helm", "runc", "charts"),
]

CHARTS = (
    "argo-workflows",
    "axosyslog",
    "bitnami-elasticsearch",
    "bitnami-kafka",
    "bitnami-nginx",
    "bitnami-opensearch",
    "bitnami-postgresql",
    "bitnami-redis",
    "dask",
    "elasticsearch",
    "filebeat",
    "fluent-bit",
    "fluentd",
    "grafana",
    "ingress-nginx",
    "jupyterhub",
    "kube-prometheus-stack",
    "kuberay-operator",
    "nvidia-device-plugin",
    "prometheus",
    "prometheus-node-exporter",
    "promtail",
    "traefik",
    "vault",
    "vector",
)
SECRETS = {
    "filebeat": ("elasticsearch-master-certs", "elasticsearch-master-credentials"),
    "ingress-nginx": ("ingress-nginx-admission",),
    "kube-prometheus-stack": ("kube-prometheus-stack-admission",),
}
"""The Secrets that another chart or the real program of a hook would create."""
WARNINGS = {
    "max_map_count": "cannot set vm.max_map_count",
    "Address already in use": "share their host's network",
}
"""The warning that must have announced each text in a failed container's log."""
SERVE = b"""#!/bin/sh
for port in $(printf '%s\\n' "$@" | sort -u); do httpd -p "$port" -h /etc || exit; done
echo serving
trap 'exit 0' TERM; sleep 10000 & wait
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ChartCluster]:
    with chart_cluster() as running:
        _prepare(running)
        yield running


def _prepare(cluster: ChartCluster) -> None:
    files = {"bin/serve": SERVE, "bin/bash": b'#!/bin/sh\nexec sh "$@"\n'}
    layer = image_archives.layer(image_archives.busybox_files() | files, applets=True)
    archive = cluster.shared / "image.tar"
    cluster.load(image_archives.archive(archive, ["stand-in:1"], [layer], User="1000"))
    policy = shutil.copy(Path(__file__).with_name("stand_ins.yaml"), cluster.shared)
    cluster.user.kubectl("apply", "-f", str(policy))
    trial = ("run", "trial", "--image=other", "--dry-run=server", "-o", "json")
    eventually(lambda: "/bin/serve" in cluster.user.kubectl(*trial), "the policy applies")
    # NVIDIA's DaemonSet selects nodes with this label.
    cluster.user.kubectl("label", "node", "node-0", "nvidia.com/gpu.present=true")


def _wait_for_containers(cluster: ChartCluster, chart: str) -> set[str]:
    """Wait until every pod serves or has failed, and return the warnings that failures require."""

    def outcomes() -> set[str]:
        workloads = cluster.get(chart, "deployments,statefulsets,daemonsets")["items"]
        assert all(each["status"].get("observedGeneration") for each in workloads)
        desired = sum(map(_count_desired_pods, workloads))
        pods = cluster.get(chart, "pods", "--field-selector=status.phase!=Succeeded")["items"]
        assert len(pods) == desired
        return {_read_outcome(cluster, pod) for pod in pods}

    return set(eventually(outcomes, f"the containers of {chart} start", 60)) - {"serving"}


def _count_desired_pods(workload: Object) -> int:
    if workload["kind"] == "DaemonSet":
        return int(workload["status"]["desiredNumberScheduled"])
    return int(workload["spec"]["replicas"])


def _read_outcome(cluster: ChartCluster, pod: Object) -> str:
    """Return "serving", or the warning for a known failure. Raises AssertionError otherwise."""
    logs = ("logs", "-n", meta.namespace(pod), meta.name(pod))
    status = pod["status"]
    for container in (*status.get("initContainerStatuses", ()), *status["containerStatuses"]):
        states = container["lastState"] | container["state"]
        if states.get("terminated", {}).get("exitCode"):
            log = cluster.user.kubectl(*logs, "-c", container["name"])
            warnings = [warning for symptom, warning in WARNINGS.items() if symptom in log]
            assert warnings, log
            return warnings[0]
    assert meta.condition_is(pod, "Ready"), meta.name(pod)
    log = cluster.user.kubectl(*logs, "--all-containers")
    assert log.count("serving") >= len(pod["spec"]["containers"]), log
    return "serving"


@pytest.mark.parametrize("chart", CHARTS)
def test_a_chart_starts_or_its_installation_says_why_not(cluster: ChartCluster, chart: str) -> None:
    cluster.user.kubectl("create", "namespace", chart)
    for name in SECRETS.get(chart, ()):
        values = ("--from-literal=username=a", "--from-literal=password=b")
        cluster.user.kubectl("create", "secret", "generic", name, "-n", chart, *values)
    with cluster.installed(chart) as output:
        announced = {warning for warning in WARNINGS.values() if warning in output}
        assert _wait_for_containers(cluster, chart) == announced


def test_the_remedies_of_the_warnings_work() -> None:
    with chart_cluster("--node-network=own", "-p", "8080:80", "-p", "8443:443") as cluster:
        _prepare(cluster)
        for chart, *options in (
            ("prometheus-node-exporter",),
            ("elasticsearch", "--set=sysctlInitContainer.enabled=false"),
        ):
            with cluster.installed(chart, *options) as output:
                assert "Warning" not in output
                assert not _wait_for_containers(cluster, chart)
        with cluster.installed("traefik") as output:
            assert "Warning" not in output
            fetch = ("curl", "-sS", "localhost:8080/hostname")
            eventually(lambda: cluster.user.run(*fetch).startswith("traefik-"), "Traefik responds")
