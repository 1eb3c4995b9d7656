"""A baseline that starts pods with three direct CRI calls each, without raykube."""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

from cluster.engine.interface.containers import ContainerSpec, PodSandbox
from cluster.engine.interface.images import Image
from cluster.kubelet.runtimes.cri import messages
from cluster.kubelet.runtimes.cri import protocol_pb2 as pb
from cluster.kubelet.runtimes.cri.client import CriClient
from cluster.kubelet.runtimes.cri.images import CriImages

TIMEOUT_S = 120.0


class Straight:
    """Starts the same pods as `real_nodes.Starts`. Their logs go to `folder`."""

    def __init__(self, client: CriClient, image: Image, folder: str) -> None:
        self._client, self._image, self._folder = client, image, folder
        self._number = 0

    async def measure(self, at_once: int, rounds: int) -> float:
        """Return the p99 latency in seconds from a pod's first call until its container runs."""
        taken: list[float] = []
        for _ in range(rounds):
            start_s, sandboxes = time.perf_counter(), list[str]()

            async def run(start_s: float = start_s, ids: list[str] = sandboxes) -> None:
                ids.append(await self._run())
                taken.append(time.perf_counter() - start_s)

            await asyncio.gather(*(run() for _ in range(at_once)))
            for each in sandboxes:
                await self._call("StopPodSandbox", pb.StopPodSandboxRequest(pod_sandbox_id=each))
                remove = pb.RemovePodSandboxRequest(pod_sandbox_id=each)
                await self._call("RemovePodSandbox", remove)
        taken.sort()
        return taken[min(len(taken) - 1, len(taken) * 99 // 100)]

    async def _run(self) -> str:
        self._number += 1
        name = f"pod-{self._number}"
        logs = os.path.join(self._folder, name)
        os.makedirs(os.path.join(logs, "main"))
        shared = PodSandbox(name, name=name, namespace="default", hostname=name, log_folder=logs)
        wanted = messages.sandbox_config(shared, self._folder, 0, on_host=True)
        answer = await self._call("RunPodSandbox", pb.RunPodSandboxRequest(config=wanted))
        sandbox = str(answer.pod_sandbox_id)
        log, command = os.path.join(logs, "main", "0.log"), ["sleep", "3600"]
        spec = ContainerSpec(name, "main", 0, name, command, {}, log, sandbox=shared, hostname=name)
        made = pb.CreateContainerRequest(
            pod_sandbox_id=sandbox,
            config=messages.container_config(spec, self._image, self._folder, on_host=True),
            sandbox_config=wanted,
        )
        container = await self._call("CreateContainer", made)
        start = pb.StartContainerRequest(container_id=container.container_id)
        await self._call("StartContainer", start)
        return sandbox

    async def _call(self, name: str, request: object) -> Any:
        return await self._client.runtime(name, request, TIMEOUT_S)


@contextlib.asynccontextmanager
async def _open(endpoint: str, reference: str) -> AsyncIterator[Straight]:
    client = CriClient(endpoint)
    try:
        image = await CriImages(client).find(reference)
        assert image is not None
        with tempfile.TemporaryDirectory(prefix="rk-logs-") as folder:
            yield Straight(client, image, folder)
    finally:
        await client.close()


async def measure(
    endpoint: str, image: str, shapes: Sequence[tuple[int, int]]
) -> Mapping[int, float]:
    """Return the p99 latency for each number of concurrent starts in `shapes`."""
    async with _open(endpoint, image) as straight:
        await straight.measure(2, 1)  # Warm up.
        return {at_once: await straight.measure(at_once, rounds) for at_once, rounds in shapes}
