"""Pods and Ray tasks on a real Ray cluster with fake GPUs. The steps are in scenarios.py."""

from __future__ import annotations

import pytest
from random_cases import first_seed
from shared_host import HERE, isolated

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1200),
    pytest.mark.needs("hosts"),
]


def run(*arguments: str) -> None:
    assert isolated(str(HERE / "scenarios.py"), *arguments) == 0, "see the captured output"


def test_pods_and_ray_tasks_share_one_account() -> None:
    run("sharing")


def test_pods_use_the_resources_of_their_tasks_and_actors() -> None:
    assert isolated(str(HERE / "nesting.py")) == 0, "see the captured output"


def test_running_pods_do_not_depend_on_rays_head() -> None:
    run("head_loss")


def test_no_resource_has_two_owners_under_churn() -> None:
    seed = str(first_seed())
    print(f"RAYKUBE_SEED={seed}")
    run("churn", seed, "240")


@pytest.mark.parametrize("option", ["--share-resources", "--no-share-resources"])
def test_rays_autoscaler_starts_and_stops_hosts_for_pods(option: str) -> None:
    run("autoscaling", option)
