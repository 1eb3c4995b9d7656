"""A cluster on a two-host Ray cluster: network namespaces with a raylet in each.

The second host joins the running cluster. The tests share that cluster, and the last test deletes
it.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from patience import eventually, seconds, timeout
from ray_machines import Machine, links, ready_nodes, status

from cluster.lab.harness.hosts import Hosts

pytestmark = [pytest.mark.cluster, pytest.mark.needs("hosts")]
WEB = "cd /tmp; hostname >index.html; exec {} -m http.server 8080"


@pytest.fixture(scope="module")
def hosts() -> Iterator[Any]:
    """Yield two hosts with default Ray settings. The second starts powered off."""
    with Hosts(2, off=1) as made:
        yield made


@pytest.fixture(scope="module")
def first(hosts: Any) -> Machine:
    """Start the cluster on the first host, let the second join, and return the first."""
    own = Machine(hosts, f"{hosts.disk}/home")
    own.up("--nodes", "auto", "--members", "1")
    assert ready_nodes(own) == {"node-0"}
    hosts.power_on(2)
    eventually(lambda: ready_nodes(own) == {"node-0", "node-1"})
    return own


@pytest.fixture(scope="module")
def second(hosts: Any) -> Machine:
    return Machine(hosts, f"{hosts.disk}/home", number=2)


def test_the_commands_are_available_on_every_host(
    hosts: Any, first: Machine, second: Machine
) -> None:
    stranger = Machine(hosts, f"{hosts.disk}/another-home", number=2)
    by_ray = f"--ray-address={hosts.ray_address}"
    assert status(second).keys() == status(stranger, by_ray).keys() == status(first).keys()
    assert "node-1 starts" in first.raykube("logs", "node-1")
    assert "store-0 starts" in second.raykube("logs", "store-0")
    assert "killed" in stranger.raykube("kill", "node-1", by_ray)
    assert "server:" in stranger.raykube("kubeconfig", by_ray)


@pytest.fixture(scope="module")
def nodes(first: Machine) -> list[Any]:
    return json.loads(first.kubectl("get", "nodes", "-o", "json"))["items"]


@pytest.fixture(scope="module")
def web(first: Machine, nodes: list[Any]) -> str:
    """Start a web server on each node, and return the name of node-1's pod and Service."""
    image = ["--image=any", "--command", "--", "sh", "-c", WEB.format(sys.executable)]
    for node in nodes:
        name = node["metadata"]["name"]
        pinned = json.dumps({"spec": {"nodeName": name, "terminationGracePeriodSeconds": 1}})
        first.kubectl("run", f"on-{name}", f"--overrides={pinned}", *image)
    first.kubectl("wait", "--for=condition=Ready", "pod", "--all", timeout())
    first.kubectl("expose", "pod", "on-node-1", "--port=80", "--target-port=8080")
    return "on-node-1"


def addresses_of(nodes: list[Any]) -> list[str]:
    return [node["status"]["addresses"][0]["address"] for node in nodes]


def fetch_command(address: str) -> tuple[str, ...]:
    code = f"import urllib.request as u; print(u.urlopen('http://{address}/').read())"
    return sys.executable, "-c", code


def fetch_from_node_0(first: Machine, address: str) -> str:
    return first.kubectl("exec", "on-node-0", "--", *fetch_command(address))


def test_each_host_has_an_initialized_node_with_its_own_address(nodes: list[Any]) -> None:
    assert len(set(addresses_of(nodes))) == 2
    assert all(node["spec"]["providerID"].startswith("ray://") for node in nodes)
    assert not any(node["spec"].get("taints") for node in nodes)


def test_a_pod_reaches_a_pod_of_the_other_host_directly_and_by_its_service(
    first: Machine, web: str
) -> None:
    pod_ip = first.kubectl("get", "pod", web, "-o", "jsonpath={.status.podIP}")
    assert web in fetch_from_node_0(first, f"{pod_ip}:8080")
    assert web in fetch_from_node_0(first, web)
    assert any(name.startswith("rk") for name in links(first, 2))


def test_node_ports_and_load_balancers_work_on_and_from_every_host(
    first: Machine, nodes: list[Any], web: str
) -> None:
    first.kubectl("patch", "service", web, "-p", '{"spec": {"type": "LoadBalancer"}}')
    port = first.kubectl("get", "service", web, "-o", "jsonpath={.spec.ports[0].nodePort}")
    balanced = "--for=jsonpath={.status.loadBalancer.ingress[1].ip}"
    first.kubectl("wait", balanced, f"service/{web}", timeout())
    places = [f"{address}:{number}" for address in addresses_of(nodes) for number in (port, 80)]
    for number in (1, 2):
        for place in places:  # Including the host without the pod.
            eventually(lambda n=number, p=place: web in first.run(*fetch_command(p), number=n))


def test_pods_reach_each_other_again_after_a_power_cut_and_a_stop(
    first: Machine, second: Machine, web: str
) -> None:
    kept = first.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}")
    assert "killed" in first.raykube("kill", "node-1", "--power-off")
    second.raykube("stop")
    second.raykube("start", f"--wait={seconds(120):.0f}s")
    eventually(lambda: ready_nodes(first) == {"node-0", "node-1"})
    assert first.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}") == kept
    eventually(lambda: web in fetch_from_node_0(first, web))


def test_a_removed_cluster_leaves_nothing_on_any_host(
    hosts: Any, first: Machine, second: Machine
) -> None:
    second.raykube("down")
    for machine, number in ((first, 1), (second, 2)):
        assert machine.run("ls", "-A", hosts.home) == ""  # The directory itself is the user's.
        # The kernel removes network namespaces asynchronously.
        eventually(lambda n=number: not any(name.startswith("rk") for name in links(first, n)))
