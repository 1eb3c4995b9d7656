"""IPVS: parsing the kernel's state, and the steps from there to the desired state."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Network
from pathlib import Path

import pytest
import uvloop

from cluster.machinery.endpoints import Backend
from cluster.netfilter import virtual_servers
from cluster.netfilter.ipvs import Real, Step, Table, Use, Virtual, leading_to, parse, steps
from cluster.proxy.locality import InClusterBackends, Locality, Ranges
from cluster.proxy.modes.ipvs import is_balanced
from cluster.proxy.node_ranges import NodeRanges
from cluster.proxy.rules import Frontend, Rule

LISTED = """IP Virtual Server version 1.2.1 (size=4096)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port Forward Weight ActiveConn InActConn
TCP  0A110005:0050 rr
  -> 0A100102:1F90      Masq    1      2          1
  -> 0A100202:1F90      Masq    0      1          0
UDP  0A110005:0035 rr persistent 10800
TCP  [fd00::1]:0050 rr
  -> [fd00::2]:1F90      Masq    1      0          0
FWM  00000001 rr
  -> C0000207:0000      Route   1      0          0
"""
WEB, NAMES = Virtual("10.17.0.5", 80, "TCP"), Virtual("10.17.0.5", 53, "UDP")
ONE, TWO = Real("10.16.1.2", 8080), Real("10.16.2.2", 8080)


def test_the_kernel_list_is_parsed_except_for_ipv6_and_marks() -> None:
    assert parse(LISTED) == {WEB: {ONE: Use(1, 3), TWO: Use(0, 1)}, NAMES: {}}
    assert parse("") == {}


def test_virtual_servers_of_others_are_left_alone() -> None:
    table: Table = {WEB: {ONE: Use(1, 0)}, NAMES: {Real("192.0.2.7", 53): Use(1, 0)}}
    assert leading_to("10.16.0.0/16", table).keys() == {WEB}


def test_only_differences_are_applied() -> None:
    there: Table = {WEB: {ONE: Use(1, 3)}}
    assert list(steps(there, {WEB: [ONE]})) == []
    assert list(steps(there, {WEB: [ONE, TWO]})) == [Step("add", WEB, TWO)]
    assert list(steps({}, {WEB: [ONE]})) == [Step("add", WEB), Step("add", WEB, ONE)]


def test_a_removed_endpoint_keeps_open_connections_and_gets_no_new_ones() -> None:
    busy: Table = {WEB: {ONE: Use(1, 1), TWO: Use(1, 0)}}
    assert list(steps(busy, {WEB: [TWO]})) == [Step("set", WEB, ONE, 0)]
    assert list(steps(busy, {})) == [Step("set", WEB, ONE, 0), Step("del", WEB, TWO)]
    ending: Table = {WEB: {ONE: Use(0, 1)}}
    assert list(steps(ending, {})) == []
    assert list(steps(ending, {WEB: [ONE]})) == [Step("set", WEB, ONE)]
    assert list(steps({WEB: {ONE: Use(0, 0)}}, {})) == [Step("del", WEB)]


def test_clients_of_udp_leave_an_endpoint_at_once() -> None:
    busy: Table = {NAMES: {ONE: Use(1, 5), TWO: Use(1, 5)}}
    assert list(steps(busy, {NAMES: [ONE]})) == [Step("del", NAMES, TWO)]
    assert list(steps(busy, {})) == [Step("del", NAMES)]


RANGES = Ranges(IPv4Network("10.16.1.0/24"), IPv4Network("10.16.0.0/16"))
POD = (Backend("10.16.1.2", 8080),)


@pytest.mark.parametrize(
    "rule",
    [
        Rule("ns/web", ()),
        Rule("ns/web", (Backend("192.0.2.7", 443),)),
        Rule("ns/web", POD, 10800.0),
        Rule("ns/web", POD, locality=Locality(RANGES)),
        Rule("ns/web", POD, inside=InClusterBackends((), POD)),
        Rule("ns/web", POD, sources=("192.0.2.0/24",)),
        Rule("ns/web", POD, kind="Pod"),
    ],
)
def test_client_and_node_dependent_rules_are_left_to_iptables(rule: Rule) -> None:
    ranges = NodeRanges("t", "10.16.1.0/24", "10.16.0.0/16", is_first=True)
    assert not is_balanced(Frontend("10.17.0.5", 80, "TCP"), rule, ranges)
    assert is_balanced(Frontend("10.17.0.5", 80, "TCP"), Rule("ns/web", POD), ranges)


def test_ipvs_balances_a_node_port_only_for_the_first_node_of_a_host() -> None:
    port = Frontend("10.16.1.1", 30080, "TCP")
    for is_first in (True, False):
        ranges = NodeRanges("t", "10.16.1.0/24", "10.16.0.0/16", is_first=is_first)
        assert is_balanced(port, Rule("ns/web", POD, at_node=True), ranges) == is_first


@pytest.mark.filterwarnings("ignore:.*(EventLoopPolicy|event_loop_policy):DeprecationWarning")
def test_ipvs_calls_work_on_the_component_event_loop() -> None:
    async def ask() -> str:
        return await asyncio.to_thread(virtual_servers.why_not)

    asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
    try:
        reason = asyncio.run(ask())
    finally:
        asyncio.set_event_loop_policy(None)
    assert reason == virtual_servers.why_not()


def test_the_module_is_loaded_before_its_settings_are_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def load() -> str:
        (tmp_path / "vs").mkdir()
        return ""

    monkeypatch.setattr(virtual_servers, "_SETTINGS", tmp_path / "vs")
    monkeypatch.setattr(virtual_servers, "_LISTED", tmp_path / "ip_vs")
    monkeypatch.setattr(virtual_servers, "why_not", load)
    assert virtual_servers.change({}, "10.16.0.0/16", "rr") == {}
    assert (tmp_path / "vs/conntrack").read_text() == "1"
