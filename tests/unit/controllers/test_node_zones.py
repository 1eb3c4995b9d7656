"""Which unresponsive nodes have their pods evicted, and at what rate."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.controllers.nodes import node_zones
from cluster.controllers.nodes.node_zones import Evictions, nodes_per_s


def node(name: str, ready: str, zone: str = "a") -> dict[str, Any]:
    return {
        "metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": zone}},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    }


def counted(*nodes: dict[str, Any], now_s: float = 0.0) -> Evictions:
    evictions = Evictions()
    evictions.count(lambda: nodes, now_s)
    return evictions


@pytest.mark.parametrize(
    ("ready", "not_ready", "expected"),
    [
        (9, 1, 0.1),
        (1, 2, 0.1),
        (2, 3, 0.0),
        (22, 29, 0.01),
        (0, 4, 0.1),
    ],
)
def test_the_eviction_rate_of_a_zone_depends_on_its_health(
    ready: int, not_ready: int, expected: float
) -> None:
    assert nodes_per_s(ready, not_ready) == expected


def test_one_node_is_evicted_every_ten_seconds() -> None:
    down = [node(f"down-{number}", "Unknown") for number in range(2)]
    evictions = counted(*down, *(node(f"up-{number}", "True") for number in range(8)))
    assert evictions.grant(down[0], 100.0)
    assert not evictions.grant(down[1], 109.0)
    assert evictions.grant(down[1], 110.0)


def test_zones_do_not_wait_for_each_other() -> None:
    down = [node("a1", "Unknown", "a"), node("b1", "False", "b")]
    evictions = counted(*down, node("b2", "True", "b"))
    assert evictions.grant(down[0], 100.0)
    assert evictions.grant(down[1], 100.0)


def test_no_pod_is_evicted_while_no_node_is_ready() -> None:
    evictions = counted(node("a1", "Unknown"), node("b1", "Unknown", "b"))
    assert evictions.stopped
    assert not evictions.grant(node("a1", "Unknown"), 100.0)
    evictions.count(lambda: [node("a1", "Unknown"), node("b1", "True", "b")], 101.0)
    assert evictions.grant(node("a1", "Unknown"), 101.0)


def test_a_small_unhealthy_zone_evicts_from_no_node_unless_the_nodes_are_excluded():
    def is_granted(labels):
        ready = {"metadata": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}
        lost = {"metadata": {"labels": labels}}
        evictions = node_zones.Evictions()
        evictions.count(lambda: [ready, lost, lost, lost], 0.0)
        return evictions.grant(lost, 0.0)

    assert not is_granted({})
    assert is_granted({node_zones.EXCLUDED: ""})
