"""On each kind of host, kubectl prints a warning exactly for the objects that do not work."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import image_archives
import pytest
from chart_cluster import ChartCluster, chart_cluster
from node_cluster import IDLE
from patience import eventually

from cluster.machinery.meta import Object

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(900),
    pytest.mark.needs("host-profiles", "runc"),
]


@pytest.fixture(scope="module", params=["firewall", "user", "user-single-id", "restricted"])
def cluster(request: pytest.FixtureRequest) -> Iterator[ChartCluster]:
    with chart_cluster("--nodes=2", "--members=1", "-p", "8080:80", profile=request.param) as up:
        up.load(image_archives.busybox(up.shared / "image.tar", "busybox:1"))
        yield up


def manifest(kind: str, name: str, spec: Object, api_version: str = "v1") -> Object:
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}


def pod_spec(script: str = "true", **fields: Any) -> Object:
    command = ["sh", "-ec", f"{script}; echo works; {IDLE}"]
    return {"containers": [{"name": "c", "image": "busybox:1", "command": command, **fields}]}


def pods_work(cluster: ChartCluster, name: str, count: int = 1) -> bool:
    """Wait until all pods of an app work, or until the kubelet reports a failure of one."""

    def outcome() -> str:
        if cluster.user.tried("kubectl", "logs", f"-lapp={name}").stdout.count("works") == count:
            return "works"
        events = cluster.get("default", "events", "--field-selector=type=Warning")["items"]
        own = [each for each in events if each["involvedObject"]["name"].startswith(name)]
        failures = [each for each in own if each["reason"].startswith(("Failed", "BackOff"))]
        return " ".join(each["message"] for each in failures if each["source"].get("host"))

    result = eventually(outcome, f"{name} works or fails")
    print(name, result)
    return bool(result == "works")


BLOCK_CLAIM = {
    "accessModes": ["ReadWriteOnce"],
    "volumeMode": "Block",
    "resources": {"requests": {"storage": "8Mi"}},
}
PROPAGATING = {
    "name": "v",
    "mountPath": "/v",
    "readOnly": True,
    "mountPropagation": "HostToContainer",
}


def with_sysctl(name: str, value: str) -> Object:
    spec = pod_spec(f"test $(sysctl -n {name}) = {value}")
    return spec | {"securityContext": {"sysctls": [{"name": name, "value": value}]}}


PODS = {
    "ipc-sysctl": with_sysctl("kernel.shm_rmid_forced", "1"),
    "network-sysctl": with_sysctl("net.ipv4.tcp_fin_timeout", "17"),
    "propagation": pod_spec(volumeMounts=[PROPAGATING])
    | {"volumes": [{"name": "v", "hostPath": {"path": "/"}}]},
    "highest-id": pod_spec(securityContext={"runAsUser": 65_535}),
    "large-user": pod_spec(securityContext={"runAsUser": 1_000_680_000}),
    "large-group": pod_spec() | {"securityContext": {"supplementalGroups": [1_000_680_000]}},
    "own-users": pod_spec() | {"hostUsers": False},
    "block": pod_spec("test -b /dev/v", volumeDevices=[{"name": "v", "devicePath": "/dev/v"}])
    | {"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": BLOCK_CLAIM}}}]},
}


@pytest.mark.parametrize("name", PODS)
def test_a_pod_gets_a_warning_if_it_cannot_start(cluster: ChartCluster, name: str) -> None:
    warning = cluster.apply(manifest("Pod", name, PODS[name]))
    assert pods_work(cluster, name) == (not warning), warning


@pytest.mark.parametrize(("name", "port"), [("host-network", 9100), ("host-port", 9101)])
def test_a_daemon_set_gets_a_warning_if_its_pods_compete_for_a_port(
    cluster: ChartCluster, name: str, port: int
) -> None:
    spec = pod_spec(f"httpd -p {port}", ports=[{"containerPort": port, "hostPort": port}])
    spec["hostNetwork"] = name == "host-network"
    template = {"metadata": {"labels": {"app": name}}, "spec": spec}
    daemons = {"selector": {"matchLabels": {"app": name}}, "template": template}
    warning = cluster.apply(manifest("DaemonSet", name, daemons, "apps/v1"))
    assert pods_work(cluster, name, 2) == (not warning), warning


def test_a_load_balancer_gets_a_warning_for_ports_that_stay_closed(cluster: ChartCluster) -> None:
    def responds(address: str) -> bool:
        return cluster.user.tried("curl", "-fm5", f"{address}/passwd").returncode == 0

    ports = [{"name": f"p{each}", "port": each, "targetPort": 8000} for each in (80, 1023, 1024)]
    service = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": ports}
    server = manifest("Pod", "web", pod_spec("httpd -p 8000 -h /etc"))
    warning = cluster.apply(server, manifest("Service", "web", service))
    eventually(lambda: responds("localhost:8080"), "the published port reaches the Service")
    query = ("get", "service/web", "-o=jsonpath={.status.loadBalancer.ingress[0].ip}")
    address = eventually(lambda: cluster.user.kubectl(*query))
    eventually(lambda: responds(f"{address}:1024"), "the load balancer listens")
    if responds(f"{address}:1023"):
        assert not warning
    else:
        assert "`-p 9023:1023`" in warning


def test_a_policy_gets_a_warning_if_it_is_not_enforced(cluster: ChartCluster) -> None:
    policy = {"podSelector": {"matchLabels": {"app": "closed"}}}
    warning = cluster.apply(manifest("NetworkPolicy", "closed", policy, "networking.k8s.io/v1"))
    for name in ("closed", "visitor"):
        cluster.apply(manifest("Pod", name, pod_spec("httpd -p 8000 -h /etc")))
        assert pods_work(cluster, name)
    address = cluster.get("default", "pod/closed")["status"]["podIP"]
    fetch = ("kubectl", "exec", "visitor", "--", "wget", "-O-", f"http://{address}:8000/passwd")
    expected = "root:" if warning else "No route to host"

    def has_expected_result() -> bool:
        result = cluster.user.tried(*fetch)
        return expected in result.stdout + result.stderr

    eventually(has_expected_result, expected)
