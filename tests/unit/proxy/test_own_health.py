"""kube-proxy's own health and metrics endpoints."""

from __future__ import annotations

import json
from typing import Any

from cluster.proxy import own_health
from cluster.proxy.own_health import State
from cluster.proxy.rules import LocalNode

AT_NODE, AT_LOCALHOST = ("10.1.1.1", 10256), ("127.0.0.1", 10249)


def asked(at: tuple[str, int], path: str, problem: str = "", **node: Any) -> tuple[int, str]:
    """Status code and body."""
    found = {"metadata": {"name": "n1"}, "spec": node}
    state = State(lambda: problem, lambda: 60.0, lambda: found, lambda: 120.0)
    here = LocalNode("n1", "10.1.1.1", machine=("192.0.2.7", "127.0.0.1"))
    answer = own_health.answers([here], "ipvs", state)[at].answer(path).decode()
    return int(answer.split()[1]), answer.partition("\r\n\r\n")[2]


def test_the_health_check_reports_whether_the_node_accepts_connections() -> None:
    code, body = asked(AT_NODE, "/healthz")
    assert (code, json.loads(body)["nodeEligible"]) == (200, True)
    assert asked(("192.0.2.7", 10256), "/healthz")[0] == 200
    code, body = asked(AT_NODE, "/healthz", problem="no nft")
    assert (code, json.loads(body)["lastUpdated"]) == (503, "1970-01-01T00:01:00Z")


def test_a_node_being_scaled_down_is_unhealthy_but_live() -> None:
    taints = [{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}]
    assert asked(AT_NODE, "/healthz", taints=taints)[0] == 503
    assert asked(AT_NODE, "/livez", taints=taints)[0] == 200


def test_the_proxy_mode_is_served_to_the_local_host() -> None:
    assert asked(AT_LOCALHOST, "/proxyMode") == (200, "ipvs")
    assert asked(AT_LOCALHOST, "/other")[0] == 404


def test_a_node_without_an_address_does_not_listen() -> None:
    state = State(str, float, lambda: None, float)
    assert own_health.answers([LocalNode("n1", machine=("127.0.0.1",))], "ipvs", state) == {}
