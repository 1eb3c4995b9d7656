"""The proxy's input for iptables-restore, which is minimal for each change."""

from __future__ import annotations

from cluster.machinery.endpoints import Backend
from cluster.netfilter.iptables import Hook, changes, creation, prefix, removal
from cluster.netfilter.objects import Objects
from cluster.proxy.iptables import chains, services
from cluster.proxy.node_ranges import NodeRanges
from cluster.proxy.rules import Frontend, Rule

RANGES = NodeRanges("t", "10.16.1.0/24", "10.16.0.0/16")
OWN = prefix("t")
WEB = Frontend("10.17.0.5", 80, "TCP")
ONE, TWO = Backend("10.16.1.2", 8080), Backend("10.16.2.2", 8080)
OUTER = Backend("192.0.2.7", 443)
DOCKER = "*nat\n:PREROUTING ACCEPT [0:0]\n-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER\n"


def objects(*backends: Backend, **rule: object) -> Objects:
    return services.objects(WEB, Rule("ns/web", backends, **rule), RANGES)  # type: ignore[arg-type]


def lines(found: Objects) -> list[str]:
    return [line for rules in found.chains.values() for line in rules]


def test_each_endpoint_is_as_likely_as_any_other() -> None:
    three = objects(ONE, TWO, OUTER)
    draws = [line.split()[5] for line in lines(three) if "--probability" in line]
    assert draws == ["0.3333333333", "0.5000000000"]


def test_a_change_of_one_service_names_no_chain_of_another() -> None:
    old, new = objects(ONE), objects(ONE, TWO)
    text = changes(old, new, [Hook("nat", "OUTPUT", f"{OWN}OUT")])
    assert text.splitlines()[0] == "*nat"
    assert f"-C OUTPUT -j {OWN}OUT" in text
    assert text.count("-A ") == 2 + 2  # two ways, and an endpoint that is new
    assert "SERVICES" not in text
    assert changes(old, old, []) == ""


def test_hairpin_and_non_pod_traffic_is_masqueraded() -> None:
    marks = [line for line in lines(objects(ONE, OUTER)) if "MARK" in line]
    assert marks == [
        "-s 10.16.1.2/32 -j MARK --set-xmark 0x4000/0x4000",
        "-j MARK --set-xmark 0x4000/0x4000",
    ]


def test_clients_outside_the_source_ranges_are_dropped_last() -> None:
    some = objects(ONE, sources=("192.0.2.0/24", "198.51.100.2/32"))
    (_, first), (_, second), refused = some.elements
    assert first.startswith("-s 192.0.2.0/24 -d 10.17.0.5/32 ")
    assert second.startswith("-s 198.51.100.2/32 -d 10.17.0.5/32 ")
    assert refused[0].startswith("filter/")
    assert some.elements[refused] == "-j DROP"


def test_the_first_node_hooks_in_first_and_others_before_docker() -> None:
    def place(*, is_first: bool, saved: str) -> str:
        here = NodeRanges("t", RANGES.pods, RANGES.all_pods, is_first=is_first)
        made = creation(saved, OWN, chains.content(here), chains.hooks(here))
        return next(line for line in made.splitlines() if line.startswith("-I PREROUTING"))

    assert place(is_first=False, saved=DOCKER).startswith("-I PREROUTING 1 ")
    first = "*nat\n-A PREROUTING -j RK-other-IN-FIRST\n" + DOCKER.partition("\n")[2]
    assert place(is_first=False, saved=first).startswith("-I PREROUTING 2 ")
    assert place(is_first=True, saved=first).startswith("-I PREROUTING 1 ")
    again = changes(Objects(), Objects(), [Hook("nat", "OUTPUT", "RK-IN-FIRST")])
    assert "-D OUTPUT -j RK-IN-FIRST\n-I OUTPUT 1 -j RK-IN-FIRST\n" in again


def test_leftover_chains_are_replaced_or_removed() -> None:
    hook = Hook("nat", "PREROUTING", f"{OWN}IN")
    saved = f"{DOCKER}:{OWN}IN - [0:0]\n:{OWN}OLD - [0:0]\n-A PREROUTING -j {OWN}IN\n"
    wanted = Objects(chains={f"nat/{OWN}IN": ()})
    assert creation(saved, OWN, wanted, [hook]).splitlines() == [
        "*nat", f":{OWN}IN - [0:0]", f":{OWN}OLD - [0:0]", f"-X {OWN}OLD", "COMMIT"
    ]  # fmt: skip


def test_removal_leaves_the_rules_of_others() -> None:
    saved = f"{DOCKER}:{OWN}IN - [0:0]\n-A PREROUTING -j {OWN}IN\n-A {OWN}IN -j RETURN\n"
    assert removal(saved, OWN).splitlines() == [
        "*nat", f":{OWN}IN - [0:0]", f"-D PREROUTING -j {OWN}IN", f"-X {OWN}IN", "COMMIT"
    ]  # fmt: skip
    assert removal(DOCKER, OWN) == ""
