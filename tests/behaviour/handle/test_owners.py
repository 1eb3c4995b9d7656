"""Objects that are tied to Ray actors and jobs, for an ordinary user without kubectl."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from patience import eventually
from profile_hosts import hide, login, profile_hosts

from capabilities import fixture_needs
from cluster.lab.harness.hosts import Hosts

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]
EXAMPLE = Path(__file__).parents[3] / "examples/ray/containers_from_actors.py"
RESERVATIONS = """
import ray
ray.init()
# A pod has a group of its own only if its actor's node was not ready.
print(sum(group["state"] != "REMOVED" for group in ray.util.placement_group_table().values()))
"""
MODULE = """
import os

def create(kube, name, **options):
    kube.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}, **options)

class Owner:
    def __init__(self, kube):
        self.name = f"actor-{os.getpid()}"
        create(kube, self.name, owner="actor")

    def secret(self):
        return self.name
"""
RESTART = """
import os, ray, raykube, cluster
ray.init()
kube = raykube.up(name="on-ray", nodes="auto", members=1, exist_ok=True)
ray.get(ray.remote(max_calls=1)(cluster.create).remote(kube, "job", owner="job"))
actor = ray.remote(max_restarts=1, max_task_retries=-1)(cluster.Owner).remote(kube)
first = ray.get(actor.secret.remote())
ray.kill(actor, no_restart=False)
kube.wait_gone("secret", first, timeout_s=300)
second = ray.get(actor.secret.remote())
cluster.create(kube, "marker", lifetime_s=3)
kube.wait_gone("secret", "marker", timeout_s=300)
assert [each["metadata"]["name"] for each in kube.list("secrets", "default")] == [second, "job"]
os._exit(0)
"""
JOB_EXITED = 'import raykube; raykube.connect("on-ray").wait_gone("secret", "job", timeout_s=300)'


@pytest.fixture(scope="module")
@fixture_needs("host-profiles")
def hosts() -> Iterator[Hosts]:
    with profile_hosts("user-single-id") as running:
        for number in running.numbers:
            hide(running, number, "kubectl")
        shutil.copy(EXAMPLE, running.shared)
        # The user's modules have the names of raykube's packages.
        (running.shared / "cluster.py").write_text(MODULE)
        (running.shared / "actors.py").touch()  # These hosts preload raykube's in workers.
        yield running


def python(hosts: Hosts, *arguments: str) -> str:
    environment = "env", "-C", str(hosts.shared), f"PYTHONPATH={hosts.shared}"
    return login(hosts).run(*environment, "python", *arguments, usual_s=600)


@pytest.mark.parametrize("count", [4, pytest.param(200, marks=pytest.mark.more)])
def test_the_example_leaves_nothing_after_an_actor_is_killed(hosts: Hosts, count: int) -> None:
    assert len(EXAMPLE.read_text().splitlines()) <= 40
    output = python(hosts, EXAMPLE.name, str(count), "redis:7-alpine")
    assert f"{count} containers computed the sum {sum(n * n for n in range(count))}\n" in output
    assert "Pods left by a killed actor: 0\n" in output
    for user in (login(hosts, number) for number in hosts.numbers):
        eventually(lambda user=user: "sleep 900" not in user.run("ps", "-eo", "args"))
    eventually(lambda: python(hosts, "-c", RESERVATIONS) == "0\n")


@pytest.mark.more
def test_objects_last_as_long_as_their_job_or_their_actors_process(hosts: Hosts) -> None:
    python(hosts, "-c", RESTART)
    python(hosts, "-c", JOB_EXITED)
