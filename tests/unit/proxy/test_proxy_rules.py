"""Rules and backend choice of the proxy."""

from __future__ import annotations

import socket
import struct
from ipaddress import IPv4Network
from typing import Any

import pytest

from cluster.machinery.endpoints import Backend
from cluster.netfilter import interfaces
from cluster.proxy import machine_addresses, rules
from cluster.proxy.balancer import Balancer
from cluster.proxy.locality import Ranges
from cluster.proxy.rules import Frontend, LocalNode, Rule

HERE = LocalNode("n1", "127.8.1.1")


def service(**spec: Any) -> dict[str, Any]:
    port = {"name": "http", "port": 80, "protocol": "TCP"}
    base: dict[str, Any] = {"clusterIP": "127.9.0.5", "ports": [port]}
    return {"metadata": {"namespace": "ns", "name": "web"}, "spec": base | spec}


def endpoint(last: int, node: str = "n1", **conditions: bool | None) -> dict[str, Any]:
    return {"addresses": [f"127.8.1.{last}"], "nodeName": node, "conditions": conditions}


def piece(*endpoints: dict[str, Any], port: str = "http") -> dict[str, Any]:
    return {
        "metadata": {"namespace": "ns", "name": "web-1", "labels": {rules.SERVICE_LABEL: "web"}},
        "addressType": "IPv4",
        "ports": [{"name": port, "port": 8080, "protocol": "TCP"}],
        "endpoints": list(endpoints),
    }


def backends(svc: dict[str, Any], *slices: dict[str, Any]) -> list[str]:
    found = rules.build([svc], slices, HERE)
    rule = found.get(Frontend("127.9.0.5", 80, "TCP"))
    return [backend.host for backend in rule.backends] if rule else []


def test_only_ready_endpoints_of_all_slices_get_traffic() -> None:
    first = piece(endpoint(2, ready=True), endpoint(3, ready=False))
    second = piece(endpoint(4))
    assert backends(service(), first, second) == ["127.8.1.2", "127.8.1.4"]


def test_endpoints_that_terminate_but_serve_are_used_when_none_is_ready() -> None:
    going = endpoint(2, ready=False, serving=True, terminating=True)
    silent = endpoint(3, ready=False, serving=False, terminating=True)
    assert backends(service(), piece(going, silent)) == ["127.8.1.2"]
    assert backends(service(), piece(going, silent, endpoint(4, ready=True))) == ["127.8.1.4"]


def test_a_local_policy_uses_only_local_endpoints() -> None:
    both = piece(endpoint(2, node="n1"), endpoint(3, node="n2"))
    assert backends(service(internalTrafficPolicy="Local"), both) == ["127.8.1.2"]
    assert backends(service(internalTrafficPolicy="Cluster"), both) == ["127.8.1.2", "127.8.1.3"]


def test_a_client_from_another_node_uses_the_endpoints_of_its_node() -> None:
    ranges = Ranges(IPv4Network("10.8.1.0/24"), IPv4Network("10.8.0.0/16"))
    here, there = endpoint(2), {"addresses": ["10.8.2.7"], "nodeName": "n2", "conditions": {}}
    local = service(internalTrafficPolicy="Local")
    found = rules.build([local], [piece(here, there)], LocalNode("n1", "10.8.1.1", ranges))
    rule = found[Frontend("127.9.0.5", 80, "TCP")]
    clients = ("10.8.1.9", "10.8.2.9", "10.8.3.9", "127.9.0.5")
    reached = [[backend.host for backend in rule.backends_of(client)] for client in clients]
    assert reached == [["127.8.1.2"], ["10.8.2.7"], [], ["127.8.1.2"]]


def hinted(last: int, node: str, zone: str, *nodes: str) -> dict[str, Any]:
    hints = {"forZones": [{"name": zone}], "forNodes": [{"name": name} for name in nodes]}
    where = {"addresses": [f"10.8.{last}.2"], "nodeName": node, "zone": zone}
    return {**where, "conditions": {"ready": True}, "hints": hints}


def test_clients_use_node_hints_and_then_zone_hints() -> None:
    def reached(node: str, zone: str, *endpoints: dict[str, Any]) -> list[str]:
        found = rules.build([service()], [piece(*endpoints)], LocalNode(node, zone=zone))
        backends = found[Frontend("127.9.0.5", 80, "TCP")].backends
        return [backend.host.split(".")[2] for backend in backends]

    zones = [hinted(1, "n1", "a"), hinted(2, "n2", "a"), hinted(3, "n3", "b")]
    nodes = [hinted(1, "n1", "a", "n1"), hinted(2, "n2", "a", "n2"), hinted(3, "n3", "b", "n3")]
    assert reached("n1", "a", *zones) == ["1", "2"]
    assert reached("n1", "a", *nodes) == ["1"]
    assert reached("n4", "b", *nodes) == ["3"]
    assert reached("n5", "c", *nodes) == ["1", "2", "3"]
    without = {k: v for k, v in zones[2].items() if k != "hints"}
    assert reached("n1", "a", *zones[:2], without) == ["1", "2", "3"]


