"""Plays scenarios concurrently on a kube-apiserver, with a kube-controller-manager of its own."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import ssl
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path

from fuzz.controllers import recordings
from fuzz.controllers.plane import AUTOSCALING_S, Plane, scenario_of
from fuzz.controllers.stage import Stage, Transcript

from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.simulation.world import fixed_certificate

PATIENCE_S = 60.0
"""How long an unexpected state must stay unchanged before it counts as settled."""
START_S = 20.0
_FLAGS = (
    "--leader-elect=false",
    "--secure-port=0",
    "--kube-api-qps=500",
    "--kube-api-burst=1000",
    "--pvclaimbinder-sync-period=3s",
    f"--horizontal-pod-autoscaler-sync-period={AUTOSCALING_S}s",
    # The default window of 5 minutes could expire while a scenario waits for the others.
    "--horizontal-pod-autoscaler-downscale-stabilization=1h",
)


class Peer(Plane):
    def __init__(self, kubeconfig: str, manager: str, log: Path) -> None:
        config = ClientConfig.from_kubeconfig(kubeconfig)
        super().__init__(Client(config, system_seams(), "fuzz", timeout_s=120))
        self._command, self._log = [manager, f"--kubeconfig={kubeconfig}", *_FLAGS], log
        self._process: subprocess.Popen[bytes] | None = None
        self._changed_s: dict[str, float] = {}
        self._paused: dict[Stage, asyncio.Event] = {}
        for resource, cache in self.caches.items():
            if resource != "events":
                cache.subscribe(self._on_change)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(b"".join(fixed_certificate("metrics")))
            tls.load_cert_chain(file.name)
        try:
            async with self.opened("127.0.0.1", 0, tls):
                await self._start_manager()
                yield
        finally:
            self._stop_manager()
            await self.client.close()

    async def play_all(self, expected: Mapping[str, Transcript]) -> dict[str, Transcript]:
        """Play scenarios up to their first difference, which is printed.

        The manager is restarted when every unfinished scenario is waiting for a restart.
        """
        tasks = {
            name: asyncio.create_task(self._play(name, steps)) for name, steps in expected.items()
        }
        while unfinished := sum(not task.done() for task in tasks.values()):
            if len(self._paused) == unfinished:
                await self._start_manager()
                while self._paused:
                    self._paused.popitem()[1].set()
            await asyncio.sleep(1)
            if self._process.poll() is not None:
                raise OSError(f"kube-controller-manager exited: see {self._log}")
        return {name: task.result() for name, task in tasks.items()}

    async def restart_leader(self, stage: Stage) -> None:
        await self._paused.setdefault(stage, asyncio.Event()).wait()

    async def settle(self, stage: Stage, timers_s: float, is_expected: Callable[[], bool]) -> None:
        """Wait for the timers and a quiet period, and for longer if the state is unexpected."""
        await asyncio.sleep(timers_s)
        started_s = time.monotonic()
        while time.monotonic() - started_s < 3 * PATIENCE_S:
            await asyncio.sleep(1)
            quiet_s = time.monotonic() - max(started_s, self._changed_s.get(stage.namespace, 0))
            if quiet_s > PATIENCE_S or (quiet_s > stage.reaction_s / 2 and is_expected()):
                return

    def _on_change(self, kind: str, old: Object | None, new: Object | None) -> None:
        self._changed_s[scenario_of(new or old)[0]] = time.monotonic()

    async def _play(self, name: str, expected: Transcript) -> Transcript:
        stage = Stage(self, name, f"{name}-{secrets.token_hex(2)}", expected)
        try:
            await self.play(name, stage)
        except* Exception as errors:
            stage.transcript.append(f"the scenario failed: {errors.exceptions!r}")
        if difference := recordings.first_difference(expected, stage.transcript):
            print(f"{name}: {difference}", flush=True)
        await self._clean_up(stage)
        return stage.transcript

    async def _clean_up(self, stage: Stage) -> None:
        """Delete a scenario's objects. The pod garbage collector then removes its pods."""
        del self.stages[stage.namespace]
        for resource, name in [("namespaces", stage.namespace), *stage.cluster_scoped]:
            with contextlib.suppress(ApiError):
                await self.client.delete(resource, name)

    async def _start_manager(self) -> None:
        self._stop_manager()
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(self._command, stdout=log, stderr=log)
        await asyncio.sleep(START_S)

    def _stop_manager(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
