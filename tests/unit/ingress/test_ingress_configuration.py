"""HAProxy's configuration: user input is quoted, and endpoints keep their slots."""

from __future__ import annotations

import shlex
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.ingress import configuration, registration, servers
from cluster.ingress.attempts import Attempt
from cluster.ingress.ingresses import ENTRIES, HTTP, HTTPS
from cluster.ingress.plan import Plan, inner_ports
from cluster.ingress.quoting import UnusableText, template, token, word
from cluster.ingress.routes import (
    Backend,
    Certificate,
    Entry,
    HeaderChange,
    Match,
    Redirect,
    Rewrite,
    Route,
    ServicePort,
)
from cluster.machinery import endpoints
from cluster.machinery.endpoints import Backend as Endpoint
from cluster.proxy import rules

WEB = ServicePort("default", "web", 80)
ODD = ["a b", "'", "\\", "x' }", "} if TRUE", "%[env(HOME)]", "${HOME}", "#", '"', "-f", "é'\\''"]
ONE, TWO, THREE = (Endpoint(f"10.0.0.{number}", 8080) for number in (1, 2, 3))


def plan(text: str, name: str = "x-a") -> Plan:
    actions = (
        HeaderChange("set", name, text),
        Rewrite(text, text, "/x"),
        Redirect(302, "http", text),
    )
    match = Match(text, text, headers=((name, text),), parameters=((name, text),), method=text)
    return Plan({HTTP: False}, (Route(HTTP, match, ((1, Backend(WEB, actions)),)),))


def words(text: str) -> list[list[str]]:
    """Split each line into words. HAProxy treats single quotes as a shell does."""
    made = configuration.text(plan(text), {HTTP: ["127.0.0.1:80"]}, {WEB: (ONE,)})
    return [shlex.split(line) for line in made.splitlines()]


@pytest.mark.parametrize("text", ODD)
def test_user_text_is_always_a_single_token(text: str) -> None:
    """Invariant: User-supplied strings are never interpreted as HAProxy configuration.

    Implemented in `quoting`, `certificates_in_order`.
    """
    plain = words("a")
    assert [len(line) for line in words(text)] == [len(line) for line in plain]
    assert ["acl", "is-2", "method", "-m", "str", "--", text] in words(text)


@given(st.text(st.characters(exclude_categories=["Cs"]), max_size=20))
def test_every_text_is_quoted_or_refused(text: str) -> None:
    try:
        quoted = word(text)
    except UnusableText:
        assert not text or not text.isprintable()
    else:
        assert shlex.split(quoted) == [text]
        assert "%" not in shlex.split(template(text))[0].replace("%%", "")


@pytest.mark.parametrize("name", ["", "a b", "a,b", "a)", "a\nb", "é"])
def test_a_name_that_could_break_the_syntax_is_rejected(name: str) -> None:
    with pytest.raises(UnusableText):
        token(name)


def test_endpoints_keep_their_slots_and_new_ones_take_free_slots() -> None:
    places = servers.placed((), [ONE, TWO])
    assert places == (ONE, TWO, None, None)
    later = servers.placed(places, [TWO, THREE])
    assert later == (THREE, TWO, None, None)
    assert [*servers.changes("web", places, later)] == [
        "set server web/s1 addr 10.0.0.3 port 8080",
        "set server web/s1 state ready",
    ]
    assert [*servers.changes("web", later, (None, TWO, None, None))] == [
        "set server web/s1 state maint"
    ]
    many = [Endpoint(f"10.0.1.{number}", 80) for number in range(5)]
    assert len(servers.placed(later, many)) == 8


def test_objects_that_haproxy_rejects_are_omitted() -> None:
    """Invariant: An object that cannot be served does not block other objects.

    Implemented in `attempts.Attempt.without`, `ingresses.wanted`. See also
    `test_invalid_ingresses_are_reported_and_the_rest_are_served`.
    """

    def certificate(name: str, made: str) -> Certificate:
        return Certificate(HTTPS, f"default/{name}", ("a.example",), b"", age=(made,))

    routes = [Route(entry, Match(), ((1, Backend(WEB)),)) for entry in ENTRIES]
    whole = Plan.of(ENTRIES, routes, [certificate("new", "2"), certificate("old", "1")])
    assert [each.secret for each in whole.certificates] == ["default/old"]
    attempt = Attempt.of(whole, "10.0.0.1", {}, at_node=True, as_nobody=False)
    assert attempt.without("out of memory") is None
    less = attempt.without("cannot bind socket (Address already in use) [10.0.0.1:80]")
    assert less == replace(
        attempt,
        sockets={HTTP: ("10.0.0.1:20080",), HTTPS: ("10.0.0.1:20443", "10.0.0.1:443")},
        refused=("10.0.0.1:80",),
    )


def test_a_port_that_is_taken_in_one_ip_family_is_served_in_the_other() -> None:
    plan = Plan.of({HTTP: False}, [Route(HTTP, Match(), ((1, Backend(WEB)),))], ())
    attempt = Attempt.of(plan, "10.0.0.1,fd00::1", {}, at_node=False, as_nobody=False)
    less = attempt.without("cannot bind socket (Address already in use) for [fd00::1:20080]")
    assert less is not None
    assert (less.answered("10.0.0.1"), less.answered("fd00::1")) == ({HTTP: 20080}, {})


def test_each_host_serves_its_traffic_with_its_own_haproxy() -> None:
    front = registration.service("ingress", "ingresses", [80])
    front["metadata"]["uid"] = "u"
    machines = (["a", "b"], ["c"])
    pieces = [
        registration.node_slice(front, beside[0], f"10.0.0.{number}", {80: 20080}, beside)
        for number, beside in enumerate(machines, 1)
    ]
    found = endpoints.of_port(front["spec"]["ports"][0], pieces)
    for node, address in (("a", "10.0.0.1"), ("b", "10.0.0.1"), ("c", "10.0.0.2")):
        assert [each.host for _, each in rules.by_topology_hints(found, node, "")] == [address]
    assert len(rules.by_topology_hints(found, "without-haproxy", "")) == 2


def test_certificate_names_that_are_not_host_names_are_omitted() -> None:
    names = ("a.example", "*.b.example", "x\n/etc/other.pem c.example", "d e", "[alpn h2]", "")
    made = Plan.of(ENTRIES, [], [Certificate(HTTPS, "default/web", names, b"")])
    listed = configuration.certificate_list(made.certificates, HTTPS)
    assert listed == f"{configuration.file_of('default/web')} a.example *.b.example\n"


def test_frontend_ports_have_stable_backend_ports() -> None:
    assert inner_ports([HTTPS, HTTP], {}) == {HTTP: 20080, HTTPS: 20443}
    other = Entry("another", 80)
    assert inner_ports([other, HTTP], {HTTP: 20080}) == {HTTP: 20080, other: 20081}
