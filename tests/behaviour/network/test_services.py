"""Service traffic between pods, their host and an external host, in every proxy mode."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from functools import partial

import pytest
from lab import MACHINE, OUTSIDE, Services, bound, endpoints, service, udp_client
from patience import eventually, seconds

from capabilities import NOT_APPLICABLE
from cluster.engine.sandboxes.pod_networks import gateway
from cluster.netfilter import command

SERVICE, NODE_PORT = "10.17.0.5", 30080
EXTERNAL, BALANCED = "203.0.113.7", "203.0.113.8"


@pytest.fixture(scope="module")
def pods(services: Services) -> tuple[str, str]:
    """Create one pod on each of two nodes."""
    return services.lab.pod("node-0", 2), services.lab.pod("node-1", 2)


@pytest.fixture(autouse=True)
def _no_change_fails(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Fail if an incremental update failed, which a rebuild of the table would hide."""
    yield
    assert "rewriting all rules" not in caplog.text


def reached(services: Services, client: str, address: str, port: int = 80, **how: str) -> set[str]:
    """Return the pods that respond to a client at this address."""
    return services.lab.responders(client, address, port, **how)


def is_refused(services: Services, client: str, address: str, port: int = 80) -> bool:
    with pytest.raises(OSError, match=r"refused|reset"):
        services.lab.ask(client, address, port)
    return True


@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
def test_every_endpoint_serves_clients_in_pods_and_on_the_host(
    services: Services, pods: tuple[str, str], protocol: str
) -> None:
    services.apply(service(SERVICE, protocol), endpoints(*pods, protocol=protocol))
    for client in (*pods, "machine"):
        assert reached(services, client, SERVICE, protocol=protocol) == set(pods)


def test_node_ports_are_reachable_at_nodes_the_host_and_localhost(
    services: Services, pods: tuple[str, str]
) -> None:
    services.apply(service(SERVICE, port={"nodePort": NODE_PORT}), endpoints(*pods))
    for address in ("10.16.1.1", "10.16.2.1", MACHINE):
        for client in (*pods, "machine", "outside"):
            assert reached(services, client, address, NODE_PORT) == set(pods)
    assert reached(services, "machine", "127.0.0.1", NODE_PORT) == set(pods)


def test_client_addresses_are_preserved(services: Services, pods: tuple[str, str]) -> None:
    if services.mode == "userspace":
        pytest.skip(NOT_APPLICABLE + "the userspace proxy connects from the node")
    one, other = pods
    services.apply(service(SERVICE, port={"nodePort": NODE_PORT}), endpoints(one))
    assert services.lab.ask(other, SERVICE, 80) == (one, other)
    assert services.lab.ask("outside", MACHINE, NODE_PORT) == (one, OUTSIDE)


def test_a_service_without_endpoints_refuses_at_once(
    services: Services, pods: tuple[str, str]
) -> None:
    wanted = service(SERVICE, port={"nodePort": NODE_PORT})
    services.apply(wanted, endpoints(*pods))
    assert reached(services, pods[0], SERVICE)
    services.apply(wanted, endpoints(*pods, ready=False))
    for client in (*pods, "machine"):
        assert is_refused(services, client, SERVICE)
    assert is_refused(services, "outside", MACHINE, NODE_PORT)


def test_session_affinity_lasts_until_its_timeout(
    services: Services, pods: tuple[str, str]
) -> None:
    wanted = service(SERVICE, **sticky())
    services.apply(wanted, endpoints(*pods))
    for client in (*pods, "machine"):
        (first,) = reached(services, client, SERVICE)
        (other,) = set(pods) - {first}
        services.apply(wanted, endpoints(other))
        assert reached(services, client, SERVICE) == {other}
        services.apply(wanted, endpoints(*pods))
        assert reached(services, client, SERVICE) == {other}
    services.apply(service(SERVICE, **sticky(time_s=1)), endpoints(*pods))
    visited = set()

    def has_moved() -> bool:
        """Session affinity expires only after this long without traffic."""
        time.sleep(1.1)
        visited.add(services.lab.ask(client, SERVICE, 80)[0])
        return visited == set(pods)

    eventually(has_moved)


def sticky(time_s: int = 10800) -> dict[str, object]:
    config = {"clientIP": {"timeoutSeconds": time_s}}
    return {"sessionAffinity": "ClientIP", "sessionAffinityConfig": config}


def test_session_affinity_is_the_same_across_nodes_and_addresses(
    services: Services, pods: tuple[str, str]
) -> None:
    wanted = service(SERVICE, port={"nodePort": NODE_PORT}, externalIPs=[EXTERNAL], **sticky())
    services.apply()  # Clear the session affinity left by other tests.
    services.apply(wanted, endpoints(*pods))
    for client in ("outside", *pods):
        (stays,) = reached(services, client, SERVICE)
        assert reached(services, client, EXTERNAL) == {stays}
        for node in ("10.16.1.1", "10.16.2.1", MACHINE):
            assert reached(services, client, node, NODE_PORT) == {stays}
    del wanted["spec"]["ports"][0]["nodePort"]
    services.apply(wanted, endpoints(*pods))
    assert reached(services, client, SERVICE) == {stays}


