"""The plan of a cluster whose nodes change, with its published ports and mounts."""

from __future__ import annotations

from dataclasses import asdict, replace

import pytest

from actors.placement import Machine
from cluster import compose
from cluster.compose import ClusterSpec, published_ports
from cluster.compose.node_options import Label, Mount, PortMapping, Taint
from cluster.kubelet.host.node_paths import NodePaths
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.nodes import real_nodes
from cluster.machinery.meta import Object
from cluster.proxy.balancer import Balancer

CLUSTER = ClusterSpec("one", "/var/lib/one", 16, members=1, nodes=4, pod_networks=True)
HOSTS = [Machine(f"192.0.2.{number}", "", str(number), {}) for number in (1, 2, 3)]
NODES = {"node-0": "10.16.1.1", "node-1": "10.16.2.1"}


def kubelets(cluster: ClusterSpec, hosts: list[Machine]) -> dict[str, dict]:
    actors = compose.plan(cluster, hosts).actors
    return {each.name: dict(each.components[0].config) for each in actors if each.kind == "node"}


@pytest.mark.parametrize("hosts", [HOSTS[:1], HOSTS])
def test_the_remaining_nodes_keep_their_addresses(hosts: list[Machine]) -> None:
    before = kubelets(CLUSTER, hosts)
    after = kubelets(real_nodes.without_nodes(CLUSTER, ["node-0", "node-2"]), hosts)
    assert [*after] == ["node-1", "node-3"]
    for name, config in after.items():
        assert [config[key] for key in ("node_ip", "pod_cidr")] == [
            before[name][key] for key in ("node_ip", "pod_cidr")
        ]


def test_new_nodes_get_the_lowest_free_numbers() -> None:
    smaller = real_nodes.without_nodes(CLUSTER, ["node-0", "node-2"])
    assert real_nodes.with_nodes(smaller, 1).node_indices == [0, 1, 3]
    assert real_nodes.with_nodes(smaller, 3).node_indices == [0, 1, 2, 3, 4]
    assert real_nodes.without_nodes(CLUSTER, CLUSTER.node_names).node_names == []


def test_nodes_must_fit_the_limit_and_the_pod_range() -> None:
    with pytest.raises(LifecycleError, match="the limit is 200"):
        real_nodes.with_nodes(CLUSTER, 197)
    with pytest.raises(LifecycleError, match="room for 7 nodes"):
        real_nodes.with_nodes(replace(CLUSTER, cluster_cidr="10.244.0.0/21"), 4)


def test_a_node_with_a_published_port_is_not_removed() -> None:
    cluster = replace(CLUSTER, published_ports=[asdict(PortMapping.parse("8080:80@node-1"))])
    with pytest.raises(LifecycleError, match="port 8080 is published"):
        real_nodes.without_nodes(cluster, ["node-1"])


def test_labels_and_taints_are_added_to_those_of_the_node() -> None:
    other = {"key": "other", "effect": "NoExecute"}
    node = {"metadata": {"name": "node-1", "labels": {"a": "1"}}, "spec": {"taints": [other]}}
    labels = [Label.parse("b=2"), Label.parse("c=3@node-0")]
    found = real_nodes.configured(node, labels, [Taint.parse("gpu:NoSchedule@node-1")] * 2)
    assert found["metadata"]["labels"] == {"a": "1", "b": "2"}
    assert found["spec"]["taints"] == [other, {"key": "gpu", "value": "", "effect": "NoSchedule"}]


def forwarded(text: str, nodes: dict[str, str], *addresses: str) -> dict[str, list[str]]:
    rules = published_ports.rules([PortMapping.parse(text)], nodes, addresses or None)
    return {front.host: [each.host for each in rule.backends] for front, rule in rules.items()}


def test_a_published_port_leads_to_all_nodes_or_to_the_named_one() -> None:
    assert forwarded("8080:80", NODES) == {"127.0.0.1": ["10.16.1.1", "10.16.2.1"]}
    assert forwarded("8080:80@node-1", NODES) == {"127.0.0.1": ["10.16.2.1"]}
    assert forwarded("0.0.0.0:53:53/udp", NODES) == {"0.0.0.0": ["10.16.1.1"]}


def test_a_published_port_never_leads_to_itself() -> None:
    found = forwarded("0.0.0.0:80:80", {"node-0": "192.0.2.1"}, "127.0.0.1", "192.0.2.1")
    assert found == {"127.0.0.1": ["192.0.2.1"]}


def test_volumes_see_the_innermost_mount_of_their_own_node() -> None:
    mounts = [asdict(Mount.parse(text)) for text in ("/a:/data", "/b:/data/in:ro@node-1")]
    configs = kubelets(replace(CLUSTER, mounts=mounts), HOSTS[:1])
    first, second = (NodePaths("/node", configs[name]["mounts"]) for name in NODES)
    assert first.of_volume("/data/in/x") == ("/a/in/x", False)
    assert second.of_volume("/data/in/x") == ("/b/x", True)
    assert second.of_volume("/database") == ("/database", False)
    assert second.of_volume("/var/lib/kubelet/plugins") == ("/node/plugins", False)


def balancer(year: int, **spec: object) -> Object:
    created = f"20{year}-01-01T00:00:00Z"
    metadata = {"name": f"s{year}", "namespace": "default", "creationTimestamp": created}
    usual = {"type": "LoadBalancer", "clusterIP": f"10.17.0.{year}", "ports": [{"port": 80}]}
    return {"metadata": metadata, "spec": usual | spec}


def attempts(text: str, *services: Object, client: str = "127.0.0.1") -> list[str]:
    (rule,) = published_ports.rules([PortMapping.parse(text)], NODES, services=services).values()
    return [each.host for each in Balancer(rule).order(client, 0.0)]


def test_a_published_tcp_port_tries_the_oldest_load_balancer_after_the_nodes() -> None:
    others = balancer(10, type="NodePort"), balancer(11, loadBalancerClass="example.org/other")
    services = balancer(21), balancer(20), *others
    assert attempts("8080:80", *services) == [*NODES.values(), "10.17.0.20"]
    assert attempts("8081:81", *services) == [*NODES.values()]
    assert attempts("8080:80/udp", *services) == ["10.16.1.1"]


@pytest.mark.parametrize("cidr", ["192.0.2.0/24", " 192.0.2.7/24", "192.000.2.0/24"])
def test_a_published_port_respects_a_load_balancers_source_ranges(cidr: str) -> None:
    service = balancer(20, loadBalancerSourceRanges=[cidr])
    assert "10.17.0.20" in attempts("0.0.0.0:8080:80", service, client="192.0.2.9")
    assert "10.17.0.20" not in attempts("0.0.0.0:8080:80", service, client="198.51.100.1")
