"""Custom pod and Service CIDRs, for single-stack and dual-stack clusters."""

from __future__ import annotations

import pytest

from actors.placement import Machine
from cluster import compose
from cluster.compose import ClusterSpec
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import ranges
from cluster.netfilter import host_routes

PODS, SERVICES = "10.244.0.0/16,fd00:10:244::/112", "10.96.0.0/16,fd00:10:96::/112"


def wanted(pods: str, services: str, nodes: int = 3, *, pod_networks: bool = True) -> object:
    return ranges.wanted(pods, services, nodes, pod_networks=pod_networks)


@pytest.mark.needs("ipv6")
def test_ranges_of_both_families_are_taken_as_they_are() -> None:
    assert wanted("", "") == ("", "")
    assert wanted(PODS.replace(",", ", "), SERVICES) == (PODS, SERVICES)
    assert wanted("10.244.0.0/16", "10.96.0.0/16") == ("10.244.0.0/16", "10.96.0.0/16")


@pytest.mark.parametrize(
    ("pods", "services", "reason"),
    [
        (PODS, "", "go together"),
        (PODS, "10.96.0.0/16", "go together"),
        ("fd00:1::/112", "fd00:2::/112", "communicate over IPv4"),
        ("fd00:1::/112,10.1.0.0/16", "fd00:2::/112,10.2.0.0/16", "communicate over IPv4"),
        ("10.1.0.0/16,10.2.0.0/16", "10.3.0.0/16,10.4.0.0/16", "one range of each IP family"),
        ("10.1.0.0/22", "10.2.0.0/16", "has room for 3 nodes, not for 4"),
        ("10.1.0.0/16,fd00::/119", SERVICES, "has room for 1 nodes"),
        ("10.1.0.0/16", "10.2.0.0/28", "IPv4 ranges are /16 to /24"),
        ("10.1.0.0/16", "10.1.4.0/24", "overlap"),
        ("10.1.0.1/16", "10.2.0.0/16", "has host bits set"),
    ],
)
def test_invalid_ranges_are_rejected_with_the_cause(pods: str, services: str, reason: str) -> None:
    with pytest.raises(LifecycleError, match=reason):
        wanted(pods, services, 4)


def test_ranges_are_rejected_without_pod_networks() -> None:
    with pytest.raises(LifecycleError, match="pods have no network namespaces"):
        wanted("10.1.0.0/16", "10.2.0.0/16", pod_networks=False)


def test_ranges_that_conflict_with_host_routes_are_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = ClusterSpec("a", "/a", 16, cluster_cidr=PODS, service_cluster_ip_range=SERVICES)
    monkeypatch.setattr(host_routes, "table", list)
    line = f"{'fd0000100096':0<32} 40 {'0' * 32} 00 {'0' * 32} 100 1 0 0 eth0"
    there = [host_routes._parse_ipv6(line.split())]
    monkeypatch.setattr(host_routes, "table_ipv6", list)
    ranges.check_free(cluster)
    monkeypatch.setattr(host_routes, "table_ipv6", lambda: there)
    with pytest.raises(LifecycleError, match="has a route to fd00:10:96::/64 already"):
        ranges.check_free(cluster)


def test_a_dual_stack_cluster_gives_each_part_the_ranges_of_both_families() -> None:
    cluster = ClusterSpec(
        "a", "/a", 16, pod_networks=True, proxy_mode="nftables",
        cluster_cidr=PODS, service_cluster_ip_range=SERVICES,
    )  # fmt: skip
    actors = compose.plan(cluster, [Machine("192.0.2.1", "1", "1", {})]).actors
    configs = {c.class_path.partition(":")[2]: c.config for a in actors for c in a.components}
    assert configs["ApiServer"]["service_cidr"] == SERVICES
    kubelet = configs["Kubelet"]
    assert kubelet["pod_cidr"] == "10.244.3.0/24,fd00:10:244::300/120"
    assert kubelet["node_ip"] == "10.244.3.1"
    assert kubelet["network"]["service_cidr"] == SERVICES
    assert configs["Proxy"]["pods_cidr"] == PODS
    assert configs["CloudControllerManager"]["cluster_cidrs"] == PODS.split(",")
    assert configs["DnsServer"]["address"] == "10.96.0.10:53,[fd00:10:96::a]:53"


def test_a_cluster_from_an_older_release_keeps_its_ranges() -> None:
    saved = ClusterSpec("a", "/a", 16, pod_networks=True).to_dict()
    for field in ("cluster_cidr", "service_cluster_ip_range"):
        del saved[field]
    cluster = ClusterSpec.from_dict(saved)
    assert (cluster.pod_range(0), cluster.pods_cidr) == ("10.16.1.0/24", "10.16.0.0/16")
    assert (cluster.service_cidr, cluster.inside) == ("10.17.0.0/16", "10.16.0.0/15")
    assert (cluster.api_service, cluster.dns_address) == ("10.17.0.1", "10.17.0.10")
    assert cluster.free_services == "10.17.0.128/25"
