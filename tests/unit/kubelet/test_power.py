"""A power cut is the loss of a pod's host: its peers notice nothing, and its memory is gone."""

from __future__ import annotations

from typing import Any

import pytest
from fault_rig import FaultyPod, with_pod
from kubelet_rig import Rig
from patience import comes_true

from actors.injection import Injection
from actors.injection.inject import EVIDENCE, STATUS, inject
from actors.seams import system_seams
from cluster.kubelet.pods import pod_worker

pytestmark = pytest.mark.needs("mounts", "cgroups")
MOUNTS = [{"name": name, "mountPath": f"/{name}"} for name in ("disk", "ram")]


@pytest.mark.parametrize("fault", ["pod-power-off", "node-freeze"])
def test_memory_is_lost_and_init_containers_run_again(rig: Rig, fault: str) -> None:
    async def test(pod: FaultyPod) -> None:
        command = ["sh", "-c", "echo boot | tee -a /disk/f /ram/f /dev/shm/f"]
        await pod.create(
            container={"volumeMounts": MOUNTS},
            initContainers=[
                {"name": "init", "image": "any", "command": command, "volumeMounts": MOUNTS}
            ],
            volumes=[
                {"name": "disk", "emptyDir": {}},
                {"name": "ram", "emptyDir": {"medium": "Memory"}},
            ],
            hostNetwork=True,
        )
        name = await pod.inject(fault, unsynced="Keep")
        await pod.heal(name)
        await comes_true(lambda: pod.container().attempt and pod.container().running)
        assert await pod.shell("grep -hc boot /disk/f /ram/f /dev/shm/f") == "2\n1\n1"
        report = await inject(system_seams(), Injection(EVIDENCE, {STATUS: True}, id=name))
        assert "has no network of its own" in report[name][STATUS]["warnings"][0]

    with_pod(rig, test)


def test_a_restart_that_is_due_does_not_restore_the_power_of_a_frozen_pod(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The restart would kill the other containers before the pod is disconnected."""
    decide = pod_worker.decide
    due_restarts = []

    def record_due_restarts(*arguments: Any) -> pod_worker.Decision:
        decision = decide(*arguments)
        if decision.starts_containers:
            due_restarts.append(decision)
        return decision

    async def test(pod: FaultyPod) -> None:
        def has_synced_twice() -> bool:
            if len(due_restarts) >= 2:
                return True
            rig.kubelet._runners[pod.uid].wake()
            return False

        await pod.create(others=["crashing"], hostNetwork=True)
        name = await pod.inject("node-freeze", unsynced="Keep")
        monkeypatch.setattr(pod_worker, "decide", record_due_restarts)
        await rig.kubelet._runtime.end(pod.container("crashing").container_id, 0)
        await comes_true(has_synced_twice)
        assert pod.container().running
        assert pod.container().attempt == 0
        await pod.heal(name)
        await comes_true(lambda: pod.container().attempt and pod.container().running)

    with_pod(rig, test)
