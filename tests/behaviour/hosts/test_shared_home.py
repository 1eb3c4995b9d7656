"""A cluster in a shared home moves to the hosts of the next batch job."""

from __future__ import annotations

import json
import re
import socket
import sys
from pathlib import Path

import interrupted_command
import pytest
from patience import eventually
from profile_hosts import login, profile_hosts
from ray_machines import NOTICED_SOON, Machine, ready_nodes, status

from actors.supervision import Phase
from cluster.lifecycle import intents
from cluster.lifecycle.intents import Operation

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1200),
    pytest.mark.needs("host-profiles"),
]
UP = ("up", "--ray-address=auto", "--nodes=auto", "--members=3", "--wait=4m")
WRITER = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: writer}
spec:
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      nodeSelector: {kubernetes.io/hostname: node-2}
      containers:
      - name: writer
        image: redis:7-alpine
        command: [sh, -c, "echo started >>/data/log; trap exit TERM; sleep 9999 & wait"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
"""


def expect_starts(user: Machine, count: int) -> None:
    read = ("exec", "writer-0", "--", "cat", "/data/log")
    eventually(lambda: user.kubectl(*read) == "started\n" * count, f"start {count}", 90)


def addresses(listing: str) -> set[str]:
    return set(re.findall(r"10\.77\.0\.\d+", listing))


def state(user: Machine) -> str:
    return str(json.loads(user.raykube("clusters", "-o", "json"))[0]["state"])


def expect_store_on(user: Machine, directory: str, expected: set[str]) -> None:
    """Wait for a move that the end of the job interrupted, and check the store's members."""
    eventually(lambda: intents.unfinished(directory) == [], "the move has finished", 90)
    assert addresses(user.raykube("store", "members")) == expected
    members = json.loads(user.raykube("store", "members", "-o", "json"))
    assert sorted((each["name"], each["learner"]) for each in members) == [
        (f"store-{index}", False) for index in range(3)
    ]


@pytest.mark.parametrize("network", ["own", "translated"])
def test_a_killed_cluster_resumes_on_fewer_hosts_with_new_addresses(network: str) -> None:
    with profile_hosts("slurm", 3, off=1) as hosts:
        first, second = login(hosts), login(hosts, 2)
        first.raykube(*UP, f"--pod-network={network}")
        hosts.power_on(3)
        (hosts.shared / "writer.yaml").write_text(WRITER)
        first.kubectl("apply", "-f", str(hosts.shared / "writer.yaml"))
        expect_starts(first, 1)

        # Host 3 is forgotten at the end of the job, and its pod keeps running.
        for switch in (hosts.power_off, hosts.power_on):
            switch(1)
            switch(2)
        assert state(second) == "stopped"
        assert "still run on its former hosts" in second.tried("raykube", *UP).stderr

        hosts.power_off(3)
        second.raykube(*UP)
        expect_starts(second, 2)
        assert ready_nodes(second) == {"node-0", "node-1", "node-2"}
        moved = {hosts.address(1), hosts.address(2)}
        expect_store_on(second, f"{hosts.home}/.raykube/default", moved)
        eventually(lambda: addresses(second.kubectl("get", "nodes", "-o", "wide")) == moved)

        # Over NFS, another host's socket refuses connections.
        (path := Path(hosts.home, ".raykube/default/supervisor.sock")).unlink()
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(path))
        assert state(first) == "running"

        hosts.power_off(2)
        hosts.power_off(1)
        hosts.power_on(1)
        first.run("ray", "stop", "--force")  # as on a login host
        first.raykube("down")
        assert not Path(hosts.home, ".raykube").exists()


@pytest.mark.parametrize(
    ("step", "remaining"), [("Adding", 2), ("Starting", 2), ("Waiting until", 2), ("Starting", 1)]
)
def test_a_move_of_a_member_finishes_on_the_next_hosts(step: str, remaining: int) -> None:
    settings = NOTICED_SOON | {"RAY_health_check_failure_threshold": "5"}
    with profile_hosts("slurm", 3, registry=False, settings=settings) as hosts:
        user, directory = login(hosts), f"{hosts.home}/.raykube/default"
        user.raykube(*UP, "--nodes=0", "--no-metrics", "--machine-grace-period=0s")
        user.kubectl("create", "configmap", "kept")
        lost = hosts.address(3)
        hosts.power_off(3)
        eventually(
            lambda: Phase.AWAY in {each["phase"] for each in status(user).values()}, usual_s=120
        )

        # The stopped command keeps its lock, so the supervisor cannot finish the move.
        output = Path(hosts.home, "output")
        command = sys.executable, "-P", interrupted_command.__file__, "SIGSTOP", f"{step} store-"
        background = f'setsid "$@" >{output} 2>&1 </dev/null &'
        user.run("sh", "-c", background, "sh", *command, "replace-host", lost)
        eventually(lambda: interrupted_command.MARK in output.read_text(), usual_s=120)

        hosts.power_off(2)
        hosts.power_off(1)
        numbers = range(1, remaining + 1)
        for number in numbers:
            hosts.power_on(number)
        user.raykube("start", "--ray-address=auto", "--wait=4m")
        eventually(lambda: not intents.subjects(directory, Operation.MOVE), usual_s=90)
        user.raykube("replace-host", lost)
        expected = set(map(hosts.address, numbers)) if remaining > 1 else set()
        expect_store_on(user, directory, expected)
        user.kubectl("get", "configmap", "kept")
