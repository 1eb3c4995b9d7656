"""Links of pods that are cut, slow, lossy, narrow or out of order, in the kernel."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest
from lab import NODES, OUTSIDE, Lab, Services, bound, endpoints, ipv6, node_of, service, udp_client
from patience import seconds

from actors.errors import ActorError
from actors.seams.randomness import seeded_randomness
from cluster.kubelet.network import availability, node_network
from cluster.kubelet.network.faults import PodLinkFaults
from cluster.netfilter import command

TRIAL = ("unshare", "--net", "iptables", "-t", "mangle", "-A", "INPUT", "-j", "NFQUEUE")
WHY_NOT = availability.why_not() or command.run(*TRIAL)
pytestmark = pytest.mark.skipif(bool(WHY_NOT), reason=WHY_NOT)
WITHOUT_IPV6 = availability.why_not_ipv6()
WEB, CLIENT, OTHER, SERVICE = "10.16.1.2", "10.16.2.2", "10.16.2.3", "10.17.0.5"
SEED = 1


class Links:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        for pod in (WEB, CLIENT, OTHER):
            lab.pod(node_of(pod), int(pod.rpartition(".")[2]))
        randomness = seeded_randomness(SEED)
        self.faults = {node: PodLinkFaults(lab.data_dir(node), randomness) for node in NODES}

    def do(self, work: Callable[[], Any]) -> Any:
        async def in_the_loop() -> Any:
            return work()

        return self.lab.run(in_the_loop())

    @contextlib.contextmanager
    def broken(self, pod: str, **settings: Any) -> Iterator[None]:
        undo = self.do(partial(self.faults[node_of(pod)].begin, {"pods": [pod], **settings}))
        try:
            yield
        finally:
            self.do(undo)

    def reaches(self, place: str, address: str, port: int = 8080) -> bool:
        return bool(self.lab.ask(place, address, port, patience_s=10))

    def is_cut(self, place: str, address: str, port: int = 8080) -> bool:
        with contextlib.suppress(TimeoutError):
            return not self.lab.ask(place, address, port, patience_s=0.05)
        return True

    @contextlib.contextmanager
    def datagrams(self, sender: str, receiver: str) -> Iterator[tuple[socket.socket, ...]]:
        with (
            self.lab.at(receiver, partial(bound, socket.SOCK_DGRAM, receiver, 9000)) as getting,
            self.lab.at(sender, partial(udp_client, receiver, 9000)) as sending,
        ):
            getting.settimeout(seconds(10))
            sending.send(b"known to the node from now on")
            getting.recv(100)
            yield sending, getting

    def arriving(self, count: int, **settings: Any) -> list[int]:
        """Of numbers that CLIENT sends to WEB in their order, while its link is broken so."""
        with self.datagrams(CLIENT, WEB) as (sending, getting):
            with self.broken(CLIENT, **settings):
                for number in range(count):
                    sending.send(b"%d" % number)
                self.do(lambda: None)
            sending.send(b"end")
            return [*map(int, iter(partial(getting.recv, 100), b"end"))]

    def rules(self) -> str:
        listing = partial(subprocess.check_output, ["iptables-save", "-t", "mangle"], text=True)
        return self.do(listing)


@pytest.fixture(scope="module")
def links(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Links]:
    print("seed", SEED)
    lab = Lab(tmp_path_factory.mktemp("links"), dual=not WITHOUT_IPV6)
    try:
        yield Links(lab)
    finally:
        lab.close()


def test_a_pod_that_is_cut_off_reaches_nobody_and_nobody_reaches_it(links: Links) -> None:
    with links.broken(WEB, cut=True):
        assert all(links.is_cut(place, WEB) for place in (CLIENT, "machine", "outside"))
        assert links.is_cut(WEB, CLIENT)
        assert links.reaches(CLIENT, OTHER)
    assert links.reaches(CLIENT, WEB)
    assert "NFQUEUE" not in links.rules()


@pytest.mark.parametrize("mode", ["nftables", "iptables"])
def test_a_cut_between_two_pods_holds_through_a_service_too(links: Links, mode: str) -> None:
    with contextlib.closing(Services(links.lab, mode)) as services:
        services.apply(service(SERVICE), endpoints(WEB))
        with links.broken(CLIENT, peers=[WEB], cut=True):
            assert links.is_cut(CLIENT, WEB)
            assert links.is_cut(CLIENT, SERVICE, 80)
            assert links.reaches(OTHER, SERVICE, 80)
            assert links.reaches(CLIENT, OTHER)
        services.apply()


def test_a_cut_of_one_way_lets_the_pod_hear_but_not_speak(links: Links) -> None:
    with (
        links.datagrams(CLIENT, WEB) as (sending, getting),
        links.broken(WEB, cut=True, one_way=True),
    ):
        sending.send(b"heard")
        assert getting.recv(100) == b"heard"
        assert links.is_cut(CLIENT, WEB)


def test_the_delays_of_both_ends_add_up_each_way(links: Links) -> None:
    with links.broken(WEB, delay_s=0.05), links.broken(CLIENT, delay_s=0.1):
        begun_s = time.monotonic()
        links.lab.ask(CLIENT, WEB, 8080, "UDP", patience_s=10)
        assert time.monotonic() - begun_s > 0.28  # a lower bound: no machine is too slow for it


def test_packets_that_skip_the_delay_overtake_the_others_and_all_arrive(links: Links) -> None:
    arrived = links.arriving(80, delay_s=600, reorder=0.25)
    assert sorted(arrived) == [*range(80)]
    assert arrived != sorted(arrived)


def test_jitter_alone_keeps_the_order(links: Links) -> None:
    assert links.arriving(80, jitter_s=0.01) == [*range(80)]


def test_a_share_of_the_packets_is_lost(links: Links) -> None:
    assert 20 < len(links.arriving(80, loss=0.5)) < 60


def test_a_stream_arrives_whole_and_no_faster_than_the_bandwidth(links: Links) -> None:
    data = seeded_randomness(SEED).randbytes(200_000)
    listening = links.lab.at(WEB, partial(bound, socket.SOCK_STREAM, WEB, 9001))
    sending = links.lab.at(CLIENT, partial(socket.create_connection, (WEB, 9001), seconds()))
    getting = listening.accept()[0]
    bad = {"bytes_per_s": 500_000, "delay_s": 0.005, "reorder": 0.1, "loss": 0.01}
    with listening, sending, getting, links.broken(WEB, **bad), ThreadPoolExecutor(1) as thread:
        begun_s = time.monotonic()
        thread.submit(sending.sendall, data)
        assert getting.recv(len(data), socket.MSG_WAITALL) == data
        assert time.monotonic() - begun_s > 0.39


def test_one_fault_goes_on_when_another_ends(links: Links) -> None:
    with links.broken(CLIENT, cut=True):
        with links.broken(OTHER, cut=True):
            assert links.is_cut(WEB, OTHER)
        assert links.reaches(WEB, OTHER)
        assert links.is_cut(WEB, CLIENT)


@pytest.mark.skipif(bool(WITHOUT_IPV6), reason=WITHOUT_IPV6)
def test_ipv6_is_cut_too(links: Links) -> None:
    with links.broken(ipv6(WEB), peers=[ipv6(CLIENT)], cut=True):
        assert links.is_cut(ipv6(CLIENT), ipv6(WEB))
        assert links.reaches(ipv6(OTHER), ipv6(WEB))


def test_a_fault_ends_with_its_kubelet_and_its_rules_with_the_node(links: Links) -> None:
    dying = PodLinkFaults(folder := links.lab.data_dir("node-0"), seeded_randomness(SEED))
    links.do(partial(dying.begin, {"pods": [WEB], "cut": True}))
    assert links.is_cut(CLIENT, WEB)
    links.do(dying._shaper.close)  # as the kernel does for a process that is killed
    assert links.reaches(CLIENT, WEB)
    assert "NFQUEUE" in links.rules()
    links.do(partial(node_network.forget_tables, folder))
    assert "RK-" not in links.rules()


@pytest.mark.parametrize("address", ["10.16.1.1", CLIENT, OUTSIDE])
def test_what_is_no_pod_of_the_node_is_refused(links: Links, address: str) -> None:
    with pytest.raises(ActorError, match="is no address of a pod"):
        links.do(partial(links.faults["node-0"].begin, {"pods": [address], "cut": True}))


def test_without_iptables_the_fault_is_refused_with_the_reason(links: Links, monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(ActorError, match="need iptables"):
        links.do(partial(links.faults["node-0"].begin, {"pods": [WEB], "cut": True}))
    monkeypatch.undo()
    with links.broken(WEB, cut=True):
        assert links.is_cut(CLIENT, WEB)
