"""A cluster whose Events and Leases are in a second store, through its whole lifecycle."""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cluster_commands import Cluster
from patience import eventually, seconds

from cluster.cli.errors import NOT_READY, USAGE

pytestmark = [pytest.mark.more, pytest.mark.timeout(1500), pytest.mark.needs("etcdctl", "cluster")]
WAIT = f"--wait={seconds(180):.0f}s"
CONFIG = "{apiVersion: raykube.dev/v1alpha1, kind: Cluster, auxStore: [leases, events], etcd: true}"
SMALL = ("--nodes=0", "--simulated-nodes=1")
EVENT = {
    "apiVersion": "v1", "kind": "Event", "metadata": {"name": "kept"},
    "involvedObject": {"namespace": "default"},
}  # fmt: skip


@pytest.fixture
def home() -> Iterator[str]:
    directory = tempfile.mkdtemp(prefix="rk-")  # The path must be short: it holds a Unix socket.
    try:
        yield directory
    finally:
        for name in ("split", "copy"):
            Cluster(name, directory, "").raykube("down", check=False)
        shutil.rmtree(directory, ignore_errors=True)


def stored_resources(cluster: Cluster, variable: str = "ETCDCTL_ENDPOINTS") -> set[str]:
    """Return the second part of each key in the store that a variable of `etcd.env` names."""
    script = f'. "$0"; ETCDCTL_ENDPOINTS=${variable} etcdctl get --prefix --keys-only /registry/'
    command = ["sh", "-c", script, str(cluster.folder / "etcd.env")]
    return {key.split("/")[2] for key in subprocess.check_output(command, text=True).split()}


def aux(cluster: Cluster, command: str) -> Any:
    return json.loads(cluster.raykube("store", command, "--aux", "-o", "json").stdout)


def assert_schedules(cluster: Cluster, name: str) -> None:
    """The leaders hold their Leases, write to the main store, and record Events."""
    cluster.kubectl("create", "deployment", name, "--image=any")
    eventually(lambda: cluster.get("deployment", name)["status"].get("readyReplicas"), usual_s=60)
    scheduled = ("get", "events.v1.events.k8s.io", "--field-selector=reason=Scheduled", "-o=name")
    eventually(lambda: f"/{name}-" in cluster.out(*scheduled))


def check_outage(cluster: Cluster) -> None:
    for member in ("aux-store-0", "aux-store-1"):
        cluster.raykube("kill", member, "--hold", "1h")
    status = cluster.raykube("status", check=False)
    assert status.returncode == NOT_READY
    assert "the auxiliary store is down" in status.stderr
    cluster.kubectl("create", "configmap", "during-the-outage")
    for member in ("aux-store-0", "aux-store-1"):
        cluster.raykube("kill", member, "--release")
    cluster.raykube("start", WAIT)
    assert_schedules(cluster, "after-the-outage")


def check_repair(cluster: Cluster) -> None:
    def voters() -> dict[str, int]:
        return {m["name"]: m["id"] for m in aux(cluster, "members") if not m["learner"]}

    cluster.raykube("store", "move-leader", "aux-store-1")
    eventually(lambda: cluster.leader("aux-store") == "aux-store-1")
    before = voters()["aux-store-2"]
    cluster.raykube("kill", "aux-store-2", "--hold", "1h")
    eventually(lambda: "held down" in cluster.components()["aux-store-2"]["detail"])
    shutil.rmtree(cluster.folder / "store" / "aux-store-2")
    cluster.raykube("kill", "aux-store-2", "--release")
    eventually(lambda: voters().get("aux-store-2", before) != before, usual_s=90)


def test_events_and_leases_stay_in_their_own_store(home: str) -> None:
    cluster, backup = Cluster("split", home, f"{home}/kubeconfig"), f"{home}/backup.db"
    Path(config := f"{home}/cluster.yaml").write_text(CONFIG)
    cluster.raykube("up", "--config", config, *SMALL, "--kubeconfig", cluster.kubeconfig, WAIT)
    assert_schedules(cluster, "web")
    cluster.kubectl("create", "-f-", stdin=json.dumps(EVENT))
    separate = {"events", "coordination.k8s.io", "fences"}
    assert stored_resources(cluster, "AUX_STORE_ENDPOINTS") == separate
    assert not stored_resources(cluster) & separate
    assert [member["healthy"] for member in aux(cluster, "status")] == [True] * 3

    check_outage(cluster)
    check_repair(cluster)
    pid = cluster.components()["aux-store-0"]["pid"]
    cluster.raykube("upgrade", WAIT)
    assert cluster.components()["aux-store-0"]["pid"] != pid
    assert "is not in the backup" in cluster.raykube("store", "snapshot", backup).stdout

    cluster.raykube("stop")
    refused = cluster.raykube("up", "--aux-store=events", check=False)
    assert (refused.returncode, "aux_store" in refused.stderr) == (USAGE, True)
    cluster.raykube("start", WAIT)
    cluster.kubectl("get", "event", "kept")
    assert_schedules(cluster, "after-the-restart")
    cluster.raykube("down")

    copy = Cluster("copy", home, f"{home}/copy.kubeconfig")
    options = "--members=1", "--aux-store=events", "--kubeconfig", copy.kubeconfig, *SMALL, WAIT
    assert "events are not restored" in copy.raykube("up", "--restore", backup, *options).stderr
    copy.kubectl("get", "configmap", "during-the-outage")
    assert_schedules(copy, "restored")
