"""The cloud options of `raykube up` are validated before anything starts."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.cli import main
from cluster.cli.creation import cloud, settings_files, up
from cluster.cli.creation.up_options import UpOptions
from cluster.compose import ClusterSpec
from cluster.lifecycle.errors import LifecycleError


def test_the_provider_follows_from_where_the_cluster_runs() -> None:
    assert cloud.provider("auto", "") == "local"
    assert cloud.provider("auto", "192.0.2.1:6379") == "ray"
    assert cloud.provider("none", "") == ""
    assert cloud.provider("aws", "") == "aws"


@pytest.mark.parametrize("name", ["gce", "json"])
def test_a_module_that_is_no_provider_is_refused(name: str) -> None:
    with pytest.raises(LifecycleError, match=f"cloud provider {name}"):
        cloud.provider(name, "")


def test_a_pool_is_a_list_of_ranges() -> None:
    assert cloud.pool("192.0.2.8-192.0.2.20") == "192.0.2.8-192.0.2.20"
    with pytest.raises(LifecycleError, match="--load-balancer-pool"):
        cloud.pool("192.0.2.8-")


def options(words: str) -> UpOptions:
    return UpOptions.of(main.up.make_context("up", words.split()))


def test_only_a_ray_cluster_can_provide_hosts_for_more_nodes() -> None:
    assert cloud.max_nodes(options("--max-nodes 5 --ray-address auto")) == 5
    for wrong in ("", "--ray-address auto --nodes 6", "--ray-address auto --nodes auto"):
        with pytest.raises(LifecycleError, match="--max-nodes"):
            cloud.max_nodes(options(f"--max-nodes 5 {wrong}"))


def test_nodes_follow_ray_hosts_when_enabled() -> None:
    assert cloud.nodes(options("--nodes auto --ray-address auto")) == (1, True)
    assert cloud.nodes(options("--nodes auto")) == (1, False)
    assert cloud.nodes(options("--nodes 4 --ray-address auto")) == (4, False)
    with pytest.raises(LifecycleError, match="cloud provider ray"):
        cloud.nodes(options("--nodes auto --ray-address auto --cloud-provider aws"))


@pytest.mark.parametrize("nodes", ["auto", "4"])
def test_every_node_count_gives_a_valid_spec(nodes: str) -> None:
    settings = up._settings(options(f"--nodes {nodes} --ray-address auto --pod-network host"))
    assert settings["each_machine"] == (nodes == "auto")
    ClusterSpec("one", "/var/lib/one", 16, **settings)


def test_settings_are_those_of_the_provider(tmp_path: Path) -> None:
    path = tmp_path / "cloud.yaml"
    path.write_text("region: eu-central-1\n")
    assert settings_files.cloud(str(path), "aws") == {"region": "eu-central-1"}
    for provider, said in (("ray", "expected idleSeconds"), ("local", "local has no settings")):
        with pytest.raises(LifecycleError, match=said):
            settings_files.cloud(str(path), provider)


@pytest.mark.parametrize(
    ("option", "address", "shares"),
    [(None, "", False), (None, "auto", True), (False, "auto", False), (True, "", True)],
)
def test_resources_are_shared_by_default_only_on_a_given_ray_cluster(
    option: bool | None, address: str, shares: bool
) -> None:
    flag = {None: "", True: "--share-resources", False: "--no-share-resources"}[option]
    assert cloud.shares_resources(options(f"{flag} --ray-address={address}")) == shares
