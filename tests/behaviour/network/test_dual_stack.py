"""Services with IPv6 addresses: the cases of `test_services` that differ from IPv4."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import pytest
from lab import (
    BALANCERS,
    MACHINE_IPV6,
    OUTSIDE_IPV6,
    Services,
    endpoints,
    ipv6,
    service,
    udp_client,
)
from patience import eventually
from test_services import is_refused, reached, said, sticky

from capabilities import NOT_APPLICABLE
from cluster.machinery.ip_families import of_service
from cluster.netfilter import neighbours

SERVICE, SERVICE_IPV6, NODE_PORT = "10.17.0.5", "fd00:17::5", 30080
NODES_IPV6 = ("fd00:16::101", "fd00:16::201")
BOTH = {"clusterIPs": [SERVICE, SERVICE_IPV6]}


@pytest.fixture(scope="module")
def pods(dual_stack: Services) -> tuple[str, str]:
    """The IPv6 addresses of pods of two nodes."""
    return ipv6(dual_stack.lab.pod("node-0", 2)), ipv6(dual_stack.lab.pod("node-1", 2))


@pytest.fixture(autouse=True)
def _no_change_fails(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert "rewriting all rules" not in caplog.text


@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
def test_a_service_is_reachable_at_both_addresses(
    dual_stack: Services, pods: tuple[str, str], protocol: str
) -> None:
    ipv4 = ("10.16.1.2", "10.16.2.2")
    wanted = service(SERVICE, protocol, **BOTH)
    assert of_service(wanted) == [SERVICE, SERVICE_IPV6]
    slices = (endpoints(*each, protocol=protocol) for each in (ipv4, pods))
    dual_stack.apply(wanted, *slices)
    for client in (*pods, "machine"):
        assert reached(dual_stack, client, SERVICE, protocol=protocol) == set(ipv4)
        assert reached(dual_stack, client, SERVICE_IPV6, protocol=protocol) == set(pods)


def test_node_ports_are_reachable_at_nodes_the_host_and_localhost(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    dual_stack.apply(service(SERVICE_IPV6, port={"nodePort": NODE_PORT}), endpoints(*pods))
    for address in (*NODES_IPV6, MACHINE_IPV6):
        for client in (*pods, "machine", "outside"):
            assert reached(dual_stack, client, address, NODE_PORT) == set(pods)
    assert reached(dual_stack, "machine", "::1", NODE_PORT) == set(pods)


def test_client_addresses_are_preserved(dual_stack: Services, pods: tuple[str, str]) -> None:
    if dual_stack.mode == "userspace":
        pytest.skip(NOT_APPLICABLE + "the userspace proxy connects from the node")
    one, other = pods
    dual_stack.apply(service(SERVICE_IPV6, port={"nodePort": NODE_PORT}), endpoints(one))
    assert dual_stack.lab.ask(other, SERVICE_IPV6, 80) == (one, other)
    assert dual_stack.lab.ask("outside", MACHINE_IPV6, NODE_PORT) == (one, OUTSIDE_IPV6)


def test_a_service_without_endpoints_refuses_at_once(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    dual_stack.apply(service(SERVICE_IPV6), endpoints(*pods, ready=False))
    for client in (*pods, "machine"):
        assert is_refused(dual_stack, client, SERVICE_IPV6)


def test_session_affinity_keeps_a_client_on_one_pod(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    wanted = service(SERVICE_IPV6, port={"nodePort": NODE_PORT}, **sticky())
    dual_stack.apply(wanted, endpoints(*pods))
    for client in (*pods, "outside"):
        (stays,) = reached(dual_stack, client, MACHINE_IPV6, NODE_PORT)
        assert reached(dual_stack, client, SERVICE_IPV6) == {stays}


def test_an_active_udp_client_moves_off_a_deleted_pod(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    one, other = pods
    wanted = service(SERVICE_IPV6, "UDP")
    dual_stack.apply(wanted, endpoints(one, protocol="UDP"))
    with dual_stack.lab.at(other, partial(udp_client, SERVICE_IPV6, 80)) as client:
        assert said(client) == one
        dual_stack.apply(wanted, endpoints(other, protocol="UDP"))
        eventually(lambda: said(client) == other)


def test_a_local_traffic_policy_uses_only_node_local_endpoints(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    local = {"internalTrafficPolicy": "Local", "externalTrafficPolicy": "Local"}
    wanted = service(SERVICE_IPV6, port={"nodePort": NODE_PORT}, **local)
    dual_stack.apply(wanted, endpoints(*pods))
    for pod, node in zip(pods, NODES_IPV6, strict=True):
        assert reached(dual_stack, pod, SERVICE_IPV6) == {pod}
        assert reached(dual_stack, "outside", node, NODE_PORT) == {pod}
    dual_stack.apply(wanted, endpoints(pods[1]))
    assert is_refused(dual_stack, pods[0], SERVICE_IPV6)
    assert is_refused(dual_stack, "outside", NODES_IPV6[0], NODE_PORT)


def test_load_balancer_source_ranges_are_enforced(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    """Ranges of the other IP family have no effect."""
    balanced = {"loadBalancer": {"ingress": [{"ip": "fd00:77::8"}]}}
    ranges = ["192.0.2.0/24", "fd00:99::/64", f"{OUTSIDE_IPV6}/128"]
    wanted = service(SERVICE_IPV6, loadBalancerSourceRanges=ranges, status=balanced)
    dual_stack.apply(wanted, endpoints(*pods))
    assert reached(dual_stack, "outside", "fd00:77::8") == set(pods)
    with pytest.raises(OSError, match=r"timed out|reset"):
        dual_stack.lab.ask(pods[0], "fd00:77::8", 80, patience_s=0.2)


def test_other_hosts_reach_a_load_balancer_while_it_exists(
    dual_stack: Services, pods: tuple[str, str]
) -> None:
    address = "fd00:52::8"
    balanced = {"loadBalancer": {"ingress": [{"ip": address}]}}
    dual_stack.apply(service(SERVICE_IPV6, status=balanced), endpoints(*pods))

    async def set_proxied(*wanted: str) -> None:
        neighbours.set_proxied(wanted, [BALANCERS])

    dual_stack.lab.run(set_proxied(SERVICE_IPV6, address))
    assert reached(dual_stack, "outside", address) == set(pods)
    dual_stack.lab.run(set_proxied())
    with pytest.raises(OSError, match=r"timed out|No route"):
        dual_stack.lab.ask("outside", "fd00:52::9", 80, patience_s=0.2)
