"""Which zone an endpoint is for, with the annotation topology-mode: Auto."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest

from cluster.controllers.networking import topology_hints
from cluster.controllers.networking.topology_hints import NoHints

EVEN = {"a": 0.5, "b": 0.5}


def node(zone: str, cpu: str = "2", ready: str = "True", **labels: str) -> dict[str, Any]:
    return {
        "metadata": {"name": "n", "labels": {"topology.kubernetes.io/zone": zone, **labels}},
        "status": {
            "allocatable": {"cpu": cpu},
            "conditions": [{"type": "Ready", "status": ready}],
        },
    }


def test_zones_are_weighted_by_the_cpus_of_their_ready_nodes() -> None:
    nodes = [node("a", "3"), node("b", "500m"), node("b", "500m"), node("c", ready="False")]
    assert topology_hints.shares(nodes) == {"a": 0.75, "b": 0.25}


def test_endpoints_are_hinted_for_their_own_zone_when_balanced() -> None:
    assert topology_hints.given(["a", "b", "a", "b"], EVEN) == ["a", "b", "a", "b"]
    assert topology_hints.given(["a", "a", "b"], {"a": 2 / 3, "b": 1 / 3}) == ["a", "a", "b"]


def test_an_underserved_zone_gets_endpoints_from_other_zones() -> None:
    assert topology_hints.given(["a"] * 4, EVEN) == ["b", "b", "a", "a"]
    assert Counter(topology_hints.given(["a"] * 9 + ["b"], EVEN)) == {"a": 5, "b": 5}


def test_no_hints_are_set_with_too_few_zones_or_endpoints() -> None:
    with pytest.raises(NoHints, match="in one zone"):
        topology_hints.shares([node("a"), node("a")])
    with pytest.raises(NoHints, match="no zone"):
        topology_hints.shares([node("a"), node("")])
    with pytest.raises(NoHints, match=r"too few endpoints .* for 2 zones"):
        topology_hints.given(["a"], EVEN)
    with pytest.raises(NoHints, match="without a zone"):
        topology_hints.given(["a", ""], EVEN)
