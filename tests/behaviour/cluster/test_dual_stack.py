"""A full dual-stack cluster: pods, Services, DNS and web traffic."""

from __future__ import annotations

import http.client
import json
import subprocess
import sys
from collections.abc import Iterator

import pytest
from cluster_commands import Cluster
from patience import eventually, seconds, timeout

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,  # tests/behaviour/network has the same without a cluster
    pytest.mark.needs("pod-networks", "ipv6"),
]

RANGES = (
    "--cluster-cidr", "10.244.0.0/16,fd00:10:244::/112",
    "--service-cluster-ip-range", "10.96.0.0/16,fd00:10:96::/112",
)  # fmt: skip
FAMILIES = ("AF_INET", "AF_INET6")
NOBODY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "nobody"},
    "spec": {"podSelector": {"matchLabels": {"run": "web"}}, "policyTypes": ["Ingress"]},
}
WAIT = f"--wait={seconds(120):.0f}s"
SERVE = "cd /tmp; hostname >index.html; exec {} -m http.server --bind :: 8080"
READ = """
import socket, sys
family = getattr(socket, sys.argv[1])
address = socket.getaddrinfo("web.default.svc.cluster.local", 80, family, socket.SOCK_STREAM)[0][4]
with socket.socket(family) as client:
    client.settimeout(float(sys.argv[2]))
    client.connect(address)
    client.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
    print(address[0], client.makefile().read())
"""


POOL = "198.51.100.8/29,fd00:51::8/125"
NETWORK = """
ip link add rktest0 type veth peer name eth0 netns {pid}
ip addr add 198.51.100.1/24 dev rktest0
ip addr add fd00:51::1/64 dev rktest0 nodad
ip link set rktest0 up
{inside} ip addr add 198.51.100.2/24 dev eth0
{inside} ip addr add fd00:51::2/64 dev eth0 nodad
{inside} ip link set eth0 up
"""
"""Sets up the link to a neighbouring host whose network contains the load balancer pool."""
GET = """
import socket, sys
with socket.create_connection((sys.argv[1], 80), float(sys.argv[2])) as client:
    client.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
    print(client.makefile().read())
"""
LOOK_UP = """
import dnslib, sys
for server in sys.argv[1:]:
    asked = dnslib.DNSRecord.question("web.default.svc.cluster.local", "AAAA")
    print(dnslib.DNSRecord.parse(asked.send(server, 53, timeout=5, ipv6=":" in server)).a.rdata)
"""


@pytest.fixture(scope="module")
def neighbour() -> Iterator[list[str]]:
    """Yield the prefix that runs a command on a neighbouring host."""
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as machine:  # fmt: skip
        assert machine.stdout is not None
        machine.stdout.readline()
        inside = ["nsenter", f"--target={machine.pid}", "--net"]
        script = NETWORK.format(pid=machine.pid, inside=" ".join(inside))
        subprocess.run(["sh", "-ec", script], check=True)
        yield inside
        machine.kill()


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster of two nodes, with a pod on each: `client`, and `web` behind a Service."""
    folder = tmp_path_factory.mktemp("both")
    made = Cluster("both", str(folder / "home"), str(folder / "config"))
    small = ("--members", "1", "--nodes", "2", "--no-metrics", "--load-balancer-pool", POOL)
    try:
        made.raykube("up", *small, *RANGES, "--kubeconfig", made.kubeconfig, WAIT)
        run(made, "client", "node-0", "sleep 10000")
        run(made, "web", "node-1", SERVE.format(sys.executable))
        wanted = json.dumps({"spec": {"ipFamilyPolicy": "RequireDualStack"}})
        made.kubectl(
            "expose", "pod", "web", "--port=80", "--target-port=8080", "--overrides", wanted
        )
        made.kubectl("wait", "--for=condition=Ready", "pod", "--all", timeout())
        yield made
    finally:
        made.raykube("down", check=False)


def test_local_and_remote_hosts_reach_a_load_balancer_over_both_families(
    both: Cluster, neighbour: list[str]
) -> None:
    both.kubectl("patch", "service", "web", "-p", '{"spec": {"type": "LoadBalancer"}}')
    for address in balanced(both, "service", "web"):
        eventually(lambda a=address: "web" in page(a))
        asked = [*neighbour, sys.executable, "-c", GET, address, str(seconds(5))]
        eventually(lambda a=asked: b"web" in subprocess.run(a, capture_output=True).stdout)


def test_the_name_server_has_an_address_of_each_family(both: Cluster) -> None:
    servers = ("10.96.0.10", "fd00:10:96::a")
    asked = ("client", "--", sys.executable, "-c", LOOK_UP, *servers)
    told = both.get("service", "web")["spec"]["clusterIPs"][1]
    assert both.out("exec", *asked).split() == [told] * len(servers)


@pytest.mark.needs("haproxy")
def test_an_ingress_is_served_at_an_address_of_each_family(both: Cluster) -> None:
    both.kubectl("create", "ingress", "web", "--rule=web.example/*=web:80")
    for address in (*balanced(both, "ingress", "web"), "fd00:10:244::101", "fd00:10:244::201"):
        eventually(lambda a=address: "web" in page(a, "web.example"))


def balanced(cluster: Cluster, kind: str, name: str) -> list[str]:
    """Wait until the object has two load balancer addresses, and return them."""

    def told() -> list[str]:
        balancer = cluster.get(kind, name)["status"]["loadBalancer"]
        found = [each["ip"] for each in balancer.get("ingress") or ()]
        return found if len(found) == 2 else []

    addresses = eventually(told)
    assert [":" in each for each in addresses] == [False, True]
    return addresses


def page(address: str, host: str = "") -> str:
    """Fetch a page from the host's network. Return "" on failure."""
    connection = http.client.HTTPConnection(address, 80, timeout=seconds(5))
    try:
        connection.request("GET", "/", headers={"Host": host or "web"})
        return connection.getresponse().read().decode()
    except OSError:
        return ""
    finally:
        connection.close()


def test_a_pod_reaches_a_service_by_name_over_both_families_unless_a_policy_forbids_it(
    both: Cluster,
) -> None:
    reads_both(both)
    both.raykube("stop")
    both.raykube("start", WAIT)
    reads_both(both)
    both.kubectl("apply", "-f", "-", stdin=json.dumps(NOBODY))
    for family in FAMILIES:
        eventually(lambda f=family: "No route to host" in ask(both, f).stderr)


def reads_both(cluster: Cluster) -> None:
    addresses = cluster.get("service", "web")["spec"]["clusterIPs"]
    for family, address in zip(FAMILIES, addresses, strict=True):
        said = eventually(lambda f=family: ask(cluster, f).stdout)
        assert (said.split()[0], "web" in said) == (address, True)


def run(cluster: Cluster, name: str, node: str, script: str) -> None:
    pinned = json.dumps({"spec": {"nodeName": node, "terminationGracePeriodSeconds": 0}})
    command = ("--image=any", "--command", "--", "sh", "-c", script)
    cluster.kubectl("run", name, f"--overrides={pinned}", *command)


def ask(cluster: Cluster, family: str) -> subprocess.CompletedProcess[str]:
    """Resolve the Service and fetch its page from the client pod."""
    asked = (sys.executable, "-c", READ, family, str(seconds(5)))
    return cluster.kubectl("exec", "client", "--", *asked, check=False)
