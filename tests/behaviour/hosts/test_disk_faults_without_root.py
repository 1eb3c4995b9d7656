"""Without root, a power cut is complete or says what it lacks, and files can be corrupted."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from patience import timeout
from profile_hosts import login, profile_hosts
from ray_machines import Machine

pytestmark = [pytest.mark.cluster, pytest.mark.more, pytest.mark.needs("host-profiles")]
SERVER = {
    "name": "redis",
    "image": "redis:7-alpine",
    "command": ["redis-server", "--protected-mode no", "--appendonly yes", "--dir /data"],
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
}
SPEC = {"containers": [SERVER], "volumes": [{"name": "data", "emptyDir": {"medium": "Memory"}}]}


@dataclass(frozen=True)
class Redis:
    """A cluster with the pod `db`, whose data is in memory."""

    profile: str
    user: Machine
    experiment_file: Path

    def lose_writes(self, action: str, **fields: Any) -> Any:
        """Assert that a fault loses acknowledged writes, and return the fault's record."""
        fault = {
            "action": action,
            "target": {"pods": {"names": ["db"]}},
            "after": "2s",
            "for": "1s",
        }
        workload = {"name": "adds", "kind": "set", "client": {"driver": "redis"}, "settle": "0s"}
        spec = {"duration": "3s", "load": {"clients": 0}, "faults": [fault | fields]}
        spec["workloads"] = [workload | {"endpoints": ["db"]}]
        head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
        document = head | {"metadata": {"name": "loss"}, "spec": spec}
        self.experiment_file.write_text(json.dumps(document))
        command = self.user.command("chaos", "run", str(self.experiment_file), "-ojson")
        result = json.loads(self.user.tried(*command).stdout)
        assert "acknowledged writes were lost" in str(result["reasons"]), result["claims"]
        return result["faults"][0]


@pytest.fixture(scope="module", params=["user", "restricted"])
def redis(request: pytest.FixtureRequest) -> Iterator[Redis]:
    with profile_hosts(request.param, 1, ray=False) as hosts:
        user = login(hosts)
        try:
            user.raykube("up", "--members=1", "--nodes=1", "--wait=10m")
            user.kubectl("run", "db", "--image=any", "--overrides", json.dumps({"spec": SPEC}))
            user.kubectl("expose", "pod/db", "--port=6379")
            user.kubectl("wait", "--for=condition=Ready", "pod/db", timeout())
            yield Redis(request.param, user, hosts.shared / "loss.yaml")
        finally:
            user.tried(*user.command("down"))


def test_a_truncated_file_loses_writes(redis: Redis) -> None:
    damage = {"volumePath": "/data", "path": "/data/**/*.aof", "effect": "Truncate", "bytes": 1000}
    assert redis.lose_writes("Corrupt", corrupt=damage)["tookEffect"]


@pytest.mark.parametrize(
    "target", [{"pods": {"names": ["db"]}}, {"name": "node-0"}], ids=["pod", "node"]
)
def test_a_power_cut_is_complete_or_says_what_it_lacks(redis: Redis, target: Any) -> None:
    cut = redis.lose_writes("PowerOff", target=target)
    assert cut["tookEffect"] == (redis.profile == "user"), cut
    assert cut["tookEffect"] or "connections: Close" in cut["incomplete"][0]


def test_a_power_cut_that_closes_connections_is_complete_in_every_mode(redis: Redis) -> None:
    assert redis.lose_writes("PowerOff", powerOff={"connections": "Close"})["tookEffect"]