def test_clients_from_other_nodes_use_the_hints_of_their_node() -> None:
    ranges = Ranges(IPv4Network("10.8.1.0/24"), IPv4Network("10.8.0.0/16"))
    slices = [piece(hinted(1, "n1", "a"), hinted(2, "n2", "b"))]
    found = rules.build([service()], slices, LocalNode("n1", "10.8.1.1", ranges, "a"))
    rule = found[Frontend("127.9.0.5", 80, "TCP")]
    clients = ("10.8.1.9", "10.8.2.9", "10.8.3.9")
    reached = [[backend.host for backend in rule.backends_of(client)] for client in clients]
    assert reached == [["10.8.1.2"], ["10.8.2.2"], ["10.8.1.2", "10.8.2.2"]]


NODE_PORT = {"name": "http", "port": 80, "nodePort": 30080}


def test_node_ports_bind_host_addresses_and_are_not_shared_between_clusters() -> None:
    here = LocalNode("n1", "127.8.1.1", machine=("127.0.0.1", "192.0.2.7"))
    found = rules.build([service(ports=[NODE_PORT])], [piece(endpoint(2))], here)
    at_machine = {f.host: rule for f, rule in found.items() if f.port == 30080}
    assert at_machine.keys() == {"127.8.1.1", "127.0.0.1", "192.0.2.7"}
    for host, rule in at_machine.items():
        assert rule.backends == (Backend("127.8.1.2", 8080),)
        assert rule.shared == (host == "127.8.1.1")


def test_host_addresses_treat_endpoints_of_all_its_nodes_as_local() -> None:
    here = LocalNode("n1", "127.8.1.1", beside=("n1", "n2"), machine=("192.0.2.7",))
    local = service(ports=[NODE_PORT], externalTrafficPolicy="Local")
    found = rules.build([local], [piece(endpoint(2), endpoint(3, "n2"), endpoint(4, "n3"))], here)
    reached = {f.host: [b.host for b in r.backends] for f, r in found.items() if f.port == 30080}
    assert reached == {"127.8.1.1": ["127.8.1.2"], "192.0.2.7": ["127.8.1.2", "127.8.1.3"]}


def test_external_and_load_balancer_ips_route_to_the_service() -> None:
    wanted = service(
        externalIPs=["192.0.2.9", "2001:db8::1"], loadBalancerSourceRanges=[" 10.2.3.4/8 "]
    )
    ingress = [{"ip": "192.0.2.10"}, {"ip": "192.0.2.11", "ipMode": "Proxy"}, {"hostname": "x"}]
    wanted["status"] = {"loadBalancer": {"ingress": ingress}}
    found = rules.build([wanted], [piece(endpoint(2))], HERE)
    assert {frontend.host for frontend in found} == {"127.9.0.5", "192.0.2.9", "192.0.2.10"}
    balanced = found[Frontend("192.0.2.10", 80, "TCP")]
    assert [len(balanced.backends_of(client)) for client in ("10.1.1.1", "192.0.2.1")] == [1, 0]


def test_source_ranges_with_a_node_allow_the_load_balancer_ip_and_zero_allows_all() -> None:
    def sources(*ranges: str) -> tuple[str, ...]:
        wanted = service(loadBalancerSourceRanges=ranges)
        wanted["status"] = {"loadBalancer": {"ingress": [{"ip": "192.0.2.10"}]}}
        return rules.build([wanted], [], HERE)[Frontend("192.0.2.10", 80, "TCP")].sources

    assert sources("127.8.0.0/16") == ("127.8.0.0/16", "192.0.2.10/32")
    assert sources("192.0.2.1/32", "0.0.0.0/0") == ()


def test_a_local_external_policy_applies_only_to_external_clients() -> None:
    ranges = Ranges(IPv4Network("10.8.1.0/24"), IPv4Network("10.8.0.0/16"))
    local = service(externalIPs=["192.0.2.9"], externalTrafficPolicy="Local")
    here = LocalNode("n1", "10.8.1.1", ranges, machine=("192.0.2.7",))
    found = rules.build([local], [piece(endpoint(2), endpoint(3, "n2"))], here)
    rule = found[Frontend("192.0.2.9", 80, "TCP")]
    reached = {
        client: len(rule.backends_of(client))
        for client in ("10.8.1.9", "10.8.3.9", "192.0.2.7", "192.0.2.9", "127.0.0.1", "192.0.2.1")
    }
    assert [client for client, count in reached.items() if count == 1] == ["192.0.2.1"]


def test_a_pod_is_an_external_client_at_the_port_of_another_node() -> None:
    ranges = Ranges(IPv4Network("10.8.1.0/24"), IPv4Network("10.8.0.0/16"))
    local = service(ports=[NODE_PORT], externalTrafficPolicy="Local")
    found = rules.build([local], [piece(endpoint(3, "n2"))], LocalNode("n1", "10.8.1.1", ranges))
    rule = found[Frontend("10.8.1.1", 30080, "TCP")]
    assert [len(rule.backends_of(client)) for client in ("10.8.1.9", "10.8.3.9")] == [1, 0]


