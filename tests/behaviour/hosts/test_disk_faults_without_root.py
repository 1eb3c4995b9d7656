"""Without root, a power cut is complete or says what it lacks, and files can be corrupted."""

from __future__ import annotations

import json
from typing import Any

import pytest
from patience import timeout
from profile_hosts import login, profile_hosts

pytestmark = [pytest.mark.cluster, pytest.mark.more, pytest.mark.needs("host-profiles")]
SERVER = {
    "name": "redis",
    "image": "redis:7-alpine",
    "command": ["redis-server", "--protected-mode no", "--appendonly yes", "--dir /data"],
    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
}
SPEC = {"containers": [SERVER], "volumes": [{"name": "data", "emptyDir": {"medium": "Memory"}}]}


@pytest.mark.parametrize("profile", ["user", "restricted"])
def test_data_in_memory_is_lost_to_truncation_and_to_power_cuts(profile: str) -> None:
    def run(action: str, **fields: Any) -> Any:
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
        file = hosts.shared / "loss.yaml"
        file.write_text(json.dumps(head | {"metadata": {"name": "loss"}, "spec": spec}))
        result = json.loads(user.tried(*user.command("chaos", "run", str(file), "-ojson")).stdout)
        assert "acknowledged writes were lost" in str(result["reasons"]), result["claims"]
        return result["faults"][0]

    with profile_hosts(profile, 1, ray=False) as hosts:
        user = login(hosts)
        try:
            user.raykube("up", "--members=1", "--nodes=1", "--wait=10m")
            user.kubectl("run", "db", "--image=any", "--overrides", json.dumps({"spec": SPEC}))
            user.kubectl("expose", "pod/db", "--port=6379")
            user.kubectl("wait", "--for=condition=Ready", "pod/db", timeout())
            damage = {"volumePath": "/data", "path": "/data/**/*.aof", "effect": "Truncate"}
            assert run("Corrupt", corrupt=damage | {"bytes": 1000})["tookEffect"]
            for cut in (run("PowerOff"), run("PowerOff", target={"name": "node-0"})):
                assert cut["tookEffect"] == (profile == "user"), cut
                assert cut["tookEffect"] or "connections: Close" in cut["incomplete"][0]
            assert run("PowerOff", powerOff={"connections": "Close"})["tookEffect"]
        finally:
            user.tried(*user.command("down"))
