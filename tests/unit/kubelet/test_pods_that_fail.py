"""A pod whose worker raises an unexpected error is reported, retried and can be deleted."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from kubelet_rig import Rig, run

from cluster.kubelet.pods import pod_worker
from cluster.kubelet.volumes.plugins.empty_dir import EmptyDir

DECIDE = pod_worker.decide


def broken(name: str, times: float) -> Callable[..., Any]:
    """Wrap `pod_worker.decide` so that it raises `times` times for one pod."""
    raised = 0

    def decide(pod: Any, *arguments: Any) -> Any:
        nonlocal raised
        if pod["metadata"]["name"] == name and raised < times:
            raised += 1
            raise KeyError("containerStatuses")
        return DECIDE(pod, *arguments)

    return decide


def events(rig: Rig, reason: str) -> set[str]:
    found = [o for (kind, _, _), o in list(rig.api.objects.items()) if kind == "events"]
    return {event["message"] for event in found if event["reason"] == reason}


def test_a_pod_whose_task_raises_gets_an_event_and_continues(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invariant: An unexpected exception produces a pod event; the pod is retried and can be
    deleted.

    Implemented in `pod_runner.PodRunner._run`.
    """

    async def test() -> None:
        monkeypatch.setattr(pod_worker, "decide", broken("a", 1))
        rig.create("a", "sleep", "1000")
        await rig.until(lambda: events(rig, "FailedSync"))
        assert events(rig, "FailedSync") == {"error syncing pod: KeyError: 'containerStatuses'"}
        await rig.until_phase("a", "Running")

    run(rig, test)


def test_a_pod_whose_task_always_raises_can_be_deleted(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        for name in ("a", "b"):
            rig.create(name, "sleep", "1000")
            await rig.until_phase(name, "Running")
        monkeypatch.setattr(pod_worker, "decide", broken("a", float("inf")))
        uid = rig.pod("a")["metadata"]["uid"]
        rig.delete("a", grace_s=1)
        await rig.until(lambda: rig.pod("a") is None)
        assert not (rig.data_dir / "pods" / uid).exists()
        rig.delete("b", grace_s=1)
        await rig.until(lambda: rig.pod("b") is None)

    run(rig, test)


def test_a_pod_can_be_deleted_while_its_volume_hangs(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        begun = asyncio.Event()

        async def hang(*_: Any) -> None:
            begun.set()
            await asyncio.Event().wait()

        monkeypatch.setattr(EmptyDir, "set_up", hang)
        mounts = {"volumeMounts": [{"name": "v", "mountPath": "/mnt"}]}
        rig.create("a", "sleep", "1000", container=mounts, volumes=[{"name": "v", "emptyDir": {}}])
        await begun.wait()
        rig.delete("a")
        await rig.until(lambda: rig.pod("a") is None)

    run(rig, test)
