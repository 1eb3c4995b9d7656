"""The CIDRs, routes and overlay peers of node networks."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
import threading
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from importlib import import_module
from ipaddress import IPv6Network
from pathlib import Path
from typing import Any

import pytest
from patience import eventually, seconds

from actors.seams import system_seams
from cluster.engine.interface.containers import ContainerSpec, PodSandbox
from cluster.engine.runtime import ProcessRuntime
from cluster.engine.sandboxes import namespaces
from cluster.engine.sandboxes.pod_networks import PodNetworks, gateways, release_all
from cluster.engine.system import linux
from cluster.kubelet.network import node_network, overlay
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.kubelet.network.reconciler import NetworkReconciler
from cluster.kubelet.runtimes import power_loss, reap
from cluster.netfilter import (
    command,
    host_resolver,
    host_routes,
    interfaces,
    iptables,
    neighbours,
    routing,
)
from cluster.netfilter.held_addresses import HeldAddresses
from cluster.netfilter.iptables import Hook
from cluster.netfilter.objects import Objects
from cluster.netfilter.rtnetlink import LOOPBACK, Netlink, Route
from cluster.proxy import modes

FIRST = NodeNetwork("10.16.1.0/24", "10.17.0.0/16", "10.16.0.0/15")
SECOND = NodeNetwork("10.16.2.0/24", "10.17.0.0/16", "10.16.0.0/15")


def apart(work: Callable[[], None]) -> None:
    """Run `work` in a temporary network namespace."""
    failures: list[BaseException] = []

    def run() -> None:
        try:
            linux.unshare(linux.CLONE_NEWNET)
            with Netlink() as own:
                own.set_up(LOOPBACK)
            work()
        except BaseException as failure:
            failures.append(failure)

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    if failures:
        raise failures[0]


def node(name: str, pods: str, address: str) -> dict[str, object]:
    addresses = [{"type": "InternalIP", "address": address}] if address else []
    return {
        "metadata": {"name": name},
        "spec": {"podCIDR": pods},
        "status": {"addresses": addresses},
    }


def test_tunnel_peers_are_the_nodes_of_other_hosts() -> None:
    nodes = [
        node("here", "10.16.1.0/24", "192.0.2.1"),
        node("also-here", "10.16.2.0/24", "192.0.2.1"),
        node("there", "10.16.3.0/24", "192.0.2.2"),
        node("not-yet", "10.16.4.0/24", ""),
    ]
    assert overlay.far_ends(nodes, "192.0.2.1") == {"10.16.3.0/24": "192.0.2.2"}
    both = ["10.16.3.0/24", "fd00::300/120"]
    nodes[2]["spec"] = {"podCIDR": both[0], "podCIDRs": both}
    assert overlay.far_ends(nodes, "192.0.2.1") == dict.fromkeys(both, "192.0.2.2")


@pytest.mark.needs("pod-networks")
def test_nodes_on_one_host_are_added_and_removed_independently(tmp_path: Path) -> None:
    """Invariant: Changes to the host's network are recorded first, and can be undone without
    affecting other nodes.

    Implemented in `network.node_network`.
    """
    first, second = str(tmp_path / "1"), str(tmp_path / "2")
    os.mkdir(first)
    os.mkdir(second)

    def ranges() -> set[str]:
        return {str(route.to) for route in host_routes.table()}

    def work() -> None:
        for _ in range(2):  # a kubelet that starts again
            node_network.set_up(first, FIRST)
        node_network.set_up(second, SECOND)
        assert ranges() == {"10.16.1.0/24", "10.16.2.0/24"}
        node_network.clear(first)
        node_network.clear(first)
        assert ranges() == {"10.16.2.0/24"}
        node_network.clear(second)
        assert ranges() == set()

    apart(work)


@pytest.mark.needs("pod-networks", "nft")
def test_rules_of_other_components_are_removed_on_node_removal_and_power_off(
    tmp_path: Path,
) -> None:
    def tables() -> list[str]:
        listed = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True)
        return [line for line in listed.stdout.splitlines() if "for-services" in line]

    def work() -> None:
        node_network.set_up(str(tmp_path), replace(FIRST, tables=["for-services"]))
        for end in (reap.power_off, node_network.clear):
            assert command.run("nft", "add", "table", "ip", "for-services") == ""
            assert tables()
            end(str(tmp_path))
            assert not tables()

    apart(work)


@pytest.mark.needs("pod-networks")
def test_a_proxy_mode_cleans_up_after_its_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "demo.py").write_text("removed = []\nclean_up = removed.append\n")
    monkeypatch.setattr(modes, "__path__", [*modes.__path__, str(tmp_path)])

    def work() -> None:
        wanted = replace(FIRST, tables=["for-services"], cleanup=modes.cleanup("demo"))
        node_network.set_up(str(tmp_path), wanted)
        node_network.clear(str(tmp_path))

    apart(work)
    assert import_module(f"{modes.__name__}.demo").removed == ["for-services"]


@pytest.mark.needs("pod-networks", "iptables")
def test_removing_a_node_removes_only_its_own_chains(tmp_path: Path) -> None:
    """This includes chains that are no longer recorded anywhere."""

    def saved() -> list[str]:
        listed = subprocess.run(["iptables-save", "-t", "nat"], capture_output=True, text=True)
        return [line for line in listed.stdout.splitlines() if not line.startswith("#")]

    def chains(owner: str) -> str:
        own = iptables.prefix(owner)
        rules = Objects(chains={f"nat/{own}ONE": (f"-j {own}TWO",), f"nat/{own}TWO": ()})
        return iptables.creation("", own, rules, [Hook("nat", "PREROUTING", f"{own}ONE")])

    def work() -> None:
        assert command.run(*command.RESTORE, text=chains("another")) == ""
        before = saved()
        node_network.set_up(str(tmp_path), replace(FIRST, tables=["for-services"]))
        assert command.run(*command.RESTORE, text=chains("for-services")) == ""
        assert saved() != before
        node_network.clear(str(tmp_path))
        assert saved() == before

    apart(work)


@pytest.mark.needs("pod-networks")
def test_removing_a_node_removes_only_its_own_addresses(tmp_path: Path) -> None:
    def held() -> set[str]:
        return {address for _, address in interfaces.addresses()} - {"127.0.0.1", "10.16.1.1"}

    def work() -> None:
        node_network.set_up(str(tmp_path), FIRST)
        one, other = HeldAddresses(FIRST.pod_cidr), HeldAddresses(SECOND.pod_cidr)
        one.keep({"203.0.113.7", "203.0.113.8", "10.17.0.5", "10.16.1.1"})
        other.keep({"203.0.113.9"})
        assert held() == {"203.0.113.7", "203.0.113.8", "203.0.113.9"}
        again = HeldAddresses(FIRST.pod_cidr)
        again.keep({"203.0.113.7"})
        assert held() == {"203.0.113.7", "203.0.113.9"}
        node_network.clear(str(tmp_path))
        assert held() == {"203.0.113.9"}

    apart(work)


@pytest.mark.needs("pod-networks")
def test_removal_is_idempotent_and_failures_are_reported() -> None:
    def work() -> None:
        with Netlink() as own:
            own.remove_link("nobody0")
            own.remove_route(Route("10.1.0.0/16", kind="unreachable"))
            own.remove_address("10.1.0.1", LOOPBACK)
            with pytest.raises(OSError, match="No such device"):
                own.index("nobody0")
            with pytest.raises(OSError, match="unreachable"):
                own.add_route(Route("10.2.0.0/16", gateway="10.1.0.1"))

    apart(work)


@pytest.mark.needs("pod-networks")
@pytest.mark.parametrize("isolation", ["root", "plain"])
def test_containers_join_the_pod_network_at_every_isolation_level(
    tmp_path: Path, isolation: str
) -> None:
    async def links_of_a_container() -> list[str]:
        data_dir = str(tmp_path / "node")
        runtime = ProcessRuntime(data_dir, networks=PodNetworks(data_dir, ["10.16.1.1"], 1450))
        await runtime.start(lambda _uid: None)
        runtime.isolation = isolation
        await runtime.run_pod(PodSandbox("uid-1", addresses=["10.16.1.2"]))
        log = tmp_path / "log"
        command = ["sh", "-c", "cut -d: -f1 /proc/net/dev | tail -n +3"]
        wanted = ContainerSpec("uid-1", "main", 0, "id-1", command, dict(os.environ), str(log))
        await runtime.run(wanted)
        assert await runtime.wait("id-1", 20)
        await runtime.remove_pod("uid-1")
        await runtime.stop()
        return sorted(line.split()[-1] for line in log.read_text().splitlines())

    def work() -> None:
        with Netlink() as own:
            own.add_address("10.16.1.1", LOOPBACK)
        assert asyncio.run(links_of_a_container()) == ["eth0", "lo"]

    apart(work)


def bound_in(path: str, address: str) -> socket.socket:
    """A datagram socket of a pod."""
    linux.setns(path)
    made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    made.bind((address, 8080))
    made.settimeout(0.5)
    return made


@pytest.mark.needs("pod-networks", "ipv6")
def test_pods_of_two_nodes_reach_each_other_by_ipv6_at_once(tmp_path: Path) -> None:
    """Neither end has to ask for the other's hardware address first."""
    ranges = ("10.16.1.0/24,fd00:16::100/120", "10.16.2.0/24,fd00:16::200/120")
    common = "10.17.0.0/16,fd00:17::/112", "10.16.0.0/15,fd00:16::/112,fd00:17::/112"
    pods = (("10.16.1.2", "fd00:16::102"), ("10.16.2.2", "fd00:16::202"))

    async def made_pods() -> list[socket.socket]:
        found = []
        for own, addresses in zip(ranges, pods, strict=True):
            data_dir = str(tmp_path / addresses[0])
            os.mkdir(data_dir)
            node_network.set_up(data_dir, NodeNetwork(own, *common))
            networks = PodNetworks(data_dir, gateways(own), 1450)
            await networks.attach("uid", addresses, {})
            socket_of = partial(bound_in, networks.path("uid"), addresses[1])
            found.append(await namespaces.apart(socket_of))
        return found

    def work() -> None:
        here, there = asyncio.run(made_pods())
        try:
            with here, there:

                def sent() -> Any:  # Retry: the kernel drops packets until a new link is up.
                    here.sendto(b"hello", (pods[1][1], 8080))
                    return there.recvfrom(10)

                assert eventually(sent) == (b"hello", (pods[0][1], 8080, 0, 0))
        finally:
            for addresses in pods:
                reap.reap(str(tmp_path / addresses[0]))
        assert not [route for route in host_routes.table_ipv6() if "fd00" in str(route.to)]
        assert "fd00" not in command.run("sh", "-c", "ip -6 address >&2; exit 1")

    apart(work)


