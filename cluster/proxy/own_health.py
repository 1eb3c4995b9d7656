"""Serves kube-proxy's own HTTP endpoints, which report its health and its proxy mode."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import orjson

from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.node_matching import TO_BE_DELETED
from cluster.proxy.health_checks import Address, HealthEndpoint, response
from cluster.proxy.machine_addresses import LOCALHOST
from cluster.proxy.rules import LocalNode

HEALTH_PORT, MODE_PORT = 10256, 10249
_NOT_FOUND = response(404, b"404 page not found\n", "text/plain")


@dataclass(frozen=True)
class State:
    """Accessors for the proxy's state.

    `problem` returns why the rules are out of date, or "". `updated_s` returns when they were last
    current. `node` returns the Node object, or None if it was deleted.
    """

    problem: Callable[[], str]
    updated_s: Callable[[], float]
    node: Callable[[], Object | None]
    now_s: Callable[[], float]


@dataclass(frozen=True)
class OwnHealth:
    state: State
    owner: str = "kube-proxy"

    def answer(self, path: str) -> bytes:
        """Return the health response.

        A node that is being deleted is reported as live, but not as eligible for new traffic.
        """
        healthy, now_s = not self.state.problem(), self.state.now_s()
        updated_s = now_s if healthy else self.state.updated_s()
        told = {
            "lastUpdated": meta.format_time(updated_s),
            "currentTime": meta.format_time(now_s),
            "healthy": healthy,
        }
        if path == "/healthz":
            told["nodeEligible"] = eligible = _is_eligible(self.state.node())
            healthy = healthy and eligible
        elif path != "/livez":
            return _NOT_FOUND
        return response(200 if healthy else 503, orjson.dumps(told))


@dataclass(frozen=True)
class Mode:
    mode: str
    owner: str = "kube-proxy"

    def answer(self, path: str) -> bytes:
        found = response(200, self.mode.encode(), "text/plain")
        return found if path == "/proxyMode" else _NOT_FOUND


def answers(places: Iterable[LocalNode], mode: str, state: State) -> dict[Address, HealthEndpoint]:
    """Return the proxy's HTTP endpoints by listening address.

    They are served on the node's address. One node per host also serves them on the host's
    addresses.
    """
    hosts = [host for here in places for host in _hosts(here)]
    found: dict[Address, HealthEndpoint] = {(host, HEALTH_PORT): OwnHealth(state) for host in hosts}
    return found | {(host, MODE_PORT): Mode(mode) for host in hosts if host in LOCALHOST}


def _hosts(here: LocalNode) -> Sequence[str]:
    return (here.ip, *here.machine) if here.ip else ()


def _is_eligible(node: Object | None) -> bool:
    if node is None or "deletionTimestamp" in node["metadata"]:
        return False
    return all(taint["key"] != TO_BE_DELETED for taint in node["spec"].get("taints") or ())
