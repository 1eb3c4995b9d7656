"""A cloud replaces Ray's workers and its head. `-s` shows the pause of API writes.

RAYKUBE_NOTICE_S sets the notice of a preemption. The default is 60 s, or more on a slow host.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from cloud_hosts import (
    AUTOSCALED_HEAD,
    announce_preemption,
    autoscaler_config,
    cloud_hosts,
    directory,
    placement,
)
from patience import eventually, seconds, timeout
from profile_hosts import login
from ray_machines import Machine, ready_nodes, status

from cluster.compose.control_plane_hosts import MOVABLE
from cluster.lab.harness.hosts import Hosts

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("host-profiles"),
    pytest.mark.more,
    pytest.mark.timeout(1800),
]
SCENARIO = Path(__file__).with_name("scenario")
EXAMPLES = Path(__file__).parents[3] / "examples" / "ray"


def deploy(user: Machine) -> None:
    user.kubectl("apply", f"-f={SCENARIO}/web.yaml")
    user.kubectl("rollout", "status", "deployment/web", timeout(180))


@contextmanager
def steady_load(hosts: Hosts) -> Iterator[dict[str, Any]]:
    command = [*hosts.inside(1), sys.executable, str(SCENARIO / "steady_load.py")]
    pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
    report: dict[str, Any] = {}
    with subprocess.Popen(command, env=hosts.environment, **pipes) as load:
        assert load.stdout.readline() == b"started\n"
        yield report
        report |= json.loads(load.communicate()[0])
    stored = login(hosts).kubectl("get", "configmaps", "-o=jsonpath={.items[*].metadata.name}")
    assert report["writes"]
    assert set(report["writes"]) <= set(stored.split())


def wait_until_spread(hosts: Hosts) -> None:
    """Wait until each running host has a voting member and a node, and no move remains."""
    head = login(hosts)
    addresses = {hosts.address(number) for number in hosts.numbers if hosts.is_on(number)}

    def is_spread() -> bool:
        placed = placement(hosts, *MOVABLE, "supervisor", "standby")
        assert set(placed.values()) == addresses, placed
        for kind in ("store", "api-server", "standby", "scheduler"):
            used = [address for name, address in placed.items() if name.startswith(kind)]
            assert len(set(used)) == len(used), placed
        members = json.loads(head.raykube("store", "list-members", "-o", "json"))
        return sum(not member["learner"] for member in members) == len(ready_nodes(head)) == 3

    eventually(is_spread, usual_s=240)


def preempt(hosts: Hosts, number: int) -> None:
    """Give notice, and terminate the host as soon as only its empty node remains."""
    head, address = login(hosts), hosts.address(number)
    [node] = [name for name, host in placement(hosts, "node").items() if host == address]
    notice_s = float(os.environ.get("RAYKUBE_NOTICE_S") or seconds(60))
    announce_preemption(hosts, number, notice_s)
    announced_s = time.monotonic()
    pods = "get", "pods", "-o=name", f"--field-selector=spec.nodeName={node}"
    eventually(lambda: not head.kubectl(*pods), "the pods have left")
    kinds = *MOVABLE, "supervisor"
    others = {hosts.address(each) for each in hosts.numbers} - {address}
    eventually(lambda: {*placement(hosts, *kinds).values()} == others, usual_s=120)
    print(f"{address} was empty after {time.monotonic() - announced_s:.0f} of {notice_s:.0f} s")
    hosts.discard(number)


def test_every_worker_is_replaced_with_notice_and_then_one_without() -> None:
    with cloud_hosts(3) as hosts:
        login(hosts, 2).up("--nodes=auto", "--api-servers=3", "--host-grace-period=20s")
        head = login(hosts)
        head.raykube("export", "kubeconfig")
        deploy(head)
        with steady_load(hosts) as report:
            for number in (2, 3):
                preempt(hosts, number)
                hosts.power_on(number)
                wait_until_spread(hosts)
        print(
            f"{len(report['writes'])} writes, longest pause {report['longest_pause_s']:.2f} s, "
            f"{report['requests']} requests, load {os.getloadavg()[0]:.0f}"
        )
        assert report["requests"]
        assert report["failures"] == []

        with steady_load(hosts):
            hosts.discard(2)
            hosts.power_on(2)
            wait_until_spread(hosts)
        head.kubectl("rollout", "status", "deployment/web", timeout(180))
        head.raykube("stop", "--force")
        head.raykube("start", f"--wait={seconds(120):.0f}s")
        wait_until_spread(hosts)
        head.raykube("down", "--force")
        assert not any(Path(hosts.state["folder"]).glob("disks/*/home/.raykube/default"))


@pytest.mark.parametrize("profile", ["user", "restricted"])
def test_the_control_plane_follows_its_selector_and_no_node_restarts(profile: str) -> None:
    with cloud_hosts(3, off=2, profile=profile) as hosts:
        head = login(hosts)
        options = "--nodes=auto", "--control-plane-selector=pool=system"
        refused = head.tried(*head.command("up", "--ray-address=auto", *options))
        assert "pool=system matches no Ray host" in refused.stderr

        def join(number: int) -> None:
            hosts.power_on(number, ray=False)
            hosts.start_ray(number, "--labels=pool=system")

        join(2)
        head.up(*options)
        assert set(placement(hosts, *MOVABLE).values()) == {hosts.address(2)}
        node = status(head)["node-0"]["pid"]
        join(3)
        announce_preemption(hosts, 2, 3600)
        eventually(lambda: '"move"' in (directory(hosts) / "operations.json").read_text())
        head.run(
            "pkill", "-KILL", "-f", "Reconcile[P]lacement"
        )  # The supervisor finishes the move.
        eventually(
            lambda: {*placement(hosts, *MOVABLE).values()} == {hosts.address(3)}, usual_s=180
        )
        hosts.discard(2)
        deploy(head)
        head.kubectl("logs", "deployment/web")
        assert status(head)["node-0"]["pid"] == node


def run_example(hosts: Hosts, resume: str) -> None:
    """Run the start commands as `ray up` does, and wait for the one that runs raykube."""
    example = yaml.safe_load((EXAMPLES / "cluster.yaml").read_text(encoding="utf-8"))
    head = login(hosts)
    config = autoscaler_config(hosts, max_workers=0)
    head.run("sh", "-c", 'cd; echo "$1" >new; mv -f new ray_bootstrap_config.yaml', "-", config)
    for number in hosts.numbers:
        commands = example["worker_start_ray_commands"]
        variables = {"RAY_HEAD_IP": hosts.address(1)}
        if number == 1:
            commands, variables = (
                [*example["head_start_ray_commands"][:-1], resume],
                AUTOSCALED_HEAD,
            )
        script = f"cd; exec >>start.log 2>&1; {' && '.join(commands)}"
        settings = map("=".join, variables.items())
        login(hosts, number).run("env", *settings, "setsid", "--wait", "bash", "-c", script)
    eventually(lambda: head.tried("pgrep", "-f", "bin/raykube[ ]up").returncode, usual_s=300)
    output = head.run("cat", f"{hosts.home}/raykube-up.log")
    assert "Cluster default is" in output, output


@pytest.mark.needs("ray-disk-storage")
def test_the_examples_bring_a_cluster_back_on_an_empty_head() -> None:
    launcher, kuberay = (
        yaml.safe_load((EXAMPLES / name).read_text(encoding="utf-8"))
        for name in ("cluster.yaml", "raycluster.yaml")
    )
    of_launcher = launcher["head_start_ray_commands"][-1]
    [container] = kuberay["spec"]["headGroupSpec"]["template"]["spec"]["containers"]
    of_kuberay = container["lifecycle"]["postStart"]["exec"]["command"][-1]
    with cloud_hosts(3, off=3) as hosts:
        for number in hosts.numbers:
            hosts.power_on(number, ray=False)
        run_example(hosts, of_launcher)
        head = login(hosts)
        deploy(head)
        head.kubectl("create", "secret", "generic", "kept", "--from-literal=a=b")
        again = head.tried(*head.command("up", "--ray-address=auto", "--resume", "--min-hosts=3"))
        assert (again.returncode, "running already" in again.stdout + again.stderr) == (0, True)

        for command, keep_address in ((of_launcher, True), (of_kuberay, False)):
            hosts.discard(1, keep_address=keep_address)
            hosts.power_on(1, ray=False)
            run_example(hosts, command)
            assert head.kubectl("get", "secret", "kept", "-o=jsonpath={.data.a}") == "Yg=="
            wait_until_spread(hosts)
            head.kubectl("rollout", "restart", "deployment/web")
            head.kubectl("rollout", "status", "deployment/web", timeout(240))


def test_a_head_with_most_of_the_store_is_replaced_from_a_survivor_or_else_a_backup() -> None:
    with cloud_hosts(2) as hosts:
        head, backups = login(hosts), hosts.shared / "backups"
        options = "--nodes=auto", "--resume", "--backup-every=5s", f"--backup-dir={backups}"
        head.up(*options, "--min-hosts=2")
        head.kubectl("create", "secret", "generic", "kept", "--from-literal=a=b")
        secret = "get", "secret", "kept", "-o=jsonpath={.data.a}"
        before = len([*backups.glob("*.db")])
        eventually(lambda: len([*backups.glob("*.db")]) > before + 2)

        hosts.discard(1)
        hosts.power_on(1)
        early = head.command("up", "--ray-address=auto", *options, "--min-hosts=2", "--wait=5s")
        assert "only 1 of 2 hosts" in head.tried(*early).stderr
        hosts.restart_ray(2)
        head.up(*options, "--min-hosts=2")
        assert head.kubectl(*secret) == "Yg=="

        for number in hosts.numbers:
            hosts.discard(number)
        hosts.power_on(1)
        head.up(*options, "--min-hosts=1")
        assert head.kubectl(*secret) == "Yg=="
