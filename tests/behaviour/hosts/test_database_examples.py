"""The experiments of examples/databases reproduce their results with the real programs."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import database_examples
import database_images
import pytest
from database_examples import CASES, EXAMPLES
from profile_hosts import login, profile_hosts
from ray_machines import Machine

from cluster.lab.harness.hosts import Hosts

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(3600),
    pytest.mark.needs("server-images", "etcd", "etcdctl", "patroni", "host-profiles", "fuse"),
]


@pytest.fixture
def hosts(profile: str) -> Iterator[Hosts]:
    """Yield one host with a cluster that has the images."""
    with profile_hosts(profile, 1, registry=False, ray=False) as running:
        user = login(running)
        try:
            user.raykube("up", "--members=1", "--nodes=2", "--wait=10m")
            for layout in database_images.build_all(running.shared / "images"):
                user.raykube("image", "load", str(layout))
            yield running
        finally:
            user.tried(*user.command("down"))


@pytest.mark.parametrize("profile", ["firewall"])
def test_each_result_appears_in_four_of_five_runs_and_each_control_passes(hosts: Hosts) -> None:
    command = sys.executable, database_examples.__file__, f"{hosts.home}/.raykube/default", "5"
    print(output := login(hosts).run(*command, usual_s=3000))
    counts = {case: int(count) for count, case in re.findall(r"(?m)^(\d) of 5: (.*)", output)}
    for case in (each for cases in CASES.values() for each in cases):
        assert counts[str(case)] >= (4 if case.failure else 5), case


def run_example(user: Machine, file: Path) -> dict[str, object]:
    done = user.tried(*user.command("chaos", "run", str(file), "-o", "json"))
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize("profile", ["user"])
def test_an_ordinary_user_follows_the_tutorial_and_reproduces_the_results(hosts: Hosts) -> None:
    user, unexpected = login(hosts), []
    for name in ("redis", "etcd", "postgres", "patroni"):
        user.kubectl("apply", "-f", str(EXAMPLES / f"{name}.yaml"))
    for namespace in (
        "redis",
        "redis-wait",
        "etcd",
        "etcd-other",
        "patroni",
        "postgres",
        "postgres-unsafe",
    ):
        application = namespace.partition("-")[0]
        if namespace == "postgres-unsafe":
            user.kubectl("-n", application, "set", "env", "statefulset/postgres", "FSYNC=off")
        user.kubectl("rollout", "status", "statefulset", "--namespace", application)
        for case in CASES[namespace]:
            file = EXAMPLES / f"{case.file}.yaml"
            if namespace == "redis-wait":
                file = hosts.shared / "fixed.yaml"
                file.write_text(database_examples.source(case.file, application, case.edit))
            elif not case.failure:
                continue
            result = run_example(user, file)
            print(case, result["verdict"], result["reasons"], flush=True)
            unexpected += [] if case.holds(result) else [str(case)]
    assert not unexpected
