"""The proxy's nftables rules, and the minimal update for each change."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Network

import pytest

from cluster.machinery.endpoints import Backend
from cluster.netfilter.objects import Objects, commands, union
from cluster.netfilter.table import Table
from cluster.proxy import modes
from cluster.proxy.kernel import needs_socket
from cluster.proxy.locality import Locality, Ranges
from cluster.proxy.nftables import services, table
from cluster.proxy.node_ranges import NodeRanges
from cluster.proxy.rules import Frontend, Rule

RANGES = NodeRanges("t", "10.16.1.0/24", "10.16.0.0/16")
WEB = Frontend("10.17.0.5", 80, "TCP")
ONE, TWO = Backend("10.16.1.2", 8080), Backend("10.16.2.2", 8080)


def objects(*backends: Backend, **rule: object) -> Objects:
    return services.objects(WEB, Rule("ns/web", backends, **rule), RANGES)  # type: ignore[arg-type]


def test_a_service_is_one_element_and_one_more_for_each_endpoint() -> None:
    assert objects(ONE, TWO) == Objects(
        {
            ("services", "10.17.0.5 . tcp . 80"): "goto pick-2",
            ("endpoints", "10.17.0.5 . tcp . 80 . 0"): "10.16.1.2 . 8080",
            ("endpoints", "10.17.0.5 . tcp . 80 . 1"): "10.16.2.2 . 8080",
        }
    )


def test_an_update_contains_only_the_differences() -> None:
    assert commands("t", objects(ONE, TWO), objects(TWO, ONE)).splitlines() == [
        "delete element ip t endpoints { 10.17.0.5 . tcp . 80 . 0, 10.17.0.5 . tcp . 80 . 1 }",
        "add element ip t endpoints { 10.17.0.5 . tcp . 80 . 0 : 10.16.2.2 . 8080, "
        "10.17.0.5 . tcp . 80 . 1 : 10.16.1.2 . 8080 }",
    ]
    assert commands("t", objects(ONE), objects(ONE)) == ""


def test_sets_are_added_before_their_rules_and_removed_after_them() -> None:
    sticky = objects(ONE, affinity_s=10.0)
    verbs = [" ".join(line.split()[:2]) for line in commands("t", Objects(), sticky).splitlines()]
    assert verbs == [
        "add set", "add chain", "flush chain", "add rule", "add rule", "add element"
    ]  # fmt: skip
    verbs = [" ".join(line.split()[:2]) for line in commands("t", sticky, Objects()).splitlines()]
    assert verbs == [
        "delete element", "flush chain", "delete chain", "delete set"
    ]  # fmt: skip


def test_each_of_very_many_endpoints_is_as_likely_as_any_other() -> None:
    many = [Backend("10.16.1.2", port) for port in range(100)]
    (lines,) = objects(*many).chains.values()
    assert lines[0] == "numgen random mod 100 0 meta l4proto tcp dnat to 10.16.1.2:0"
    assert lines[-1] == "numgen random mod 1 0 meta l4proto tcp dnat to 10.16.1.2:99"


def test_each_affinity_timeout_has_its_own_set() -> None:
    short, long = (objects(ONE, affinity_s=time_s) for time_s in (10.0, 20.0))
    assert short.sets.keys().isdisjoint(long.sets)


def test_clients_without_an_eligible_endpoint_are_rejected() -> None:
    address = "10.17.0.5 . tcp . 80"
    assert objects() == Objects({("refused", address): ""})
    assert objects(at_node=True) == Objects()
    ranges = Ranges(IPv4Network("10.16.1.0/24"), IPv4Network("10.16.0.0/16"))
    others = Locality(ranges, {ranges.own: (TWO,)})
    assert objects(locality=others) == Objects({("refused-pods", address): ""})


def test_pods_of_other_nodes_are_skipped_except_at_local_node_ports() -> None:
    assert "  ip saddr 10.16.0.0/16 ip saddr != 10.16.1.0/24 return\n" in table.content(RANGES)
    assert ("ports", "10.17.0.5 . tcp . 80") in objects(ONE, at_node=True).elements


def test_overlapping_source_ranges_are_merged() -> None:
    (rules,) = objects(ONE, sources=("10.0.0.0/8", "10.1.0.0/16", "192.0.2.1/32")).chains.values()
    assert rules[0] == "ip saddr != { 10.0.0.0/8, 192.0.2.1/32 } drop"


def test_an_endpoint_that_is_no_pod_is_masqueraded_as_long_as_a_service_has_it() -> None:
    outer = Backend("192.0.2.7", 443)
    key = ("masqueraded", "192.0.2.7 . tcp . 443")
    assert key in objects(outer).elements
    assert key in services.without_shared(objects(outer), Objects).elements
    assert key not in services.without_shared(objects(outer), lambda: objects(outer)).elements


def test_frontends_that_the_kernel_cannot_forward_get_a_socket() -> None:
    inner, pod = Rule("ns/web", (Backend("127.16.0.30", 6443),)), Rule("ns/web", (ONE,))
    assert needs_socket(WEB, inner)
    assert needs_socket(Frontend("127.0.0.1", 80, "TCP"), pod)
    assert not needs_socket(WEB, pod)


def test_a_deleted_table_is_recreated_with_all_its_content() -> None:
    said: list[str] = []
    failures = [OSError("No such file")]

    async def run(text: str) -> None:
        said.append(text)
        if len(said) == 2:
            raise failures.pop()

    async def test() -> None:
        kept = Table("t", "content", run)
        for new in (objects(ONE), objects(TWO)):
            await kept.change(Objects(), new, lambda new=new: union([objects(ONE), new]))
        assert ["content" in text for text in said] == [True, False, True]
        assert "10.16.2.2" in said[-1]

    asyncio.run(test())


def test_an_unknown_mode_is_rejected_with_the_valid_names() -> None:
    with pytest.raises(ValueError, match=r"'pigeons': expected one of .*nftables.*userspace"):
        modes.create("pigeons", None, modes.Settings())  # type: ignore[arg-type]
