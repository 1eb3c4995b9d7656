"""The components of a lost host move to other hosts, also if the command is interrupted."""

from __future__ import annotations

import itertools
import json
import shutil
import sys
from functools import partial
from pathlib import Path

import interrupted_command
import pytest
from patience import eventually
from ray_machines import NOTICED_SOON, Machine, status

from actors import discovery
from actors.supervision import Phase
from cluster.lab.harness.hosts import Hosts, address, quick
from cluster.lifecycle import intents

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600), pytest.mark.needs("hosts")]


def started(hosts: Hosts, grace_period: str) -> Machine:
    head = Machine(hosts, f"{hosts.disk}/home", 1)
    head.up("--nodes=0", "--no-metrics", f"--machine-grace-period={grace_period}")
    head.kubectl("create", "secret", "generic", "kept", "--from-literal=word=secret")
    return head


def is_whole(head: Machine, lost: int) -> bool:
    entries = status(head).values()
    assert all(each["ready"] and not each["host"].endswith(address(lost)) for each in entries)
    assert "c2VjcmV0" in head.kubectl("get", "secret", "kept", "-o", "json")
    members = json.loads(head.raykube("store", "members", "-o", "json"))
    return [member["learner"] for member in members] == [False] * 3


def directory_of(hosts: Hosts) -> str:
    return f"{hosts.state['folder']}/disks/1/home/default"


def wait_until_lost(hosts: Hosts, number: int) -> None:
    def phases() -> set[str]:
        entries = discovery.read(directory_of(hosts)).values()
        return {each["phase"] for each in entries if each["host"].endswith(address(number))}

    eventually(lambda: phases() <= {Phase.AWAY}, usual_s=120)


def test_the_supervisor_replaces_a_lost_host() -> None:
    with quick(3, **NOTICED_SOON) as hosts:
        head = started(hosts, "1s")
        hosts.power_off(3)
        log = Path(directory_of(hosts), "logs/supervisor.log")
        eventually(lambda: "repair exited with code 0" in log.read_text(), usual_s=180)
        eventually(lambda: is_whole(head, 3))


@pytest.mark.more
@pytest.mark.parametrize("signal", ["SIGKILL", "SIGINT"])
def test_every_step(signal: str) -> None:
    with quick(4, off=1, **NOTICED_SOON) as hosts:
        head, (lost, spare) = started(hosts, "0s"), (2, 4)
        for step in itertools.count():
            hosts.power_on(spare)
            hosts.power_off(lost)
            shutil.rmtree(f"{hosts.state['folder']}/disks/{lost}")
            wait_until_lost(hosts, lost)
            words = ("replace-machine", address(lost))
            command = (
                sys.executable,
                "-P",
                interrupted_command.__file__,
                signal,
                str(step),
                *words,
            )
            output = head.run("sh", "-c", '"$@" || true', "sh", *command)
            print(signal, step, output.strip(), flush=True)
            if interrupted_command.MARK in output:
                head.raykube(*words)
            assert intents.unfinished(directory_of(hosts)) == []
            eventually(partial(is_whole, head, lost))
            if interrupted_command.MARK not in output:
                break
            lost, spare = spare, lost


@pytest.mark.more
def test_a_store_is_recovered_from_a_survivor_on_another_host() -> None:
    with quick(3, **NOTICED_SOON) as hosts:
        head = started(hosts, "0s")

        def wipe(number: int) -> None:
            member = f"store-{number - 1}"
            shutil.rmtree(f"{hosts.state['folder']}/disks/{number}/home/default/store/{member}")
            head.raykube("kill", member)

        wipe(2)  # The supervisor replaces a single member.
        log = Path(directory_of(hosts), "logs/supervisor.log")
        eventually(lambda: "repair exited with code 0" in log.read_text(), usual_s=180)

        hosts.power_off(3)
        wait_until_lost(hosts, 3)
        wipe(1)
        eventually(lambda: "store recover" in head.tried(*head.command("status")).stderr)
        head.raykube("store", "recover")
        eventually(lambda: is_whole(head, 3))


@pytest.mark.more
def test_a_store_is_recovered_after_the_loss_of_the_supervisor_and_another_host() -> None:
    with quick(3, **NOTICED_SOON) as hosts:
        head, second = (Machine(hosts, f"{hosts.disk}/home", number) for number in (1, 2))
        second.up("--nodes=3", "--no-metrics", "--no-ingress")
        second.kubectl("create", "secret", "generic", "kept", "--from-literal=word=secret")
        for number in (3, 2):
            hosts.power_off(number)
        eventually(
            lambda: "store recover" in head.tried(*head.command("status")).stderr, usual_s=180
        )
        head.raykube("store", "recover")
        assert "c2VjcmV0" in head.kubectl("get", "secret", "kept", "-o", "json")
        entries = status(head).items()
        assert {name for name, entry in entries if not entry["ready"]} == {"node-1", "node-2"}