@pytest.mark.needs("pod-networks", "ipv6")
def test_a_host_keeps_accepting_router_advertisements(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """By default the kernel ignores router advertisements once forwarding is enabled."""
    way_out = host_routes.HostRoute("up0", IPv6Network("::/0"), is_advertised=True)
    monkeypatch.setattr(host_routes, "table_ipv6", lambda: [way_out])

    def work() -> None:
        here = os.open(namespaces.OWN, os.O_RDONLY | os.O_CLOEXEC)
        with Netlink() as own:
            own.add_pair("up0", "up1", here, 1500)
        os.close(here)
        node_network.set_up(str(tmp_path), replace(FIRST, pod_cidr=",".join(pods_on(1))))
        settings = Path("/proc/sys/net/ipv6/conf")
        told = {name: (settings / name / "accept_ra").read_text() for name in ("up0", "up1")}
        assert told == {"up0": "2\n", "up1": "1\n"}
        assert (settings / "all" / "forwarding").read_text() == "1\n"
        node_network.clear(str(tmp_path))

    apart(work)


@pytest.mark.needs("pod-networks", "ipv6")
def test_shared_host_state_is_removed_with_the_last_node(tmp_path: Path) -> None:
    pool, balanced, name_server = "fd00:52::8/125", "fd00:52::9", "fd00:17::a"

    def shared() -> set[str]:
        with Netlink() as own:
            answered = {address for address, _ in own.ndp_proxies()}
        return answered | {a for _, a in interfaces.addresses_ipv6() if a == name_server}

    def work() -> None:
        here = os.open(namespaces.OWN, os.O_RDONLY | os.O_CLOEXEC)
        with Netlink() as own:
            own.add_pair("up0", "up1", here, 1500)
            own.set_up(index := own.index("up0"))
            own.add_route(Route("fd00:52::/64", index=index))
        os.close(here)
        for number in (1, 2):
            (tmp_path / str(number)).mkdir()
            wanted = replace(
                FIRST,
                pod_cidr=",".join(pods_on(number)),
                cluster_cidr="10.16.0.0/15,fd00:16::/112",
                load_balancers=[pool],
                name_server=name_server,
            )
            node_network.set_up(str(tmp_path / str(number)), wanted)
        neighbours.set_proxied([balanced], [pool])
        node_network.clear(str(tmp_path / "1"))
        assert shared() == {balanced, name_server}
        node_network.clear(str(tmp_path / "2"))
        assert shared() == set()

    apart(work)


MACHINES = ("192.0.2.1", "192.0.2.2")


def pods_on(number: int) -> tuple[str, str]:
    """Return the pod CIDRs of the node on a host."""
    return f"10.16.{number}.0/24", f"fd00:16::{number}00/120"


def join(link: str, number: int) -> None:
    """Set up the network of a host with one node and one pod."""
    own, other = MACHINES[number - 1], MACHINES[2 - number]
    with Netlink() as machine:
        machine.set_up(LOOPBACK)
        machine.add_address(own, index := machine.index(link))
        machine.set_up(index)
        machine.add_route(Route(f"{other}/32", index=index, source=own))


async def pod_on(folder: Path, number: int, link: str) -> list[socket.socket]:
    join(link, number)
    data_dir, own = str(folder / str(number)), ",".join(pods_on(number))
    os.mkdir(data_dir)
    node_network.set_up(data_dir, NodeNetwork(own, "10.17.0.0/16", "10.16.0.0/15,fd00:16::/112"))
    overlay.make_link("over0", 16, MACHINES[number - 1])
    far = dict.fromkeys(pods_on(3 - number), MACHINES[2 - number])
    overlay.lead("over0", gateways(own), {}, far)
    networks = PodNetworks(data_dir, gateways(own), 1400)
    addresses = [f"10.16.{number}.2", f"fd00:16::{number}02"]
    await networks.attach("uid", addresses, {})
    path = networks.path("uid")
    return [await namespaces.apart(partial(bound_in, path, each)) for each in addresses]


@pytest.mark.needs("pod-networks", "ipv6")
def test_pods_of_two_hosts_reach_each_other_over_both_families(tmp_path: Path) -> None:
    held = str(tmp_path / "other")

    def other(machine: int) -> list[socket.socket]:
        """Create a second host, linked to the network namespace `machine`."""
        linux.unshare(linux.CLONE_NEWNET)
        namespaces.hold(held)
        with Netlink() as own:
            own.add_pair("eth0", "out0", machine, 1500)
        return asyncio.run(pod_on(tmp_path, 2, "eth0"))

    def work() -> None:
        machine = os.open(namespaces.OWN, os.O_RDONLY | os.O_CLOEXEC)
        try:
            there = asyncio.run(namespaces.apart(partial(other, machine)))
            here = asyncio.run(pod_on(tmp_path, 1, "out0"))
            for mine, theirs in zip(here, there, strict=True):
                with mine, theirs:
                    theirs.settimeout(seconds())
                    mine.sendto(b"hello", theirs.getsockname()[:2])
                    assert theirs.recvfrom(10)[1][:2] == mine.getsockname()[:2]
        finally:
            os.close(machine)
            for number in (1, 2):
                release_all(str(tmp_path / str(number)))
            namespaces.release(held)

    apart(work)


def test_a_host_responds_at_load_balancer_addresses() -> None:
    pool = replace(FIRST, load_balancers=["192.0.2.8/29"])
    answered = [route.to for route in pool.routes if route.kind == "local"]
    assert answered == ["10.17.0.0/16", "192.0.2.8/29"]


POD = ["10.16.1.2", "fd00:16::102"]
DUAL = NodeNetwork(
    ",".join(pods_on(1)),
    "10.17.0.0/16,fd00:17::/112",
    "10.16.0.0/15,fd00:16::/112,fd00:17::/112",
    name_server="fd00:17::a",
)
Scenario = Callable[[NetworkReconciler, PodNetworks], Awaitable[None]]


def shell(script: str) -> str:
    return command.output("sh", "-ec", script)


@pytest.fixture
def on_a_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[Scenario], None]:
    """Run a scenario on a host with an uplink, a node, a pod and an offline pod."""
    monkeypatch.setattr(host_resolver, "FILES", [tmp_path / "resolv.conf"])

    async def run(scenario: Scenario) -> None:
        shell("ip link add up0 up type veth peer name up1; ip link set up1 up")
        shell("ip address add 192.0.2.1/24 dev up0; ip route add default via 192.0.2.254")
        node_network.set_up(str(tmp_path), DUAL)
        networks = PodNetworks(str(tmp_path), gateways(DUAL.pod_cidr), 1450)
        pods = {"uid": POD, "offline": ["10.16.1.3", "fd00:16::103"]}
        try:
            for uid, addresses in pods.items():
                await networks.attach(uid, addresses, {}, is_offline=uid == "offline")
            reconciler = NetworkReconciler(system_seams(), str(tmp_path), DUAL, lambda: pods)
            await reconciler.reconcile()
            assert reconciler.findings == []
            await scenario(reconciler, networks)
            assert networks.link("offline") not in shell("ip link")
        finally:
            release_all(str(tmp_path))

    return lambda scenario: apart(lambda: asyncio.run(run(scenario)))


