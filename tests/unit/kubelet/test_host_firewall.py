"""What a pod can reach on a host that has a firewall. Each test has its own network namespace."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from patience import seconds

from cluster.engine.sandboxes import namespaces
from cluster.engine.sandboxes.pod_networks import PodNetworks, release_all
from cluster.engine.system import linux
from cluster.kubelet.network import node_network, ray_firewall
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.netfilter import command
from cluster.netfilter.families import V4, V6
from cluster.netfilter.rtnetlink import LOOPBACK, Netlink

pytestmark = pytest.mark.needs("pod-networks")
NODE = NodeNetwork("10.16.1.0/24", "10.17.0.0/16", "10.16.0.0/15")
HOST, GATEWAY, SERVICE = "192.0.2.1", "10.16.1.1", "10.17.0.10"
POD, NEIGHBOUR, REMOTE = "10.16.1.2", "10.16.1.3", "192.0.2.2"
REJECT = "-p tcp -j REJECT --reject-with tcp-reset"


class Host:
    """A host with two pods and a link to another host, each in a network namespace."""

    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory, self._cleanup = str(directory), cleanup
        with Netlink() as netlink:
            netlink.set_up(LOOPBACK)
            netlink.add_address(HOST, LOOPBACK)
        node_network.set_up(self.directory, NODE)
        self._networks = PodNetworks(self.directory, [GATEWAY], 1500)
        cleanup.callback(release_all, self.directory)
        for address in (POD, NEIGHBOUR, REMOTE):
            asyncio.run(self._networks.attach(address, [address], {}))

    def _socket_at(self, address: str) -> socket.socket:
        with ThreadPoolExecutor(1) as thread:
            if path := self._networks.path(address):
                thread.submit(linux.setns, path).result()
            return self._cleanup.enter_context(thread.submit(socket.socket).result())

    def listen(self, address: str, port: int) -> None:
        listener = self._socket_at(address)
        listener.bind((address, port))
        listener.listen()

    def reachable(self, port: int) -> set[str]:
        """Return the addresses at which the first pod can connect to a port."""
        reached = set()
        for address in (HOST, GATEWAY, SERVICE, NEIGHBOUR, REMOTE):
            client = self._socket_at(POD)
            client.settimeout(seconds(5))
            if client.connect_ex((address, port)) == 0:
                reached.add(address)
        return reached


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with contextlib.ExitStack() as cleanup:
        original = cleanup.enter_context(open(namespaces.OWN))
        linux.unshare(linux.CLONE_NEWNET)
        cleanup.callback(linux.setns, linux.path_of(original.fileno()))
        Path("/proc/sys/net/ipv4/icmp_ratemask").write_text("0")
        yield Host(tmp_path, cleanup)


def iptables(arguments: str) -> str:
    return command.output("iptables", "-w", *arguments.split())


def test_a_closed_port_of_the_host_is_closed_to_pods_at_every_address(host: Host) -> None:
    host.listen("0.0.0.0", 22)
    host.listen(SERVICE, 53)
    assert host.reachable(22) == {HOST, GATEWAY, SERVICE}
    iptables(f"-A INPUT {REJECT}")
    assert host.reachable(22) == set()
    assert host.reachable(53) == {SERVICE}


def test_flushed_rules_return_and_leave_the_hosts_forwarding_rules_in_effect(host: Host) -> None:
    for address, port in ((NEIGHBOUR, 25), (REMOTE, 25), (REMOTE, 80)):
        host.listen(address, port)
    command.output("nft", "flush", "ruleset")
    for change in ("-F", "-P FORWARD DROP", f"-A FORWARD {REJECT} --dport 25"):
        iptables(change)
    node_network.restore_rules(NODE)
    assert host.reachable(25) == {NEIGHBOUR}
    assert host.reachable(80) == {REMOTE}
    assert "masquerade" in command.output("nft", "list", "table", "ip", NODE.table)


def test_only_the_nodes_own_rules_are_replaced_and_removed(host: Host) -> None:
    current = sorted(iptables("-S").splitlines())
    iptables("-F")
    for match in ("INPUT -s", "FORWARD -s", "FORWARD -d"):  # The rules of raykube 0.2.
        iptables(f"-I {match} {NODE.pod_cidr} -j ACCEPT")
    for _ in range(2):
        node_network.set_up(host.directory, NODE)
        assert sorted(iptables("-S").splitlines()) == current
    iptables(of_administrator := f"-A INPUT -s {NODE.pod_cidr} -j ACCEPT")
    node_network.clear(host.directory)
    assert [line for line in iptables("-S").splitlines() if "-j" in line] == [of_administrator]


def test_firewalld_forwards_for_pods_and_opens_only_its_listed_ports(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, calls = tmp_path / "firewall-cmd", tmp_path / "calls"
    program.write_text(f'#!/bin/sh\necho "$@" >> {calls}\necho 6443/tcp 30-40/udp\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for address, port in (("0.0.0.0", 22), (HOST, 6443), (SERVICE, 53)):
        host.listen(address, port)
    node_network.restore_rules(NODE)
    assert [host.reachable(port) for port in (22, 6443, 53)] == [set(), {HOST}, {SERVICE}]
    node_network.clear(host.directory)
    assert [line for line in calls.read_text().splitlines() if "trusted" in line] == [
        f"-q --zone=trusted --{change}-source={NODE.pod_cidr}" for change in ("add", "remove")
    ]
    assert "raykube" not in command.output("nft", "list", "tables")


def test_rays_ports_are_closed_on_every_host_but_not_on_pods_and_services(host: Host) -> None:
    listeners = {6379: ("0.0.0.0", REMOTE, NEIGHBOUR), 11211: (HOST, SERVICE), 80: (HOST, REMOTE)}
    for port, addresses in listeners.items():
        for address in addresses:
            host.listen(address, port)
    ports = [(6379, 6379), (10002, 19999), (12000, 12000)]
    ray_firewall.install(NODE, [HOST, REMOTE], ports, shares_host=True, has_changed=False)
    assert [*map(host.reachable, listeners)] == [{NEIGHBOUR}, {SERVICE}, {HOST, REMOTE}]
    iptables(f"-t nat -A PREROUTING -d {SERVICE} -j DNAT --to {NEIGHBOUR}")
    assert host.reachable(6379) == {NEIGHBOUR, SERVICE}
    node_network.clear(host.directory)
    assert "raykube" not in command.output("nft", "list", "tables")


@pytest.mark.usefixtures("host")
def test_a_table_is_found_only_by_its_name_and_family() -> None:
    for family, other in ((V4, V6), (V6, V4)):
        command.replace_table("example", "", family)
        assert command.has_table("example", family)
        assert not command.has_table("example", other)
        assert not command.has_table("exam", family)
        command.delete_table("example", family)
