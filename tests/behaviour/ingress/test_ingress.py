"""Ingresses, as seen by HTTP clients of a node."""

from __future__ import annotations

import ssl

import pytest
from patience import eventually
from web_site import Site, backend, ingress, rule

from cluster.ingress import haproxy

INGRESSES = "ingresses.networking.k8s.io"


def test_the_most_exact_host_and_then_the_longest_path_decide(cluster: Site) -> None:
    cluster.apply(
        INGRESSES,
        ingress(
            "paths",
            rule("a.example", {"/": "one", "/docs": "two", "=/docs": "three"}),
            rule("*.a.example", {"/": "two"}),
            rule("", {"/any": "three"}),
        ),
    )
    cluster.serves("http://a.example/", "1")
    pods = {
        "a.example/docs": "3", "a.example/docs/": "2", "a.example/docs/x": "2",
        "a.example/docsx": "1", "A.example:80/any": "1", "x.a.example/": "2",
        "x.y.a.example/any/b": "3",
    }  # fmt: skip
    assert {url: cluster.ask(f"http://{url}").pod for url in pods} == pods
    assert cluster.ask("http://x.y.a.example/").status == 404
    cluster.apply(INGRESSES, ingress("rest", defaultBackend=backend("two")))
    cluster.serves("http://x.y.a.example/", "2")
    cluster.delete(INGRESSES, "paths", "rest")


def test_each_host_has_its_certificate_and_http_redirects_to_https(cluster: Site) -> None:
    cluster.secret("b", "b.example")
    cluster.secret("c", "c.example")
    cluster.secret("broken", "d.example", **{"tls.key": b"none"})
    tls = [{"hosts": [f"{name}.example"], "secretName": name} for name in "bc"]
    tls += [{"hosts": ["d.example"], "secretName": "broken"}]
    rules = [rule(f"{name}.example", {"/": "one"}) for name in "bcd"]
    cluster.apply(INGRESSES, ingress("secure", *rules, tls=tls))
    (message,) = cluster.events("secure", "TLSNotServed")
    assert message.startswith("d.example: Secret default/broken cannot be used: tls.key is not")
    for name in "bc":
        told = eventually(lambda: cluster.ask(f"https://{name}.example/x")).request["headers"]  # noqa: B023
        assert told["x-forwarded-proto"] == "https"
        assert told["x-forwarded-host"] == f"{name}.example"
        assert told["x-forwarded-for"] == "127.0.0.1"
    with pytest.raises(ssl.SSLError):
        cluster.ask("https://d.example/")
    answer = cluster.ask("http://b.example/x?y=1")
    assert (answer.status, answer.headers["location"]) == (308, "https://b.example/x?y=1")
    both = {"raykube.dev/ssl-redirect": "false"}
    cluster.apply(INGRESSES, ingress("secure", *rules, annotations=both, tls=tls))
    cluster.serves("http://b.example/", "1")
    cluster.delete(INGRESSES, "secure")


def test_connections_survive_endpoint_and_ingress_changes(cluster: Site) -> None:
    """Invariant: Open connections survive changes to Ingresses and endpoints.

    Implemented in `haproxy.Haproxy.load`.
    """
    cluster.apply(INGRESSES, ingress("live", rule("live.example", {"/": "one"})))
    cluster.serves("http://live.example/", "1")
    with cluster.upgraded("live.example") as connection:
        before = cluster.run(cluster.haproxy.process())
        cluster.service("one", 2)
        cluster.serves("http://live.example/", "2")
        assert cluster.run(cluster.haproxy.process()) == before
        cluster.apply(INGRESSES, ingress("more", rule("more.example", {"/": "one"})))
        cluster.serves("http://more.example/", "2")
        assert cluster.run(cluster.haproxy.process()) != before
        connection.sendall(b"still here")
        assert connection.recv(100) == b"still here"
    cluster.service("one", 1)
    cluster.delete(INGRESSES, "live", "more")


def test_invalid_ingresses_are_reported_and_the_rest_are_served(cluster: Site) -> None:
    stored = {"resource": {"apiGroup": "x.example", "kind": "Bucket", "name": "b"}}
    rules = [rule("e.example", {"/": "one", "/gone": "nobody", "/o'%[x]": "two", "/\t": "two"})]
    rules[0]["http"]["paths"].append({"path": "/b", "pathType": "Prefix", "backend": stored})
    cluster.apply(INGRESSES, ingress("odd", *rules))
    cluster.serves("http://e.example/", "1")
    assert cluster.ask("http://e.example/o'%[x]").pod == "2"
    assert [cluster.ask(f"http://e.example/{path}").status for path in ("gone", "b")] == [503, 503]
    cluster.events("odd", "PathNotServed")
    told = cluster.events("odd", "BackendNotServed")
    assert sorted(told) == [
        "Bucket b is not a Service; backends must be Services",
        "there is no Service default/nobody",
    ]
    cluster.delete(INGRESSES, "odd")


def test_ingresses_have_the_address_of_the_load_balancer_while_they_are_served(
    cluster: Site,
) -> None:
    cluster.apply(INGRESSES, ingress("told", rule("f.example", {"/": "one"})))
    front = eventually(lambda: cluster.get("services", "ingress", "kube-system"))
    assert [port["port"] for port in front["spec"]["ports"]] == [80, 443]
    status = {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.7", "ipMode": "VIP"}]}}}
    cluster.patch_status("services", "ingress", "kube-system", status)

    def addresses() -> object:
        return cluster.get(INGRESSES, "told")["status"]["loadBalancer"].get("ingress")

    served = [{"ip": "192.0.2.7"}]
    eventually(lambda: addresses() == served, "an address")
    for ready, told in (("False", None), ("True", served)):
        condition = {"status": {"conditions": [{"type": "Ready", "status": ready}]}}
        cluster.patch_status("nodes", "node-0", "", condition)
        eventually(lambda: addresses() == told, f"{told} while Ready is {ready}")  # noqa: B023
    other = ingress("told", rule("f.example", {"/": "one"}), ingressClassName="other")
    cluster.apply(INGRESSES, other)
    eventually(lambda: addresses() is None, "no address")
    eventually(lambda: cluster.is_gone("services", "ingress", "kube-system"), "no Service")
    cluster.delete(INGRESSES, "told")


def test_without_haproxy_an_event_says_what_to_install(
    cluster: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as changed:
        changed.setattr(haproxy, "PROGRAM", "no-haproxy")
        cluster.apply(INGRESSES, ingress("early", rule("g.example", {"/": "one"})))
        (message,) = cluster.events("early", "NotServed")
        assert message == "HAProxy is not installed on node node-0: raykube install-helpers"
    cluster.apply(INGRESSES, ingress("late", rule("h.example", {"/": "one"})))
    cluster.serves("http://g.example/", "1")
    cluster.delete(INGRESSES, "early", "late")
