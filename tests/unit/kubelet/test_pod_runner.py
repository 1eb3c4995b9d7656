"""The kubelet's recorded intent, across restarts of the kubelet and the loss of its files."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from kubelet_rig import Rig, run
from patience import eventually

from cluster.engine import records
from cluster.kubelet.pods import pod_status
from cluster.kubelet.runtimes.reap import reap
from cluster.machinery.lifetimes import KILL_AT_ONCE

IDLE = ("sh", "-c", 'trap "exit 0" TERM; sleep 1000 & wait')


def status(rig: Rig, pod: str, name: str = "main") -> dict[str, Any]:
    return pod_status.container_statuses(rig.pod(pod).get("status") or {}).get(name, {})


def intent_file(rig: Rig, pod: str) -> Path:
    return rig.data_dir / "pods" / rig.pod(pod)["metadata"]["uid"] / "intent.json"


def test_the_next_kubelet_restarts_a_container_that_a_probe_killed(rig: Rig, tmp_path) -> None:
    """Invariant: A probe's kill is followed by a restart, unless the policy is Never.

    Implemented in `pod_worker.is_killed_to_restart`, `intent_file.IntentFile`.
    """
    shared = tmp_path / "shared"
    shared.mkdir()
    script = f"trap : TERM; cd {shared}; touch hung; until rm exit; do sleep 0.1; done"
    probe = {"command": ["test", "!", "-e", f"{shared}/hung"]}
    container = {
        "livenessProbe": {"exec": probe, "periodSeconds": 1, "failureThreshold": 1},
        "lifecycle": {"preStop": {"exec": {"command": ["false"]}}},
        "volumeMounts": [{"name": "v", "mountPath": str(shared)}],
    }
    spec = {
        "volumes": [{"name": "v", "hostPath": {"path": str(shared)}}],
        "restartPolicy": "OnFailure",
        "terminationGracePeriodSeconds": 600,
    }

    async def test() -> None:
        rig.create("a", "sh", "-c", script, container=container, **spec)
        await rig.until(lambda: "FailedPreStopHook" in rig.reasons())
        await rig.kubelet.stop()
        (shared / "exit").touch()
        await asyncio.to_thread(eventually, lambda: not (shared / "exit").exists())
        await rig.start()
        await rig.until(lambda: status(rig, "a")["restartCount"] == 1)
        assert status(rig, "a")["lastState"]["terminated"]["exitCode"] == 0

    run(rig, test)


def test_without_its_records_a_kubelet_restarts_only_containers_with_a_new_image(rig: Rig) -> None:
    damages = {"removed": None, "emptied": b"", "zeroed": bytes(200), "other": b"[1]"}
    probe = {"exec": {"command": ["true"]}, "periodSeconds": 3600, "timeoutSeconds": 60}
    sidecar = {"name": "side", "image": "any", "command": IDLE, "restartPolicy": "Always"}

    async def test() -> None:
        rig.create("a", *IDLE, initContainers=[sidecar | {"readinessProbe": probe}])
        await rig.until(lambda: rig.condition("a", "Ready") == "True")
        before = status(rig, "a", "side")
        for count, (image, content) in enumerate(damages.items(), 1):
            await rig.kubelet.stop()
            intent_file(rig, "a").unlink()
            if content is not None:
                intent_file(rig, "a").write_bytes(content)
            pod = rig.pod("a")
            pod["spec"]["containers"][0]["image"] = image
            pod["spec"]["initContainers"][0]["readinessProbe"]["initialDelaySeconds"] = 3600
            rig.api.put("pods", pod)
            await rig.start()
            await rig.until(lambda image=image: status(rig, "a")["image"] == image)
            assert status(rig, "a")["restartCount"] == count
            assert status(rig, "a", "side") == before

    run(rig, test)


@pytest.mark.parametrize("lost", ["processes", "files"])
def test_after_a_power_cut_pods_initialize_again_and_no_job_runs_twice(rig: Rig, lost) -> None:
    async def test() -> None:
        step = {"name": "step", "image": "any", "command": ["true"]}
        rig.create("server", *IDLE, initContainers=[step])
        rig.create("job", *IDLE, restartPolicy="Never")
        for name in ("server", "job"):
            await rig.until_phase(name, "Running")
        await rig.kubelet.stop()
        await asyncio.to_thread(reap, str(rig.data_dir))
        for record in rig.data_dir.glob("pods/*/containers/main/0/exit.json"):
            record.unlink()
        if lost == "files":
            records.remove_tree(str(rig.data_dir / "pods"))
        await rig.start()
        await rig.until(lambda: status(rig, "server")["restartCount"] == 1)
        assert status(rig, "server", "step")["restartCount"] == 1
        await rig.until_phase("job", "Failed")
        assert status(rig, "job")["state"]["terminated"]["reason"] == "ContainerStatusUnknown"

    run(rig, test)


def test_a_pod_that_was_force_deleted_before_its_node_saw_it_fails(rig: Rig) -> None:
    deleted = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 0}

    async def test() -> None:
        rig.create("a", *IDLE, metadata=deleted | {"finalizers": ["example.com/kept"]})
        await rig.until_phase("a", "Failed")

    run(rig, test)


def test_a_container_is_running_only_after_its_post_start_hook(rig: Rig, tmp_path) -> None:
    script = f"cd {tmp_path}; touch begun; until test -e finish; do sleep 0.1; done"
    container = {
        "lifecycle": {"postStart": {"exec": {"command": ["sh", "-c", script]}}},
        "volumeMounts": [{"name": "v", "mountPath": str(tmp_path)}],
    }
    volumes = [{"name": "v", "hostPath": {"path": str(tmp_path)}}]

    async def test() -> None:
        rig.create("a", *IDLE, container=container, volumes=volumes)
        await rig.until(lambda: (tmp_path / "begun").exists())
        await rig.until(lambda: rig.pod("a").get("status", {}).get("podIP"))
        assert rig.pod("a")["status"]["phase"] == "Pending"
        assert status(rig, "a")["state"] == {"waiting": {"reason": "ContainerCreating"}}
        (tmp_path / "finish").touch()
        await rig.until_phase("a", "Running")

    run(rig, test)


@pytest.mark.parametrize(("annotations", "code"), [({}, 0), ({KILL_AT_ONCE: "true"}, 137)])
def test_a_grace_period_of_zero_still_sends_sigterm(rig: Rig, tmp_path, annotations, code) -> None:
    script = f'trap "exit 0" TERM; touch {tmp_path}/trapped; sleep 1000 & wait'
    fields = {
        "metadata": {"annotations": annotations},
        "container": {"volumeMounts": [{"name": "v", "mountPath": str(tmp_path)}]},
        "volumes": [{"name": "v", "hostPath": {"path": str(tmp_path)}}],
    }

    async def test() -> None:
        rig.create("a", "sh", "-c", script, terminationGracePeriodSeconds=0, **fields)
        await rig.until_phase("a", "Running")
        await rig.until((tmp_path / "trapped").exists)
        pod = rig.pod("a")
        pod["spec"]["activeDeadlineSeconds"] = 1  # Unlike a deletion, this leaves a status.
        rig.api.put("pods", pod)
        await rig.until_phase("a", "Failed")
        assert status(rig, "a")["state"]["terminated"]["exitCode"] == code

    run(rig, test)
