"""Custom pod and Service CIDRs, for single-stack and dual-stack clusters."""

from __future__ import annotations

import os
from ipaddress import ip_network
from pathlib import Path

import pytest

from actors.placement import Machine
from cluster import compose
from cluster.compose import ClusterSpec
from cluster.kubelet.network.used_ranges import Use, of_host, of_routes
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import ranges
from cluster.netfilter import host_resolver, routing
from cluster.netfilter.routing import TableRoute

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


def routes(*destinations: str, table: int = 254) -> list[Use]:
    return [*of_routes(TableRoute(ip_network(to), "eth0", table) for to in destinations)]


def test_ranges_that_conflict_with_host_routes_are_rejected() -> None:
    cluster = ClusterSpec("a", "/a", 16, cluster_cidr=PODS, service_cluster_ip_range=SERVICES)
    ranges.check_free(cluster, routes("0.0.0.0/0", "0.0.0.0/1", "10.0.0.0/8"))
    with pytest.raises(LifecycleError, match="has a route to fd00:10:96::/64 already"):
        ranges.check_free(cluster, routes("fd00:10:96::/64"))
    with pytest.raises(LifecycleError, match="/24 in table 52"):
        ranges.check_free(cluster, routes("10.96.3.0/24", table=52))


def test_default_ranges_avoid_name_servers_proxies_and_outer_services(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "resolv.conf").write_text("nameserver 10.17.0.10\nnameserver fe80::1%eth0\n")
    monkeypatch.setattr(host_resolver, "FILES", [tmp_path / "resolv.conf"])
    monkeypatch.setattr(routing, "routes", list)
    environment = {"https_proxy": "http://10.18.0.1:3128", "KUBERNETES_SERVICE_HOST": "10.21.0.1"}
    monkeypatch.setattr(os, "environ", environment)
    for uses in (of_host(), of_host() + routes("10.0.0.0/8")):
        assert ranges.by_preference(range(16, 30, 2), uses)[0] == 22


def test_a_host_that_routes_all_default_ranges_gets_spare_ranges() -> None:
    cluster = ClusterSpec("a", "/a", 16, pod_networks=True)
    assert ranges.avoiding(cluster, routes("0.0.0.0/1", "10.18.0.0/16")) == cluster
    private = routes("10.0.0.0/8", "172.16.0.0/12")
    assert ranges.avoiding(cluster, private).inside == "198.18.0.0/16,198.19.0.0/16"
    with pytest.raises(LifecycleError, match="a host has a route to 10") as refusal:
        ranges.avoiding(cluster, private + routes("198.18.0.0/16"))
    assert "--cluster-cidr" in refusal.value.hint


def test_the_domain_and_the_overlay_port_reach_their_components() -> None:
    cluster = ClusterSpec("a", "/a", 16, pod_networks=True, cluster_domain="in", overlay_port=4799)
    hosts = [Machine(f"192.0.2.{number}", number, number, {}) for number in "12"]
    actors = compose.plan(cluster, hosts).actors
    configs = {c.class_path.partition(":")[2]: c.config for a in actors for c in a.components}
    assert configs["Overlay"]["port"] == 4799
    assert configs["Kubelet"]["cluster_domain"] == configs["DnsServer"]["domain"] == "in"
    assert "cluster.local" not in str(configs)
    assert ClusterSpec.from_dict(cluster.to_dict()) == cluster


def test_a_spec_omits_default_fields_that_the_previous_release_rejects() -> None:
    assert not {"cluster_domain", "overlay_port"} & ClusterSpec("a", "/a", 16).to_dict().keys()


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


def test_api_servers_take_a_port_of_localhost_only_in_pods(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = [Machine(f"192.0.2.{number}", number, number, {}) for number in "12"]

    def takes_port() -> bool:
        actors = compose.plan(ClusterSpec("a", "/a", 16), hosts).actors
        return any("also_on_localhost" in c.config for a in actors for c in a.components)

    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    assert takes_port()
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST")
    assert not takes_port()
