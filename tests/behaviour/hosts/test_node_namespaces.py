"""Nodes in their own namespaces, on two Ray hosts of an ordinary user."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from patience import eventually, seconds, timeout
from profile_hosts import login, profile_hosts
from ray_machines import Machine, ready_nodes, status

from cluster.lab.harness.hosts import Hosts, address
from cluster.machinery import meta

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(900),
    pytest.mark.needs("host-profiles"),
]
WEB_PAGE = "nginx in web"


def pod(name: str, node: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "main", "image": "nginx:stable"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"nodeName": node, "containers": [container], **spec},
    }


@dataclass
class Site:
    hosts: Hosts
    user: Machine

    def write(self, document: dict[str, Any]) -> str:
        path = Path(self.hosts.shared, "document.json")
        path.write_text(json.dumps(document))
        return str(path)

    def start(self, *pods: dict[str, Any]) -> None:
        listed = self.write({"apiVersion": "v1", "kind": "List", "items": pods})
        eventually(lambda: self.user.kubectl("apply", "-f", listed))
        self.user.kubectl("wait", "--for=condition=Ready", "-f", listed, timeout())

    def get(self, *words: str) -> Any:
        return json.loads(self.user.kubectl("get", *words, "-o", "json"))

    def in_client(self, script: str) -> subprocess.CompletedProcess[str]:
        return self.user.tried("kubectl", "exec", "client", "--", "sh", "-c", script)

    def page(self, host: str) -> str:
        return self.in_client(f"timeout 10 wget -qO- http://{host}").stdout.strip()

    def connects(self, host: str, port: int) -> bool:
        result = self.in_client(f"nc -w 5 {host} {port} -e true; echo $?")
        return int(result.stdout) == 0

    def wait_healthy(self) -> None:
        eventually(lambda: all(each["ready"] for each in status(self.user).values()))
        eventually(lambda: self.page("web") == WEB_PAGE, "the Service responds", 60)


@pytest.fixture(scope="module", params=["user", "container"])
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    with profile_hosts(request.param, 3, off=1) as hosts:
        site = Site(hosts, login(hosts))
        wait = f"--wait={seconds(120):.0f}s"
        site.user.raykube("up", "--ray-address=auto", "--nodes=auto", "--members=1", wait)
        site.start(pod("client", "node-0"), pod("web", "node-1"))
        site.user.kubectl("expose", "pod", "web", "--port=80", "--type=LoadBalancer")
        site.wait_healthy()
        yield site


def test_pods_reach_the_api_and_outside_networks_but_not_ray(site: Site) -> None:
    assert site.connects("kubernetes.default.svc.cluster.local", 443)
    assert "400" in site.in_client("wget -qO- http://www.test:443").stderr
    for host in (address(1), "10.16.1.1", "10.17.0.1"):
        assert not site.connects(host, 6379)
    assert not site.connects(address(2), 10002)
    assert site.connects(address(1), 6443)


def test_pods_reach_the_scrape_targets_of_the_control_plane(site: Site) -> None:
    for name in ("raykube-scheduler", "raykube-controller-manager"):
        for subset in site.get("endpoints", name, "--namespace=kube-system")["subsets"]:
            assert site.connects(subset["addresses"][0]["ip"], subset["ports"][0]["port"])


def test_the_api_server_and_the_hosts_reach_pods(site: Site) -> None:
    proxied = "/api/v1/namespaces/default/services/web:80/proxy/"
    assert WEB_PAGE in site.user.kubectl("get", "--raw", proxied)
    eventually(lambda: site.user.kubectl("top", "node", "node-1"), "metrics", 60)
    port = site.get("service", "web")["spec"]["ports"][0]["nodePort"]
    for number in (1, 2):
        assert WEB_PAGE in site.user.run("curl", "-sS", f"http://{address(number)}:{port}")
    warnings = ("events", "--for=service/web", "--types=Warning")
    eventually(lambda: "use a port from 1024" in site.user.kubectl(*warnings))


def test_a_node_port_of_another_node_leads_back_to_the_clients_node(site: Site) -> None:
    site.user.kubectl("expose", "pod", "client", "--port=80", "--type=NodePort")
    port = site.get("service", "client")["spec"]["ports"][0]["nodePort"]
    other_node = site.get("pod", "web")["status"]["hostIP"]
    eventually(lambda: site.page(f"{other_node}:{port}") == "nginx in client")


def test_a_large_transfer_between_hosts_arrives_intact(site: Site) -> None:
    write = "head -c 30000000 /dev/urandom | tee /usr/share/nginx/html/large | md5sum"
    expected = site.user.kubectl("exec", "web", "--", "sh", "-c", write)
    assert site.in_client("wget -qO- http://web/large | md5sum").stdout == expected


def test_network_policies_see_the_client_pod_on_the_other_host(site: Site) -> None:
    for allowed, expected in (("other", ""), ("client", WEB_PAGE)):
        spec = {
            "podSelector": {"matchLabels": {"app": "web"}},
            "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": allowed}}}]}],
        }
        kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
        path = site.write({**kind, "metadata": {"name": "web"}, "spec": spec})
        site.user.kubectl("apply", "-f", path)
        eventually(lambda expected=expected: site.page("web") == expected)
    site.user.kubectl("delete", "networkpolicy", "web")


def test_an_init_container_starts_under_its_network_policy(site: Site) -> None:
    spec = {"podSelector": {"matchLabels": {"app": "denied"}}, "policyTypes": ["Egress"]}
    kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    policy = site.write({**kind, "metadata": {"name": "denied"}, "spec": spec})
    site.user.kubectl("apply", "-f", policy)
    script = "wget -qO- http://web 2>&1; wget -qO- http://www.test:443 2>&1; true"
    init = {"name": "init", "image": "nginx:stable", "command": ["sh", "-c", script]}
    site.start(pod("denied", "node-0", initContainers=[init]))
    assert site.user.kubectl("logs", "denied", "-c", "init").count("No route to host") == 2
    site.user.kubectl("delete", "pod,networkpolicy", "denied")


@pytest.mark.parametrize(
    ("action", "target", "verdict"),
    [
        ("Partition", {"pods": {"namespace": "default", "selector": "app=web"}}, "Failed"),
        ("Pause", {"name": "node-1"}, "Passed"),
        ("Kill", {"name": "node-1"}, "Passed"),
        ("PowerOff", {"name": "node-1"}, "Failed"),
    ],
)
def test_traffic_stops_with_the_pod_but_not_with_the_nodes_actor(
    site: Site, action: str, target: dict[str, Any], verdict: str
) -> None:
    check = {"http": {"url": "http://web.default.svc/"}, "timeout": "2s", "longestOutage": "3s"}
    spec = {
        "duration": "10s",
        "load": {"clients": 0},
        "checks": [{"name": "web", "every": "250ms", **check}],
        "faults": [{"action": action, "target": target, "after": "1s", "for": "7s"}],
    }
    kind = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    path = site.write({**kind, "metadata": {"name": "fault"}, "spec": spec})
    done = site.user.tried("raykube", "chaos", "run", path, "--output=json")
    assert json.loads(done.stdout or "{}").get("verdict") == verdict, done.stdout + done.stderr
    site.wait_healthy()


def test_a_killed_uplink_is_replaced_without_restarting_pods(site: Site) -> None:
    before = site.get("pod", "web")["status"]["containerStatuses"][0]["containerID"]
    pid = site.user.run("pgrep", "-f", "rootless.uplink_server", number=2).strip()
    site.user.run("kill", "-KILL", pid, number=2)
    site.wait_healthy()
    assert site.get("pod", "web")["status"]["containerStatuses"][0]["containerID"] == before


def test_the_doctor_and_the_nodes_report_the_same_limitations(site: Site) -> None:
    findings = json.loads(site.user.tried("raykube", "doctor", "-o", "json").stdout)
    messages = [each["message"] for each in findings if each["subject"] == "pods"]
    assert len(messages) == (0 if site.hosts.profile.name == "user" else 2)
    for node in site.get("nodes")["items"]:
        condition = meta.condition(node, "HostLimited")
        assert condition["status"] == str(bool(messages))
        assert all(message in condition["message"] for message in messages)


def test_a_host_that_joins_gets_a_node_and_its_loss_affects_no_other(site: Site) -> None:
    site.hosts.power_on(3)
    eventually(lambda: "node-2" in ready_nodes(site.user), "a node on the new host", 60)
    site.start(pod("late", "node-2"))
    late = site.get("pod", "late")["status"]["podIP"]
    eventually(lambda: site.page(late) == "nginx in late")
    assert not site.get("node", "node-2")["spec"].get("taints")
    site.hosts.power_off(3)
    assert site.page("web") == WEB_PAGE


@pytest.mark.parametrize("profile", ["firewall", "laptop"])
def test_separate_node_networks_let_each_node_use_the_same_port(profile: str) -> None:
    with profile_hosts(profile, 1, ray=False) as hosts:
        site, wait = Site(hosts, login(hosts)), f"--wait={seconds(120):.0f}s"
        options = ("--node-network=own", "--publish=8080:80@node-1", "--nodes=2", "--members=1")
        site.user.raykube("up", *options, wait)
        exporters = [pod(f"exporter-{n}", f"node-{n}", hostNetwork=True) for n in (0, 1)]
        site.start(pod("client", "node-0"), *exporters)
        for name in map(meta.name, exporters):
            write = f"echo {name} >/usr/share/nginx/html/name"
            site.user.kubectl("exec", name, "--", "sh", "-c", write)
            assert site.page(site.get("pod", name)["status"]["podIP"] + "/name") == name
        assert site.connects("kubernetes.default.svc.cluster.local", 443)
        assert site.user.run("curl", "-sS", "--noproxy", "*", "localhost:8080/name") == f"{name}\n"
        site.user.raykube("down")
        assert site.user.tried("pgrep", "-f", "nginx|rootless|slirp4netns").stdout == ""