def round_trip(pod: socket.socket) -> bool:
    """Exchange a packet between a pod and the address of the cluster's DNS."""
    with socket.socket(pod.family, socket.SOCK_DGRAM) as server:
        server.settimeout(0.2)
        server.bind(("10.17.0.10" if pod.family == socket.AF_INET else DUAL.name_server, 53))
        pod.sendto(b"ping", server.getsockname())
        server.sendto(*server.recvfrom(10))
        return pod.recv(10) == b"ping"


@pytest.mark.needs("pod-networks", "ipv6")
@pytest.mark.parametrize(
    "change",
    [
        "echo 0 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding",
        "ip route del 10.16.1.2",
        "ip route del local 10.17.0.0/16 dev lo table local",
        "ip address del 10.16.1.1/32 dev lo; ip address del fd00:17::a/128 dev lo",
        "ip link set LINK down",
        "ip link del LINK",
    ],
)
def test_a_node_restores_what_another_program_removes(on_a_host: Any, change: str) -> None:
    async def scenario(reconciler: NetworkReconciler, networks: PodNetworks) -> None:
        with contextlib.closing(routing.Changes()) as changes:
            shell(change.replace("LINK", networks.link("uid")))
            assert changes.take()
        await reconciler.reconcile()
        [finding] = reconciler.findings
        assert finding["message"].startswith("restored")
        assert shell("cat /proc/sys/net/ipv?/conf/all/forwarding").split() == ["1", "1"]
        for address in POD:
            with await namespaces.apart(partial(bound_in, networks.path("uid"), address)) as pod:
                eventually(partial(round_trip, pod))

    on_a_host(scenario)


