"""Hosts of a Ray cluster that are lost and return, or that run two clusters.

`test_hosts` covers a host that joins.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from patience import eventually, seconds, timeout
from ray_machines import Machine, ready_nodes, status

from cluster.lab.harness.hosts import quick

pytestmark = [pytest.mark.cluster, pytest.mark.more, pytest.mark.needs("hosts")]
SLEEP = ["--command", "--", "sleep", "1000"]
DEPLOYMENT = ["create", "deployment", "web", "--image=any", "--replicas=2", "--", "sleep", "1000"]


def test_components_of_a_lost_host_move_and_its_node_returns_with_the_host() -> None:
    soon = {"RAY_health_check_period_ms": "1000", "RAY_health_check_timeout_ms": "1000"}
    with quick(3, **soon) as hosts:
        first = Machine(hosts, f"{hosts.disk}/home")
        own = ("--nodes", "auto", "--api-servers", "3", "--machine-grace-period", "20s")
        first.up(*own)
        first.kubectl(*DEPLOYMENT)
        first.kubectl("rollout", "status", "deployment/web", timeout())
        hosts.power_off(3)
        eventually(lambda: status(first)["store-2"]["phase"] == "away", usual_s=150)
        said = first.tried(*first.command("status")).stderr
        assert "raykube replace-host 10.77.0.3" in said
        eventually(lambda: "node-2" not in first.kubectl("get", "nodes", "-o", "name"), usual_s=150)
        running = "--field-selector=status.phase=Running"
        eventually(lambda: first.kubectl("get", "pods", "-o", "name", running).count("web") == 2)
        others = ("store-2", "api-server-2")
        eventually(lambda: all(status(first)[name]["ready"] for name in others), usual_s=120)
        members = json.loads(first.raykube("store", "members", "-o", "json"))
        assert sum(not member["learner"] for member in members) == 3
        hosts.power_on(3)
        eventually(lambda: "node-2" in ready_nodes(first))
        first.raykube("down")


def test_without_the_ray_head_commands_fail_fast_and_start_recovers() -> None:
    with quick(2) as hosts:
        first = Machine(hosts, f"{hosts.disk}/home")
        first.up("--nodes", "auto", "--members", "1")
        hosts.kill_ray_head()
        assert "Ray's head" in first.tried(*first.command("status")).stderr
        first.kubectl("create", "configmap", "meanwhile")
        assert "cannot be reached" in first.tried(*first.command("stop")).stderr
        for number in (1, 2):
            hosts.restart_ray(number)
        first.raykube("start", f"--wait={seconds(120):.0f}s")
        assert "meanwhile" in first.kubectl("get", "configmaps", "-o", "name")
        first.raykube("down")


@pytest.mark.needs("ray-disk-storage")
def test_clients_work_while_the_host_of_the_first_api_server_and_ray_head_is_down() -> None:
    with quick(3, keep_head=True) as hosts:
        first = Machine(hosts, f"{hosts.disk}/home")
        first.up("--nodes", "auto", "--api-servers", "3")
        second = Machine(hosts, f"{hosts.disk}/home", number=2)
        second.keep_kubeconfig()
        hosts.power_off(1)
        write = ("create", "configmap", "meanwhile", "--request-timeout=3s")
        eventually(lambda: second.kubectl(*write))
        hosts.power_on(1)
        eventually(lambda: all(entry["ready"] for entry in status(second).values()), usual_s=120)
        assert "meanwhile" in first.kubectl("get", "configmaps", "-o", "name")
        first.raykube("down")


EXPERIMENT = """
apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: machines}
spec:
  load: {pods: 2}
"""
POWER_CUT = """
  duration: 20s
  faults:
  - {action: PowerOff, target: {name: node-1}, after: 5s, for: 1s}
"""
RAY_FAULTS = """
  duration: 50s
  faults:
  - {action: KillRayHead, after: 5s, for: 5s}
  - {action: KillRaylet, target: {name: node-1}, after: 35s, for: 5s}
"""


@pytest.mark.timeout(600)
@pytest.mark.needs("ray-disk-storage")
def test_faults_on_a_remote_host_are_reverted_automatically(tmp_path: Path) -> None:
    file = tmp_path / "faults.yaml"
    with quick(2, keep_head=True) as hosts:
        first = Machine(hosts, f"{hosts.disk}/home")
        first.up("--nodes", "auto")
        there = json.dumps({"spec": {"nodeName": "node-1"}})
        first.kubectl("run", "old", "--image=any", f"--overrides={there}", *SLEEP)
        first.kubectl("wait", "--for=condition=Ready", "pod/old", timeout())
        # A power cut needs Ray's head and may be slow, so it has an experiment of its own.
        for faults, count in ((POWER_CUT, 1), (RAY_FAULTS, 2)):
            file.write_text(EXPERIMENT + faults, encoding="utf-8")
            result = json.loads(first.raykube("chaos", "run", str(file), "-o", "json"))
            assert result["verdict"] == "Passed", result
            assert [fault["problem"] for fault in result["faults"]] == [""] * count
        restarts = "jsonpath={.status.containerStatuses[0].restartCount}"
        # Restarted because of the power failure.
        assert first.kubectl("get", "pod", "old", "-o", restarts) == "1"
        first.raykube("down")


def test_two_clusters_on_the_same_hosts_do_not_disturb_each_other() -> None:
    with quick(2) as hosts:
        first = Machine(hosts, f"{hosts.disk}/home")
        second = Machine(hosts, f"{hosts.disk}/home")
        for name, machine in (("one", first), ("two", second)):
            machine.up("--name", name, "--members", "1", "--nodes", "2")
        for name in ("one", "two"):  # both at once, each with the ports that it had
            before = addresses(first, name)
            first.raykube("stop", "--name", name)
            first.raykube("start", "--name", name, f"--wait={seconds(120):.0f}s")
            assert addresses(first, name) == before
        assert not addresses(first, "one") & addresses(first, "two")
        first.raykube("down", "--all")


def addresses(machine: Machine, name: str) -> set[str]:
    status = json.loads(machine.raykube("status", "--name", name, "-o", "json"))
    del status["supervisor"]  # It has no port and reports only its host, which clusters share.
    return {address for entry in status.values() for address in entry.get("addresses", ())}
