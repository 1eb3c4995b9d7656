"""A node (kubelet, proxy, DNS) on a real API server, seen through the real kubectl."""

from __future__ import annotations

import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import dnslib
import pytest
from containerd import PAUSE
from node_cluster import DNS_IP, SERVICE_IP, Cluster, pod, web_service
from patience import eventually, output_with, seconds, timeout

pytestmark = pytest.mark.needs("kubectl")

SMALL_WEB = """
mkdir /tmp/web; echo -n $POD_NAME >/tmp/web/index.html; exec httpd -f -p $POD_IP:8080 -h /tmp/web
"""
WEB = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers()
        self.wfile.write(os.environ["POD_NAME"].encode())
http.server.HTTPServer((os.environ["POD_IP"], 8080), Handler).serve_forever()
"""


MANAGERS = {"cri": "containerd", "docker": "dockerd"}
RUNTIMES = [
    "process",
    pytest.param("cri", marks=pytest.mark.needs("cri")),
    pytest.param("docker", marks=[pytest.mark.needs("docker"), pytest.mark.more]),
]


@pytest.fixture(scope="module", params=RUNTIMES)
def cluster(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    """Yield a cluster with the built-in runtime, a real containerd or a real dockerd."""
    node = {"runtime": request.param, "sandbox_image": PAUSE}
    if request.param in MANAGERS:
        manager = request.getfixturevalue(MANAGERS[request.param])
        node["runtime_endpoint"] = manager.endpoint
    made = Cluster(tmp_path_factory.mktemp("cluster"), node=node)
    yield made
    made.close()


def web(cluster: Cluster) -> tuple[str, ...]:
    """Return a web server command that responds with the pod's name. The small image lacks
    Python.
    """
    return ("sh", "-c", SMALL_WEB) if cluster.runtime in MANAGERS else ("python3", "-c", WEB)


def test_the_node_is_ready(cluster: Cluster) -> None:
    eventually(lambda: bool(cluster.get("nodes")["items"]))
    cluster.kubectl("wait", "--for=condition=Ready", "node/node-1", timeout())
    lease = cluster.get("lease", "node-1", "-n", "kube-node-lease")
    assert lease["spec"]["holderIdentity"] == "node-1"


@pytest.mark.needs("mounts")
def test_a_pod_runs_with_environment_and_volumes_and_its_logs_are_followed(
    cluster: Cluster,
) -> None:
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}
    script = "echo $MODE; cat /etc/conf/k; until grep -q new /etc/conf/k; do sleep 0.1; done; "
    container = {
        "env": [{"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "c", "key": "mode"}}}],
        "volumeMounts": [{"name": "v", "mountPath": "/etc/conf"}],
    }
    volumes = [{"name": "v", "configMap": {"name": "c"}}]
    cluster.apply(
        config | {"data": {"mode": "fast", "k": "old\n"}},
        pod("reader", "sh", "-c", script + "echo updated", container=container, volumes=volumes)
        | {},
    )
    cluster.wait("reader", "condition=Ready")
    follow = subprocess.Popen(cluster.command("logs", "-f", "reader"), stdout=subprocess.PIPE)
    assert follow.stdout is not None
    assert [follow.stdout.readline() for _ in range(2)] == [b"fast\n", b"old\n"]
    cluster.apply(config | {"data": {"mode": "fast", "k": "new\n"}})
    assert follow.stdout.readline() == b"updated\n"
    follow.stdout.close()
    assert follow.wait(seconds()) == 0
    cluster.kubectl("delete", "pod", "reader", timeout())


def test_readiness_gates_traffic_and_a_failing_liveness_probe_restarts(cluster: Cluster) -> None:
    container = {
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        ],
        "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1},
        "livenessProbe": {
            "httpGet": {"port": 8080},
            "periodSeconds": 1,
            "failureThreshold": 1,
            "initialDelaySeconds": 3,
        },
    }
    brief = {"terminationGracePeriodSeconds": 1}  # PID 1 ignores SIGTERM by default.
    cluster.apply(pod("live", "sh", "-c", "sleep 1000", container=container, **brief))

    def restarts() -> int:
        found = cluster.get("pod", "live")["status"].get("containerStatuses") or ()
        return sum(each["restartCount"] for each in found)

    eventually(lambda: restarts() >= 1)
    status = cluster.get("pod", "live")["status"]
    ready = {c["type"]: c["status"] for c in status["conditions"]}["Ready"]
    assert ready == "False"
    output_with(lambda: cluster.kubectl("get", "events"), "Unhealthy")
    cluster.kubectl("delete", "pod", "live", "--grace-period=1", timeout())


def test_a_service_balances_over_ready_pods_and_has_a_name(cluster: Cluster) -> None:
    field = {"POD_IP": "status.podIP", "POD_NAME": "metadata.name"}
    env = [
        {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}
        for name, path in field.items()
    ]
    container = {"env": env, "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1}}
    names = ["web-a", "web-b"]
    for name in names:
        brief = {"terminationGracePeriodSeconds": 1}
        cluster.apply(pod(name, *web(cluster), container=container, **brief))
    for name in names:
        cluster.wait(name, "condition=Ready")
    addresses = [cluster.get("pod", name)["status"]["podIP"] for name in names]
    cluster.apply(*web_service(SERVICE_IP, addresses, 8000))  # Only root can listen on port 80.
    eventually(lambda: answers(f"http://{SERVICE_IP}:8000/") is not None)
    assert {answers(f"http://{SERVICE_IP}:8000/") for _ in range(4)} == set(names)
    dns_port = int(str(cluster.dns.address).rpartition(":")[2])
    question = dnslib.DNSRecord.question("web.default.svc.cluster.local")
    records = eventually(
        lambda: dnslib.DNSRecord.parse(question.send(DNS_IP, dns_port, timeout=seconds())).rr
    )
    assert [str(record.rdata) for record in records] == [SERVICE_IP]
    cluster.kubectl("delete", "pod", *names, timeout())


def answers(url: str) -> str | None:
    try:
        with urllib.request.urlopen(url, timeout=seconds()) as response:
            return str(response.read().decode())
    except OSError:
        return None


def test_pods_survive_a_kubelet_restart_and_stop_gracefully(cluster: Cluster) -> None:
    script = "trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 0.1; done"
    cluster.apply(pod("steady", "sh", "-c", script))
    cluster.wait("steady", "condition=Ready")
    before = cluster.get("pod", "steady")["status"]["containerStatuses"][0]
    cluster.restart_kubelet()
    eventually(lambda: "up" in cluster.kubectl("logs", "steady"))
    after = cluster.get("pod", "steady")["status"]["containerStatuses"][0]
    assert (after["containerID"], after["restartCount"]) == (before["containerID"], 0)
    follow = subprocess.Popen(cluster.command("logs", "-f", "steady"), stdout=subprocess.PIPE)
    assert follow.stdout is not None
    assert follow.stdout.readline() == b"up\n"
    cluster.kubectl("delete", "pod", "steady", timeout())
    assert follow.stdout.read() == b"bye\n"
    follow.stdout.close()
    follow.wait(seconds())
    assert not list((Path(cluster.data_dir) / "pods").iterdir())


@pytest.mark.parametrize("cluster", ["process"], indirect=True)
@pytest.mark.parametrize("kind", ["ConfigMap", "Secret"])
def test_volumes_follow_their_source_after_a_kubelet_restart(cluster: Cluster, kind: str) -> None:
    name, field = kind.lower(), {"ConfigMap": "data", "Secret": "stringData"}[kind]
    source = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
    volume = {"configMap": {"name": name}} if field == "data" else {"secret": {"secretName": name}}
    mounts = {"volumeMounts": [{"name": "v", "mountPath": "/mnt"}]}
    command = ("sh", "-c", "while :; do cat /mnt/key; sleep 0.1; done")
    reader = pod(name, *command, container=mounts, volumes=[{"name": "v"} | volume])
    cluster.apply(source | {field: {"key": "first\n"}}, reader)
    cluster.wait(name, "condition=Ready")
    cluster.restart_kubelet()
    for value in ("second", "third"):  # The first change can precede the adoption of the pod.
        cluster.apply(source | {field: {"key": f"{value}\n"}})
        eventually(lambda v=value: v in cluster.kubectl("logs", name), f"the volume has {value}")
    assert cluster.get("pod", name)["status"]["containerStatuses"][0]["restartCount"] == 0
    cluster.kubectl("delete", "pod", name, timeout())


def test_a_restarted_kubelet_cleans_up_a_deleted_pod(
    cluster: Cluster,
) -> None:
    left = Path(cluster.data_dir) / "pods" / "11111111-2222-3333-4444-555555555555"
    (left / "volumes" / "scratch").mkdir(parents=True)
    cluster.restart_kubelet()
    eventually(lambda: not left.exists())


def test_a_run_to_completion_pod_finishes_and_a_bad_one_reports_why(cluster: Cluster) -> None:
    cluster.apply(pod("job", "sh", "-c", "echo done; exit 3", restartPolicy="Never"))
    cluster.wait("job", "jsonpath={.status.phase}=Failed")
    assert cluster.kubectl("logs", "job") == "done\n"
    cluster.apply(bad_pod(cluster))
    eventually(lambda: "CreateContainer" in cluster.kubectl("get", "pod", "nothing"))
    why = "run as root" if cluster.runtime in MANAGERS else "give the container a `command`"
    output_with(lambda: cluster.kubectl("describe", "pod", "nothing"), why)
    cluster.kubectl("delete", "pod", "job", "nothing", timeout())


def bad_pod(cluster: Cluster) -> dict[str, Any]:
    """Build a pod that cannot start: it has no command, or runs as root despite runAsNonRoot."""
    nothing = pod("nothing")
    main = nothing["spec"]["containers"][0]
    del main["command"]
    if cluster.runtime in MANAGERS:
        main["securityContext"] = {"runAsNonRoot": True}
    return nothing


def test_a_kubelet_authorizes_read_requests(cluster: Cluster) -> None:
    def status_for(user: str, groups: tuple[str, ...] = ()) -> int:
        files = cluster._files(user, groups)
        context = ssl.create_default_context(cafile=files["ca"])
        context.load_cert_chain(files["cert"], files["key"])
        url = f"https://{cluster.kubelet.address}/pods"
        try:
            with urllib.request.urlopen(url, context=context, timeout=seconds()) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    assert status_for("kubelet-client", ("system:masters",)) == 200
    assert status_for("jane") == 403
    role = ("create", "clusterrole", "node-pods", "--verb=get", "--resource=nodes/pods")
    cluster.kubectl(*role)
    cluster.kubectl(
        "create", "clusterrolebinding", "bert", "--clusterrole=node-pods", "--user=bert"
    )
    assert status_for("bert") == 200
