"""DNS faults as seen from the network namespaces of pods."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Any

import dnslib
import pytest
from lab import MACHINE, Lab
from patience import eventually, seconds

from actors.errors import ActorError
from actors.injection import Evidence, Injection
from actors.seams import system_seams
from cluster.dns import zone
from cluster.dns.faults import DnsFaults
from cluster.dns.server import DnsServer, Responder
from cluster.dns.upstream import Upstream

pytestmark = pytest.mark.needs("pod-networks")
TARGET, OTHER, SERVER = "10.16.1.2", "10.16.1.3", "10.17.0.10"
DB, WEB = "db.shop.svc.cluster.local", "web.shop.svc.cluster.local"
ADDRESSES = {"db": "10.17.0.5", "web": "10.17.0.6"}


class Dns:
    def __init__(self, lab: Lab) -> None:
        self.lab, self.server, seams = lab, DnsServer(), system_seams()
        for number in (2, 3):
            lab.pod("node-0", number)
        services = [
            {"metadata": {"namespace": "shop", "name": name}, "spec": {"clusterIP": address}}
            for name, address in ADDRESSES.items()
        ]
        known = zone.build(services, [], "cluster.local")
        responder = Responder(lambda: known, Upstream(seams, []))
        self.server._faults = DnsFaults(responder, seams)
        lab.run(self.server._listen(seams, SERVER, 53, responder))

    def fault(self, effect: str, **settings: Any) -> AbstractContextManager[Evidence]:
        chosen = {"effect": effect, "names": ["d?.shop.*"], "clients": [TARGET]}
        return self.lab.injected(self.server.faults()["dns"], chosen | settings)

    def ask(
        self, pod: str, name: str, type_: str = "A", *, tcp: bool = False, patience_s: float = 30
    ) -> Any:
        query = dnslib.DNSRecord.question(name, type_)
        send = partial(query.send, SERVER, 53, tcp, seconds(patience_s))
        return dnslib.DNSRecord.parse(self.lab.at(pod, send))

    def resolves(self, pod: str, name: str) -> bool:
        found = [str(record.rdata) for record in self.ask(pod, name).rr]
        return found == [ADDRESSES[name.partition(".")[0]]]


@pytest.fixture(scope="module")
def dns(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Dns]:
    lab = Lab(tmp_path_factory.mktemp("dns"))
    try:
        yield (made := Dns(lab))
        lab.run(made.server.stop())
    finally:
        lab.close()


@pytest.mark.parametrize("tcp", [False, True])
@pytest.mark.parametrize("effect", ["SERVFAIL", "NXDOMAIN"])
def test_only_the_chosen_names_of_the_chosen_pod_fail(dns: Dns, effect: str, tcp: bool) -> None:
    assert dns.resolves(TARGET, DB)  # The response is in the server's cache now.
    with dns.fault(effect) as observed:
        assert dns.resolves(OTHER, DB)
        assert dns.resolves(TARGET, WEB)
        assert not observed
        reply = dns.ask(TARGET, DB, tcp=tcp)
        assert (dnslib.RCODE[reply.header.rcode], reply.rr, reply.auth) == (effect, [], [])
    assert observed == {"queries failed": 1}
    assert dns.resolves(TARGET, DB)


@pytest.mark.parametrize(("type_", "reserved"), [("A", "198.18.0.0/15"), ("AAAA", "2001:db8::/32")])
def test_random_addresses_have_the_queried_family_and_cannot_be_cached(
    dns: Dns, type_: str, reserved: str
) -> None:
    with dns.fault("Random") as observed:
        records = [dns.ask(TARGET, DB, type_).rr[0] for _ in range(3)]
        assert dns.resolves(OTHER, DB)
    addresses = {ip_address(str(record.rdata)) for record in records}
    assert len(addresses) > 1
    assert all(address in ip_network(reserved) for address in addresses)
    assert {record.ttl for record in records} == {0}
    assert observed == {"queries given a random address": 3}
    assert dns.resolves(TARGET, DB)


def test_without_names_and_clients_all_queries_are_dropped(dns: Dns) -> None:
    with dns.fault("NoAnswer", names=[], clients=[]) as observed:
        with pytest.raises(TimeoutError):
            dns.ask(OTHER, WEB, patience_s=0.05)
        eventually(lambda: observed == {"queries dropped": 1})
    assert dns.resolves(OTHER, WEB)


def test_a_delayed_query_gets_its_response_when_the_fault_ends(dns: Dns) -> None:
    with ThreadPoolExecutor(1) as thread:
        with dns.fault("Delay", delay_s=600) as observed:
            waiting = thread.submit(dns.resolves, TARGET, DB)
            eventually(lambda: observed == {"queries delayed": 1})
            assert dns.resolves(OTHER, DB)
            assert not waiting.done()
        assert waiting.result()


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"clients": ["127.8.0.2"]}, "shares the host's network"),
        ({"clients": [MACHINE]}, "shares the host's network"),
        ({"clients": ["web-0"]}, "web-0"),
        ({"effect": "Error"}, "effect must be one of"),
        ({"effect": "Delay"}, "needs a delay"),
        ({"share": 0}, "above 0"),
    ],
)
def test_the_check_rejects_invalid_faults(dns: Dns, settings: Any, reason: str) -> None:
    async def check() -> None:
        dns.server.faults()["dns"].check(Injection("dns", {"effect": "SERVFAIL", **settings}))

    with pytest.raises(ActorError, match=reason):
        dns.lab.run(check())
