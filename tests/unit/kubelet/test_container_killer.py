"""The order of a container's preStop hook and its signals."""

from __future__ import annotations

import asyncio

from actors.seams import system_seams
from cluster.kubelet.containers.container_killer import ContainerKiller
from cluster.kubelet.pods.pod_worker import Kill


def test_a_hook_that_exceeds_the_grace_period_runs_until_its_container_stops() -> None:
    steps, cancelled = [], asyncio.Event()

    async def hook(_action: Kill) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            steps.append("hook cancelled")
            cancelled.set()

    async def stop(_container_id: str, _grace_s: float) -> None:
        await asyncio.sleep(0)
        steps.append("container stopped")

    async def test() -> None:
        killer = ContainerKiller(system_seams().clock, hook, stop, lambda: None)
        killer.kill(Kill(name="main", container_id="id", grace_s=0.01, message=""))
        await cancelled.wait()
        await killer.stop()

    asyncio.run(test())
    assert steps == ["container stopped", "hook cancelled"]