@pytest.mark.needs("pod-networks", "ipv6")
def test_source_routing_does_not_divert_responses_to_pods(on_a_host: Any, tmp_path: Path) -> None:
    async def scenario(reconciler: NetworkReconciler, networks: PodNetworks) -> None:
        assert "10.16" not in shell("ip rule")
        route = f"ip route get {POD[0]} from 192.0.2.1"
        for table in (30400, 30401):  # The kernel puts each new rule before ours.
            shell(f"ip route add default via 192.0.2.254 table {table}")
            shell(f"ip rule add from 192.0.2.1 table {table}")
            assert "up0" in shell(route)
            await reconciler.reconcile()
            assert networks.link("uid") in shell(route)
            assert shell("ip rule").count("10.16") == 1
        shell("ip rule add to 10.16.0.0/15 table main priority 40000")
        node_network.clear(str(tmp_path))
        await reconciler.reconcile()
        assert shell("ip rule show to 10.16.0.0/15").startswith("40000:")

    on_a_host(scenario)


@pytest.mark.needs("pod-networks", "ipv6")
def test_conflicts_are_reported_while_they_last(on_a_host: Any, tmp_path: Path) -> None:
    servers = tmp_path / "resolv.conf"
    forwarding = "/proc/sys/net/ipv4/conf/up0/forwarding"
    cases = {
        "10.17.0.0/16": ("ip route add 10.17.0.0/16 dev up0", "ip route del 10.17.0.0/16"),
        "in table 52": ("ip route add 10.16.9.0/24 dev up0 table 52", "ip route flush table 52"),
        "name server 10.17.0.10": (f"echo nameserver 10.17.0.10 >{servers}", f"rm {servers}"),
        "off for up0": (f"echo 0 >{forwarding}", f"echo 1 >{forwarding}"),
        "rule 0": (
            "ip route add default dev up0 table 7; ip rule add pref 0 table 7",
            "ip rule del table 7",
        ),
    }

    async def scenario(reconciler: NetworkReconciler, _networks: PodNetworks) -> None:
        for cause, (change, remedy) in cases.items():
            shell(change)
            await reconciler.reconcile()
            [finding] = reconciler.findings
            assert cause in finding["message"]
            shell(remedy)
            await reconciler.reconcile()
            assert reconciler.findings == []

    on_a_host(scenario)


