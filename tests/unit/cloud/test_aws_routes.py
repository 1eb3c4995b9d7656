"""When the cloud network routes pod traffic, nodes set up no overlay."""

from __future__ import annotations

import pytest

from actors.placement import Machine
from cluster import compose
from cluster.cloud.providers import aws
from cluster.compose import ClusterSpec

MACHINES = [Machine(f"192.0.2.{number}", str(number), str(number), {}) for number in (1, 2)]


@pytest.mark.parametrize("routes", [True, False])
def test_nodes_on_several_hosts_use_an_overlay_unless_the_cloud_has_routes(
    routes: bool,
) -> None:
    cluster = ClusterSpec(
        "a", "/a", 16, nodes=2, pod_networks=True, cloud_provider="aws",
        cloud_config={"routes": routes},
    )  # fmt: skip
    actors = compose.plan(cluster, MACHINES).actors
    kinds = {each.class_path.partition(":")[2] for actor in actors for each in actor.components}
    assert ("Overlay" in kinds) != routes


def test_a_non_boolean_routes_setting_is_rejected() -> None:
    aws.check({"routes": True})
    with pytest.raises(ValueError, match="routes: expected true or false"):
        aws.check({"routes": "no"})
