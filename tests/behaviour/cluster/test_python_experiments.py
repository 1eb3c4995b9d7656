"""Experiments from Python have the verdicts, reports and cleanup of `raykube chaos run`."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster_commands import Cluster
from patience import eventually, seconds

import raykube
from actors.hosts import ray_head

NAMESPACE = "from-python"
TARGET = {"pods": {"namespace": NAMESPACE, "names": ["db"]}}
CONTAINER = {"name": "db", "image": "raykube.dev/host-files", "command": ["sleep", "3600"]}
BRIEF = {"stableFor": "1s"}
STEPS = """
from pathlib import Path

def lock(step):
    Path("locked").touch()
    yield {"files locked": len(step.pods)}
    Path("locked").unlink()
"""
KILLED = f"""
import os, raykube
kube = raykube.connect("test")
with kube.fault("FailPod", {TARGET}), kube.fault("Python", {TARGET}, python="steps.py:lock"):
    os._exit(os.path.exists("locked") and 7)
"""


@pytest.fixture(scope="module")
def kube(cluster: Cluster) -> Iterator[raykube.Cluster]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RAYKUBE_HOME", str(cluster.folder.parent))
        with contextlib.closing(raykube.connect("test", ray_address="")) as handle:
            handle.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
            handle.wait("serviceaccount", "default", namespace=NAMESPACE, timeout_s=seconds(60))
            spec = {"containers": [CONTAINER], "terminationGracePeriodSeconds": 0}
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": spec}
            handle.apply(pod, NAMESPACE)
            handle.wait_ready("pod", "db", NAMESPACE, seconds(60))
            yield handle
            handle.delete("namespace", NAMESPACE)


def is_running(kube: raykube.Cluster) -> bool:
    return "running" in kube.get("pod", "db", NAMESPACE)["status"]["containerStatuses"][0]["state"]


def test_each_fault_lasts_as_long_as_its_block(kube: raykube.Cluster) -> None:
    locks = []

    def lock() -> Iterator[str]:
        locks.append("table")
        yield "the table is locked"
        locks.clear()

    with kube.fault(lock) as outer:
        with pytest.raises(ValueError, match="network belongs to"), kube.fault("Network", TARGET):
            pytest.fail("the block ran without its fault")
        with kube.fault("FailPod", TARGET) as inner:
            eventually(lambda: not is_running(kube))
        eventually(lambda: is_running(kube))
        assert locks == ["table"]
    assert (locks, outer.evidence, inner.targets) == ([], {"the table is locked": 1}, ["db"])
    assert {claim["state"] for claim in outer.run.result["claims"]} == {"proved"}
    assert "the table is locked" in Path(outer.run.report).read_text()


@pytest.mark.needs("mounts")  # Without cgroups, only a pod with a mount namespace can be paused.
def test_the_faults_of_blocks_are_saved_as_an_experiment_that_repeats_them(
    kube: raykube.Cluster,
) -> None:
    with kube.observe(objectives=BRIEF) as run:
        with pytest.raises(ValueError, match="network belongs to"), kube.fault("Network", TARGET):
            pytest.fail("the block ran without its fault")
        with kube.fault("Pause", TARGET, seconds=1):
            pass
        with kube.fault("KillContainer", TARGET):
            pass
    replayed = kube.experiment(Path(run.replay))
    assert (replayed["verdict"], replayed["seed"]) == ("Passed", run.result["seed"])
    faults = [(each["action"], each["forSeconds"]) for each in replayed["faults"]]
    assert faults == [("Pause", 1), ("KillContainer", 0)]


def test_a_check_meets_the_fault_of_even_an_empty_block(kube: raykube.Cluster) -> None:
    losses = []

    def has_data() -> None:
        assert not losses, "rows are missing"

    def wipe() -> Iterator[dict[str, int]]:
        losses.append("all")
        yield {"disks wiped": 1}
        losses.clear()

    with (
        pytest.raises(raykube.ExperimentFailed, match=r"has_data .*rows are missing"),
        kube.observe(checks=[has_data], objectives=BRIEF),
        kube.fault(wipe),
    ):
        pass


def test_the_steps_of_an_object_need_evidence(kube: raykube.Cluster) -> None:
    def migrate(step: raykube.Step) -> None:
        assert step.pods[0].name == "cache"

    steps = [lambda: {"files deleted": 0}, lambda: True, lambda: 1 / 0, migrate]
    faults = [{"action": "Python", "python": f, "target": TARGET, "after": "0s"} for f in steps]
    spec = {"duration": "1s", "load": {"clients": 0}, "objectives": BRIEF}
    result = kube.experiment(spec | {"faults": faults})
    assert result["verdict"] == "Failed"
    expected = "migrate failed", "no observed effect", "expected evidence", "ZeroDivisionError at"
    for text, reason in zip(expected, result["reasons"][:4], strict=True):
        assert text in reason


def test_the_faults_of_a_killed_program_are_removed(
    kube: raykube.Cluster, cluster: Cluster, tmp_path: Path
) -> None:
    (tmp_path / "steps.py").write_text(STEPS)
    # The killed program cannot remove its temporary files.
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    killed = subprocess.run([sys.executable, "-c", KILLED], cwd=tmp_path, env=environment)
    assert killed.returncode == 7
    [run] = cluster.folder.glob("experiments/*killed_program*")
    eventually((run / "result.json").exists)
    assert json.loads((run / "result.json").read_text())["verdict"] == "Undecided"
    assert is_running(kube)
    assert not (tmp_path / "locked").exists()


@pytest.mark.needs("pod-networks")
@pytest.mark.usefixtures("kube")
def test_only_the_actors_of_the_named_namespace_are_hit(cluster: Cluster) -> None:
    program = Path(__file__).parents[1] / "handle/ray_application.py"
    address = ray_head.load(str(cluster.folder)).address
    environment = os.environ | ray_head.running_environment(str(cluster.folder))
    subprocess.run(
        [sys.executable, program, address, "test", "kill_and_pause"], env=environment, check=True
    )


@pytest.mark.more
def test_a_block_does_not_run_without_its_fault(kube: raykube.Cluster) -> None:
    with (
        pytest.raises(raykube.ExperimentUndecided, match="matches nothing"),
        kube.without("pod/typo"),
    ):
        pytest.fail("the block ran without its fault")


@pytest.mark.more
@pytest.mark.timeout(900)
def test_the_faults_of_components_and_pods_work_as_blocks(kube: raykube.Cluster) -> None:
    node, member = {"name": "node-2"}, {"kind": "store", "leader": False}
    blocks = [
        *((action, member, {}) for action in ("Kill", "Restart", "Pause", "Partition")),
        *((action, node, {}) for action in ("CPU", "Memory", "FileDescriptors", "PowerOff")),
        *(
            (action, TARGET, {})
            for action in ("Pause", "CPU", "Memory", "KillContainer", "PowerOff")
        ),
        ("Disk", member, {"disk": {"delay": "1ms"}}),
        ("Clock", node, {"clock": {"ahead": "1s"}}),
        ("KillRaylet", node, {"seconds": 1}),
    ]
    for action, target, fields in blocks:
        with kube.fault(action, target, **fields) as fault:
            if action != "KillRaylet":
                kube.patch("namespace", NAMESPACE, {"metadata": {"labels": {"last": action}}})
        assert fault.evidence, action


@pytest.mark.more
def test_a_later_block_does_not_hide_a_refused_fault(kube: raykube.Cluster) -> None:
    def run_blocks() -> None:
        refused = kube.fault("IO", TARGET, io={"volumePath": "/typo", "delay": "1s"})
        with pytest.raises(raykube.ExperimentUndecided, match="cannot be injected"), refused:
            pytest.fail("the block ran without its fault")
        with kube.fault("FailPod", TARGET):
            eventually(lambda: not is_running(kube))

    with pytest.raises(raykube.ExperimentUndecided, match="block 1"), kube.observe():
        run_blocks()