def test_an_active_udp_client_moves_off_a_deleted_pod(
    services: Services, pods: tuple[str, str]
) -> None:
    one, other = pods
    wanted = service(SERVICE, "UDP")
    services.apply(wanted, endpoints(one, protocol="UDP"))
    with services.lab.at(other, partial(udp_client, SERVICE, 80)) as client:
        assert said(client) == one
        services.apply(wanted, endpoints(other, protocol="UDP"))
        eventually(lambda: said(client) == other)


def said(client: socket.socket) -> str:
    client.send(b"?")
    return client.recv(100).decode().split()[0]


def test_a_local_traffic_policy_uses_only_node_local_endpoints(
    services: Services, pods: tuple[str, str]
) -> None:
    local = {"internalTrafficPolicy": "Local", "externalTrafficPolicy": "Local"}
    wanted = service(SERVICE, port={"nodePort": NODE_PORT}, **local)
    services.apply(wanted, endpoints(*pods))
    for pod in pods:
        node = gateway(f"{pod[:-1]}0/24")
        assert reached(services, pod, SERVICE) == {pod}
        assert reached(services, "outside", node, NODE_PORT) == {pod}
    assert reached(services, "outside", MACHINE, NODE_PORT) == set(pods)
    services.apply(wanted, endpoints(pods[1]))
    assert is_refused(services, pods[0], SERVICE)
    assert is_refused(services, "outside", "10.16.1.1", NODE_PORT)
    assert reached(services, "outside", MACHINE, NODE_PORT) == {pods[1]}


def test_a_node_without_endpoints_does_not_forward_pods_to_a_host_process(
    services: Services, pods: tuple[str, str]
) -> None:
    if services.mode == "userspace":
        pytest.skip(NOT_APPLICABLE + "its sockets keep programs from listening there")
    services.lab.serve("machine", "0.0.0.0", 80)
    services.apply(service(SERVICE, internalTrafficPolicy="Local"), endpoints(pods[1]))
    assert reached(services, pods[1], SERVICE) == {pods[1]}
    assert reached(services, "machine", SERVICE) == {pods[1]}
    assert is_refused(services, pods[0], SERVICE)


def test_terminating_endpoints_serve_when_there_are_no_others(
    services: Services, pods: tuple[str, str]
) -> None:
    one, other = pods
    going = endpoints(one, ready=False, serving=True, terminating=True)
    services.apply(service(SERVICE), going, endpoints(other))
    assert reached(services, other, SERVICE) == {other}
    services.apply(service(SERVICE), going)
    assert reached(services, other, SERVICE) == {one}


def test_a_host_process_can_be_an_endpoint(services: Services, pods: tuple[str, str]) -> None:
    services.lab.serve("machine", "10.16.1.1", 8080)
    services.apply(service(SERVICE, port={"nodePort": NODE_PORT}), endpoints("10.16.1.1"))
    for client in (*pods, "machine"):
        assert reached(services, client, SERVICE) == {"10.16.1.1"}
    assert reached(services, "outside", MACHINE, NODE_PORT) == {"10.16.1.1"}


def balanced(**entry: str) -> dict[str, object]:
    """The status of a Service that a load balancer has given the address BALANCED."""
    return {"status": {"loadBalancer": {"ingress": [{"ip": BALANCED} | entry]}}}


def test_external_ips_route_to_the_service(services: Services, pods: tuple[str, str]) -> None:
    wanted = service(SERVICE, externalIPs=[EXTERNAL], **balanced(ipMode="VIP"))
    services.apply(wanted, endpoints(*pods))
    for address in (EXTERNAL, BALANCED):
        for client in (*pods, "outside", "machine"):
            assert reached(services, client, address) == set(pods)
    services.apply(wanted)
    assert is_refused(services, "outside", EXTERNAL)


def test_load_balancer_source_ranges_are_enforced(
    services: Services, pods: tuple[str, str]
) -> None:
    ranges = ["192.0.2.0/24", f"{OUTSIDE}/32"]
    wanted = service(SERVICE, externalIPs=[EXTERNAL], loadBalancerSourceRanges=ranges, **balanced())
    services.apply(wanted, endpoints(*pods))
    assert reached(services, "outside", BALANCED) == set(pods)
    assert reached(services, pods[0], EXTERNAL) == set(pods)
    with pytest.raises(OSError, match=r"timed out|reset"):
        services.lab.ask(pods[0], BALANCED, 80, patience_s=0.2)


