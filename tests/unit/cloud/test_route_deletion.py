"""The route controller deletes only routes that are contained in the cluster's CIDRs."""

from __future__ import annotations

import pytest

from cluster.cloud.controllers import routes
from cluster.cloud.interface import Route

CLUSTER = ["10.16.0.0/16", "fd00:16::/48"]


@pytest.mark.parametrize("is_blackhole", [False, True])
@pytest.mark.parametrize(
    ("cidr", "is_deleted"),
    [
        ("10.16.3.0/24", True),
        ("fd00:16:0:3::/64", True),
        ("0.0.0.0/0", False),
        ("10.0.0.0/8", False),
        ("10.16.0.0/15", False),
        ("10.17.0.0/24", False),
        ("::/0", False),
        ("fd00::/8", False),
    ],
)
def test_a_route_without_a_node_is_deleted_only_inside_the_cluster_cidr(
    cidr: str, is_deleted: bool, is_blackhole: bool
) -> None:
    route = Route(cidr, "", "i-0123", is_blackhole)
    assert routes.superfluous([], [route], CLUSTER) == ([route] if is_deleted else [])