@pytest.mark.parametrize("label", ["service-proxy-name", "headless"])
def test_services_of_other_proxies_are_left_alone(label: str) -> None:
    other = service()
    other["metadata"]["labels"] = {f"service.kubernetes.io/{label}": "x"}
    assert rules.build([other], [piece(endpoint(2))], HERE) == {}
    theirs = piece(endpoint(2))
    theirs["metadata"]["labels"] |= other["metadata"]["labels"]
    assert backends(service(), theirs) == []


def test_only_127_0_0_1_is_a_loopback_host_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    entries = [("lo", "127.0.0.1"), ("lo", "10.16.1.1"), ("eth0", "192.0.2.7")]
    listed = b"".join(
        struct.pack("16sHH4s16x", name.encode(), socket.AF_INET, 0, socket.inet_aton(address))
        for name, address in entries
    )
    monkeypatch.setattr(interfaces, "_listed", lambda: listed)
    assert machine_addresses.table() == ["127.0.0.1", "192.0.2.7"]
    assert machine_addresses.every() == ["127.0.0.1", "10.16.1.1", "192.0.2.7"]


@pytest.mark.parametrize("spec", [{"clusterIP": "None"}, {"type": "ExternalName"}])
def test_services_without_an_address_have_no_rule(spec: dict[str, Any]) -> None:
    assert rules.build([service(**spec)], [piece(endpoint(2))], LocalNode("n1")) == {}


def test_a_port_of_another_name_or_no_endpoint_gives_no_listener() -> None:
    assert backends(service(), piece(endpoint(2), port="other")) == []
    assert backends(service()) == []


def test_a_node_port_is_served_on_the_node_address() -> None:
    ports = [{"name": "http", "port": 80, "protocol": "TCP", "nodePort": 30001}]
    found = rules.build([service(ports=ports)], [piece(endpoint(2))], HERE)
    assert found[Frontend("127.8.1.1", 30001, "TCP")].backends == (Backend("127.8.1.2", 8080),)


def balancer(affinity_s: float | None = None) -> Balancer:
    return Balancer(Rule("ns/web", tuple(Backend("h", n) for n in (1, 2, 3)), affinity_s))


def test_round_robin_begins_with_each_backend_in_turn_and_offers_the_others() -> None:
    chosen = balancer()
    orders = [[b.port for b in chosen.order("c", 0.0)] for _ in range(4)]
    assert orders == [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 2, 3]]


def test_a_client_stays_with_its_backend_until_the_affinity_times_out() -> None:
    chosen = balancer(affinity_s=10)
    chosen.connected("c", Backend("h", 3), 0.0)
    assert [chosen.order("c", 10.0)[0].port for _ in range(3)] == [3, 3, 3]
    assert [chosen.order("c", 10.1)[0].port for _ in range(3)] == [1, 1, 1]
    chosen.connected("c", Backend("h", 1), 10.1)
    assert chosen.order("c", 30.0)[0].port == 2


def test_a_new_affinity_client_gets_the_same_backend_from_each_proxy() -> None:
    one, other = balancer(affinity_s=10), balancer(affinity_s=10)
    clients = [f"192.0.2.{number}" for number in range(20)]
    chosen = [one.order(client, 0.0)[0] for client in clients]
    assert chosen == [other.order(client, 0.0)[0] for client in reversed(clients)][::-1]
    assert {backend.port for backend in chosen} == {1, 2, 3}


def test_affinity_ends_with_the_backend() -> None:
    chosen = balancer(affinity_s=10)
    chosen.connected("c", Backend("h", 3), 0.0)
    chosen.rule = Rule("ns/web", (Backend("h", 1),), 10)
    assert [b.port for b in chosen.order("c", 1.0)] == [1]


def pod(*ports: dict[str, Any], ip: str = "10.8.1.2", phase: str = "Running") -> dict[str, Any]:
    return {
        "metadata": {"namespace": "ns", "name": "web-0"},
        "spec": {"containers": [{"name": "main", "ports": list(ports)}]},
        "status": {"podIP": ip, "phase": phase},
    }


def test_a_host_port_forwards_to_its_container_port() -> None:
    port = {"containerPort": 80, "hostPort": 8080}
    elsewhere = {"containerPort": 53, "hostPort": 53, "protocol": "UDP", "hostIP": "127.0.0.1"}
    found = rules.of_host_ports([pod(port, elsewhere, {"containerPort": 9})], "10.8.1.1")
    assert {frontend: rule.backends for frontend, rule in found.items()} == {
        Frontend("10.8.1.1", 8080, "TCP"): (Backend("10.8.1.2", 80),),
        Frontend("127.0.0.1", 53, "UDP"): (Backend("10.8.1.2", 53),),
    }


def test_finished_and_host_network_pods_need_no_host_port_rule() -> None:
    port = {"containerPort": 80, "hostPort": 80}
    assert rules.of_host_ports([pod(port, phase="Failed")], "10.8.1.1") == {}
    assert rules.of_host_ports([pod(port, ip="10.8.1.1")], "10.8.1.1") == {}