@pytest.mark.needs("pod-networks", "ipv6")
def test_links_have_addresses_that_udev_keeps(on_a_host: Any) -> None:
    async def scenario(_reconciler: NetworkReconciler, networks: PodNetworks) -> None:
        overlay.make_link("over0", 16, MACHINES[0])
        for link in (networks.link("uid"), "over0"):
            read = f"mount -n -t sysfs sysfs /sys && cat /sys/class/net/{link}/addr_assign_type"
            assert shell(f"unshare --mount sh -c '{read}'").strip() == "3"  # NET_ADDR_SET

    on_a_host(scenario)


@pytest.mark.needs("pod-networks")
def test_an_overlay_moves_from_a_port_that_is_in_use() -> None:
    def work() -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as other, Netlink() as host:
            other.bind(("", overlay.PORT))
            with pytest.raises(OSError, match="--overlay-port"):
                overlay.make_link("over0", 16, MACHINES[0])
            overlay.make_link("over0", 16, MACHINES[0], port=4799)
            assert host.overlay_port("over0") == 4799

    apart(work)


@pytest.mark.needs("pod-networks", "ipv6")
def test_faults_and_stopped_pods_are_not_repaired(on_a_host: Any, tmp_path: Path) -> None:
    async def scenario(reconciler: NetworkReconciler, networks: PodNetworks) -> None:
        assert power_loss.disconnect(str(tmp_path), "uid")
        eventually(lambda: "linkdown" in shell(f"ip -6 route show {POD[1]}"))
        await reconciler.reconcile()
        assert "NO-CARRIER" in shell(f"ip link show {networks.link('uid')}")
        await networks.detach("uid")
        eventually(lambda: networks.link("uid") not in shell("ip link"))
        await reconciler.reconcile()
        assert reconciler.findings == []

    on_a_host(scenario)


@pytest.mark.needs("pod-networks", "ipv6")
def test_the_link_that_a_power_cut_removes_is_not_restored(
    on_a_host: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new link would let the old namespace send its FINs, and block the next sandbox's link."""
    read_routes = routing.routes

    def cut_power_and_read_routes() -> Sequence[routing.TableRoute]:
        power_loss.mark(str(tmp_path), "uid")
        power_loss.remove_remains(str(tmp_path), "uid")
        return read_routes()

    async def scenario(reconciler: NetworkReconciler, networks: PodNetworks) -> None:
        monkeypatch.setattr(routing, "routes", cut_power_and_read_routes)
        await reconciler.reconcile()  # It lists the pods before the cut.
        assert networks.link("uid") not in shell("ip link")
        assert reconciler.findings == []

    on_a_host(scenario)
