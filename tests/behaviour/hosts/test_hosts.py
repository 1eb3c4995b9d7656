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


def test_pods_of_two_hosts_reach_each_other_also_after_a_stop(
    first: Machine, second: Machine
) -> None:
    nodes = json.loads(first.kubectl("get", "nodes", "-o", "json"))["items"]
    addresses = [node["status"]["addresses"][0]["address"] for node in nodes]
    assert len(set(addresses)) == 2
    assert all(node["spec"]["providerID"].startswith("ray://") for node in nodes)
    assert not any(node["spec"].get("taints") for node in nodes)
    image = ["--image=any", "--command", "--", "sh", "-c", WEB.format(sys.executable)]
    for node in nodes:
        name = node["metadata"]["name"]
        pinned = json.dumps({"spec": {"nodeName": name, "terminationGracePeriodSeconds": 1}})
        first.kubectl("run", f"on-{name}", f"--overrides={pinned}", *image)
    first.kubectl("wait", "--for=condition=Ready", "pod", "--all", timeout())
    first.kubectl("expose", "pod", "on-node-1", "--port=80", "--target-port=8080")
    pods = json.loads(first.kubectl("get", "pods", "-o", "json"))["items"]
    by_name = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in pods}
    for asked in (by_name["on-node-1"] + ":8080", "on-node-1"):
        read = f"import urllib.request as u; print(u.urlopen('http://{asked}/').read())"
        said = first.kubectl("exec", "on-node-0", "--", sys.executable, "-c", read)
        assert "on-node-1" in said
    first.kubectl("patch", "service", "on-node-1", "-p", '{"spec": {"type": "LoadBalancer"}}')
    port = first.kubectl("get", "service", "on-node-1", "-o", "jsonpath={.spec.ports[0].nodePort}")
    balanced = "--for=jsonpath={.status.loadBalancer.ingress[1].ip}"
    first.kubectl("wait", balanced, "service/on-node-1", timeout())
    places = [f"{address}:{number}" for address in addresses for number in (port, 80)]
    for number in (1, 2):
        for place in places:  # Including the host without the pod.
            ask = f"import urllib.request as u; print(u.urlopen('http://{place}').read())"
            asked = (sys.executable, "-c", ask)
            eventually(lambda n=number, a=asked: "on-node-1" in first.run(*a, number=n))
    assert any(name.startswith("rk") for name in links(first, 2))
    kept = first.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}")
    assert "killed" in first.raykube("kill", "node-1", "--power-off")
    second.raykube("stop")
    second.raykube("start", f"--wait={seconds(120):.0f}s")
    eventually(lambda: ready_nodes(first) == {"node-0", "node-1"})
    assert first.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}") == kept
    ask_again = ("exec", "on-node-0", "--", sys.executable, "-c", read)
    eventually(lambda: "on-node-1" in first.kubectl(*ask_again))


def test_a_removed_cluster_leaves_nothing_on_any_host(
    hosts: Any, first: Machine, second: Machine
) -> None:
    second.raykube("down")
    for machine, number in ((first, 1), (second, 2)):
        assert machine.run("ls", "-A", hosts.home) == ""  # The directory itself is the user's.
        # The kernel removes network namespaces asynchronously.
        eventually(lambda n=number: not any(name.startswith("rk") for name in links(first, n)))