def test_a_load_balancer_in_proxy_mode_is_not_bypassed(
    services: Services, pods: tuple[str, str]
) -> None:
    """The load balancer's address belongs to an external server."""
    services.apply(service(SERVICE, **balanced(ip=OUTSIDE, ipMode="Proxy")), endpoints(*pods))
    services.lab.serve("outside", OUTSIDE, 80)
    assert reached(services, pods[0], OUTSIDE) == {OUTSIDE}


def test_a_local_external_policy_does_not_apply_to_cluster_clients(
    services: Services, pods: tuple[str, str]
) -> None:
    """For these clients it is as if traffic left the cluster and re-entered at any node."""
    local = {"externalTrafficPolicy": "Local", "externalIPs": [EXTERNAL], **balanced()}
    wanted = service(SERVICE, port={"nodePort": NODE_PORT}, **local)
    far = endpoints(*pods)
    far["endpoints"][1]["nodeName"] = "on another machine"
    services.apply(wanted, far)
    for address in (EXTERNAL, BALANCED):
        assert reached(services, "outside", address) == {pods[0]}
        for client in (*pods, "machine"):
            assert reached(services, client, address) == set(pods)
    assert reached(services, pods[0], "10.16.1.1", NODE_PORT) == set(pods)
    for client in (pods[0], "outside"):  # To another node's port, a pod counts as external.
        assert is_refused(services, client, "10.16.2.1", NODE_PORT)
    far["endpoints"] = far["endpoints"][1:]
    services.apply(wanted, far)
    assert reached(services, pods[0], EXTERNAL) == {pods[1]}
    assert is_refused(services, "outside", EXTERNAL)


def test_an_open_connection_outlives_the_last_endpoint(
    services: Services, pods: tuple[str, str]
) -> None:
    server = services.lab.at(pods[0], partial(bound, socket.SOCK_STREAM, pods[0], 8081))
    wanted, ready = service(SERVICE), endpoints(pods[0])
    ready["ports"][0]["port"] = 8081
    services.apply(wanted, ready)
    connect = partial(socket.create_connection, (SERVICE, 80), seconds(15))
    with server, services.lab.at(pods[1], connect) as client:
        answering, _ = server.accept()
        services.apply(wanted)
        assert is_refused(services, pods[1], SERVICE)
        with answering:
            client.sendall(b"still there")
            answering.settimeout(seconds(15))
            assert answering.recv(100) == b"still there"


@pytest.mark.needs("iptables")
def test_services_work_behind_a_default_deny_firewall(
    services: Services, pods: tuple[str, str]
) -> None:
    def policy(verdict: str) -> None:
        for chain in ("INPUT", "FORWARD"):
            told = partial(command.run, "iptables", "-w", "-P", chain, verdict)
            assert services.lab.at("machine", told) == ""

    services.apply(service(SERVICE, port={"nodePort": NODE_PORT}), endpoints(*pods))
    policy("DROP")
    try:
        for pod in pods:
            assert reached(services, pod, SERVICE) == set(pods)
            assert reached(services, pod, "10.16.1.1", NODE_PORT) == set(pods)
    finally:
        policy("ACCEPT")


@pytest.mark.needs("iptables")
def test_ports_published_by_other_programs_are_unaffected(
    services: Services, pods: tuple[str, str]
) -> None:
    """Publishes a port on the host with separate rules, as Docker does."""
    published = f"PREROUTING -d {MACHINE} -p tcp --dport 9999 -j DNAT --to {pods[0]}:8080"

    def told(verb: str) -> str:
        words = ("iptables", "-w", "-t", "nat", verb, *published.split())
        return services.lab.at("machine", partial(command.run, *words))

    services.apply(service(SERVICE, port={"nodePort": NODE_PORT}), endpoints(*pods))
    assert told("-A") == ""
    assert services.lab.ask("outside", MACHINE, 9999) == (pods[0], OUTSIDE)
    assert reached(services, "outside", MACHINE, NODE_PORT) == set(pods)
    assert told("-D") == ""


def test_a_service_may_have_very_many_endpoints(services: Services, pods: tuple[str, str]) -> None:
    slices = []
    for port in range(9000, 9020):
        slices.append(endpoints(*pods))
        slices[-1]["ports"][0]["port"] = port
        for pod in pods:
            services.lab.serve(pod, pod, port)
    services.apply(service(SERVICE), *slices)
    asked = {services.lab.ask(pods[0], SERVICE, 80)[0] for _ in range(2 * len(slices))}
    assert asked == set(pods)


def test_services_work_while_proxies_restart(services: Services, pods: tuple[str, str]) -> None:
    wanted = (service(SERVICE), endpoints(*pods))
    services.apply(*wanted)
    services.restart()
    if services.mode != "userspace":
        assert reached(services, pods[0], SERVICE) == set(pods)
    services.apply(*wanted)
    assert reached(services, pods[0], SERVICE) == set(pods)
