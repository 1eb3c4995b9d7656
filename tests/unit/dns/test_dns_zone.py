"""The names of Services and pods."""

from __future__ import annotations

from typing import Any

import dnslib
import pytest

from cluster.dns import messages, zone

DOMAIN = "cluster.local"


def service(name: str, **spec: Any) -> dict[str, Any]:
    return {"metadata": {"namespace": "ns", "name": name}, "spec": spec}


def made() -> zone.Zone:
    port = {"name": "http", "port": 80, "protocol": "TCP"}
    services = [
        service("web", clusterIP="127.9.0.5", ports=[port]),
        service("db", clusterIP="None", ports=[port]),
        service("unnamed", clusterIP="127.9.0.7", ports=[{"port": 53}]),
        service("empty", clusterIP="None"),
        service("out", type="ExternalName", externalName="example.org."),
        service("both", clusterIP="127.9.0.6", clusterIPs=["127.9.0.6", "fd00:9::6"], ports=[port]),
    ]
    item = {
        "metadata": {"namespace": "ns", "labels": {zone.SERVICE_LABEL: "db"}},
        "addressType": "IPv4",
        "ports": [port | {"port": 5432}],
        "endpoints": [
            {"addresses": ["127.8.1.2"], "hostname": "db-0"},
            {"addresses": ["127.8.1.3"], "conditions": {"ready": True}},
            {"addresses": ["127.8.1.4"], "conditions": {"ready": False}},
        ],
    }
    ipv6 = item | {"addressType": "IPv6", "endpoints": [{"addresses": ["fd00:8::2"]}]}
    web = item | {"metadata": {"namespace": "ns", "labels": {zone.SERVICE_LABEL: "web"}}}
    web["endpoints"] = [
        {"addresses": ["127.8.2.2"], "hostname": "web-0"},
        {"addresses": ["fd00:7::"]},
        *item["endpoints"][1:],
    ]
    return zone.build(services, [item, ipv6, web], DOMAIN)


@pytest.mark.parametrize(
    ("name", "type_", "values"),
    [
        ("web.ns.svc", "A", ["127.9.0.5"]),
        ("_http._tcp.web.ns.svc", "SRV", ["0 100 80 web.ns.svc.cluster.local"]),
        ("db.ns.svc", "A", ["127.8.1.2", "127.8.1.3"]),
        ("db-0.db.ns.svc", "A", ["127.8.1.2"]),
        ("127-8-1-3.db.ns.svc", "A", ["127.8.1.3"]),
        (
            "_http._tcp.db.ns.svc",
            "SRV",
            [
                "0 33 5432 db-0.db.ns.svc.cluster.local",
                "0 33 5432 127-8-1-3.db.ns.svc.cluster.local",
                "0 33 5432 fd00-8--2.db.ns.svc.cluster.local",
            ],
        ),
        ("127-8-1-9.ns.pod", "A", ["127.8.1.9"]),
        ("127-8-1-9.ns.pod", "AAAA", []),
        ("fd00-8--9.ns.pod", "AAAA", ["fd00:8::9"]),
        ("web.ns.svc", "AAAA", []),
        ("both.ns.svc", "A", ["127.9.0.6"]),
        ("both.ns.svc", "AAAA", ["fd00:9::6"]),
        ("db.ns.svc", "AAAA", ["fd00:8::2"]),
        ("fd00-8--2.db.ns.svc", "AAAA", ["fd00:8::2"]),
        ("unnamed.ns.svc", "SRV", ["0 100 53 unnamed.ns.svc.cluster.local"]),
        ("both.ns.svc", "SRV", ["0 50 80 both.ns.svc.cluster.local"]),
        ("http.tcp.web.ns.svc", "A", ["127.9.0.5"]),
        ("web-0.web.ns.svc", "A", ["127.8.2.2"]),
        ("web-0.web.ns.svc", "SRV", ["0 100 5432 web-0.web.ns.svc.cluster.local"]),
        ("fd00-7--0.web.ns.svc", "AAAA", ["fd00:7::"]),
        ("dns-version", "TXT", ["1.1.0"]),
    ],
)
def test_names_resolve_to_their_records(name: str, type_: str, values: list[str]) -> None:
    assert list(made().answer(f"{name}.{DOMAIN}", type_).values) == values


def test_an_external_name_is_a_cname_for_every_query_type() -> None:
    answer = made().answer(f"out.ns.svc.{DOMAIN}", "A")
    assert (answer.type_, answer.values) == ("CNAME", ("example.org",))


@pytest.mark.parametrize("name", ["web.ns.svc", "ns.pod", "ns.svc", "_tcp.web.ns.svc", "svc"])
def test_a_name_that_exists_has_no_data_of_another_type(name: str) -> None:
    answer = made().answer(f"{name}.{DOMAIN}", "AAAA")
    assert (answer.exists, answer.values) == (True, ())


@pytest.mark.parametrize(
    "name",
    [
        "empty.ns.svc",
        "x.out.ns.svc",
        "127-8-1-4.web.ns.svc",
        "_http._udp.web.ns.svc",
        "no.ns.svc",
        "web.other.svc",
        "300-1-1-1.ns.pod",
        "x",
    ],
)
def test_other_names_do_not_exist(name: str) -> None:
    assert not made().answer(f"{name}.{DOMAIN}", "A").exists


def test_reverse_lookups_return_the_names() -> None:
    known = made()
    found = known.reverse(zone.reverse_name("127.9.0.5"))
    assert found is not None
    assert found.values == ("web.ns.svc.cluster.local",)
    host = known.reverse(zone.reverse_name("127.8.1.2"))
    assert host is not None
    assert host.values == ("db-0.db.ns.svc.cluster.local",)
    assert known.reverse(zone.reverse_name("127.1.1.1")) is None
    ipv6 = known.reverse(zone.reverse_name("fd00:9::6"))
    assert ipv6 is not None
    assert ipv6.values == ("both.ns.svc.cluster.local",)


def test_the_name_of_a_headless_service_lists_its_members() -> None:
    members = made().answer(f"db.ns.svc.{DOMAIN}", "SRV")
    assert len(members.values) == 3
    assert members == made().answer(f"_http._tcp.db.ns.svc.{DOMAIN}", "SRV")


def test_an_endpoint_without_a_hostname_has_a_reverse_name_in_each_service() -> None:
    names = made().reverse(zone.reverse_name("127.8.1.3")).values
    assert sorted(names) == [f"127-8-1-3.{name}.ns.svc.{DOMAIN}" for name in ("db", "web")]


def test_the_zone_names_its_server_and_refuses_transfers() -> None:
    metadata = {"namespace": "kube-system", "name": "kube-dns"}
    known = zone.build([{"metadata": metadata, "spec": {"clusterIP": "127.9.0.10"}}], [], DOMAIN)

    def ask(name: str, type_: str) -> Any:
        reply = messages.reply(dnslib.DNSRecord.question(name, type_), known, 0)
        return dnslib.DNSRecord.parse(reply.pack())

    primary = ask(DOMAIN, "SOA").a.rdata.mname
    assert str(ask(str(primary), "A").a.rdata) == "127.9.0.10"
    assert [str(glue.rdata) for glue in ask(DOMAIN, "NS").ar] == ["127.9.0.10"]
    assert ask(DOMAIN, "AXFR").header.rcode == dnslib.RCODE.REFUSED
