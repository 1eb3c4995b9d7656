"""Runs kube-controller-manager, and obtains evidence that it has caught up with the API server."""

from __future__ import annotations

import asyncio
import re
import socket
import subprocess
import uuid
from collections.abc import Sequence
from pathlib import Path

from fuzz.controllers.plane import AUTOSCALING_S
from fuzz.controllers.scenarios.steps import template

from cluster.client import Client, ClientConfig, ClientError

_POLL_S = 0.3
_FLAGS = (
    "--leader-elect=false",
    "--bind-address=127.0.0.1",
    "--authorization-always-allow-paths=/metrics",
    "--kube-api-qps=500",
    "--kube-api-burst=1000",
    "--pvclaimbinder-sync-period=3s",
    f"--horizontal-pod-autoscaler-sync-period={AUTOSCALING_S}s",
    # The default window of 5 minutes could expire while a scenario waits for the others.
    "--horizontal-pod-autoscaler-downscale-stabilization=1h",
)
_UNRELATED_QUEUES = ("namespace",)
"""These queues only clean up after finished scenarios."""


class Manager:
    def __init__(self, client: Client, program: str, kubeconfig: str, log: Path) -> None:
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = unused.getsockname()[1]
        self._client, self._log = client, log
        self._command = [program, f"--kubeconfig={kubeconfig}", f"--secure-port={port}", *_FLAGS]
        config = ClientConfig((f"https://127.0.0.1:{port}",), is_insecure=True)
        self._metrics = Client(config, client.seams)
        self._process: subprocess.Popen[bytes] | None = None

    async def restart(self, flags: Sequence[str]) -> None:
        self.stop()
        with self._log.open("ab") as log:
            self._process = subprocess.Popen([*self._command, *flags], stdout=log, stderr=log)
        await self.catch_up()

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    async def catch_up(self) -> None:
        """Wait until the manager has seen a new write, and then finished all its queued work."""
        await self._pass_marker()
        text = await self._read_metrics()
        added = _by_queue(text, "adds_total")
        while True:
            finished = _by_queue(text, "work_duration_seconds_count")
            if all(finished.get(queue, 0) >= count for queue, count in added.items()):
                return
            await self._pause()
            text = await self._read_metrics()

    async def _pass_marker(self) -> None:
        """Create garbage, which the manager collects only after all its caches have synced."""
        name = str(uuid.uuid4())
        owner = {"apiVersion": "v1", "kind": "PodTemplate", "name": "none", "uid": name}
        marker = {"metadata": {"name": name, "ownerReferences": [owner]}, "template": template()}
        await self._client.create("podtemplates", marker, "default")
        while await self._client.find("podtemplates", name, "default"):
            await self._pause()

    async def _read_metrics(self) -> str:
        while True:
            try:
                response = await self._metrics.raw("GET", "/metrics", headers={"Accept": "*/*"})
            except ClientError:
                await self._pause()
                continue
            if b"workqueue_adds_total" not in response.body:
                raise OSError(f"the manager reports no work queues: {response.body[:200]!r}")
            return response.body.decode()

    async def _pause(self) -> None:
        if self._process.poll() is not None:
            raise OSError(f"kube-controller-manager exited: see {self._log}")
        await asyncio.sleep(_POLL_S)


def _by_queue(metrics: str, name: str) -> dict[str, float]:
    samples = re.findall(rf'workqueue_{name}{{name="(.*?)"}} (\S+)', metrics)
    return {queue: float(value) for queue, value in samples if queue not in _UNRELATED_QUEUES}
