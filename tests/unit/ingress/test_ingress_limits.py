"""Ingresses that cannot be served safely respond with 503, and older Ingresses are unaffected."""

from __future__ import annotations

from typing import Any

from cluster.ingress import ingresses, nginx, plan
from cluster.ingress.references import ReferenceTargets

SERVICES = {"ns/web": {"spec": {"ports": [{"port": 80}]}}}


def ingress(name: str, paths: list[str], annotations: dict[str, str]) -> dict[str, Any]:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    rule = {
        "host": "a.example",
        "http": {"paths": [{"path": p, "backend": backend} for p in paths]},
    }
    prefixed = {nginx.PREFIX + key: value for key, value in annotations.items()}
    metadata = {"namespace": "ns", "name": name, "annotations": prefixed}
    return {"metadata": metadata, "spec": {"rules": [rule]}}


def test_source_ranges_fail_closed_where_client_addresses_are_hidden() -> None:
    guarded = ingress("a", ["/"], {"allowlist-source-range": "10.0.0.0/8"})
    for sees_clients in (True, False):
        found = ingresses.wanted(guarded, ReferenceTargets(SERVICES, {}, sees_clients=sees_clients))
        assert any(route.backends[0][1].service for route in found.routes) == sees_clients
        assert bool(found.problems) != sees_clients
        assert all(problem.is_local for problem in found.problems)


def test_the_ingress_that_exceeds_the_pattern_limit_is_closed() -> None:
    older = ingress("a", [f"/{n}/.*" for n in range(plan.PATTERNS_MAX)], {"use-regex": "true"})
    younger = ingress("b", ["/more/.*"], {"use-regex": "true"})
    known = ReferenceTargets(SERVICES, {})
    routes = [route for each in (younger, older) for route in ingresses.wanted(each, known).routes]
    made = plan.Plan.of(ingresses.ENTRIES, routes, ())
    assert [owner.name for owner, _ in made.problems] == ["b"]
    assert {route.owner.name for route in made.routes if route.backends[0][1].service} == {"a"}
