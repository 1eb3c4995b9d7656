"""Plays scenarios concurrently on a kube-apiserver, with a kube-controller-manager of its own."""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import functools
import secrets
import ssl
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from typing import Any

from fuzz.controllers import nodes, recordings, scenarios
from fuzz.controllers.manager import Manager
from fuzz.controllers.plane import Plane, scenario_of
from fuzz.controllers.stage import Stage, Transcript

from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.handle.session import until_reachable
from cluster.http.client import Response
from cluster.lab.simulation.world import fixed_certificate
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

PATIENCE_S, PATIENCE_ROUNDS = 60.0, 10
"""An unexpected state counts as settled once it has lasted for this time and these rounds."""
ROUNDS_MAX = 200
"""A state that keeps changing is judged after this many rounds."""


class _PatientClient(Client):
    """Repeats requests that were not sent. On a busy host, a TLS handshake can time out."""

    async def raw(self, *arguments: Any, **options: Any) -> Response:
        return await until_reachable(functools.partial(super().raw, *arguments, **options))


class Peer(Plane):
    """Measures progress in rounds, in each of which the manager proves that it has caught up."""

    def __init__(self, kubeconfig: str, manager: str, log: Path) -> None:
        config = ClientConfig.from_kubeconfig(kubeconfig)
        super().__init__(_PatientClient(config, system_seams(), "fuzz", timeout_s=120))
        self._manager = Manager(self.client, manager, kubeconfig, log)
        self._round_starts_s: list[float] = []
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
                yield
        finally:
            self._manager.stop()
            await self.client.close()

    async def play_all(self, expected: Mapping[str, Transcript]) -> dict[str, Transcript]:
        """Play scenarios up to their first difference, which is printed.

        The manager is restarted when every unfinished scenario is waiting for a restart.
        """
        flags = [flag for name in expected for flag in scenarios.options_of(name).flags]
        self.needs_heartbeats = any(map(nodes.has_loss, expected.values()))
        if not self.needs_heartbeats:  # A busy host then cannot lose a node by accident.
            flags.append("--node-monitor-grace-period=24h")
        await self._manager.restart(flags)
        tasks = {
            name: asyncio.create_task(self._play(name, steps)) for name, steps in expected.items()
        }
        while unfinished := sum(not task.done() for task in tasks.values()):
            if len(self._paused) == unfinished:
                await self._manager.restart(flags)
                while self._paused:
                    self._paused.popitem()[1].set()
            await asyncio.sleep(1)
            started_s = time.monotonic()
            await self._manager.catch_up()
            self._round_starts_s.append(started_s)
        return {name: task.result() for name, task in tasks.items()}

    async def restart_leader(self, stage: Stage) -> None:
        await self._paused.setdefault(stage, asyncio.Event()).wait()

    async def settle(self, stage: Stage, timers_s: float, is_expected: Callable[[], bool]) -> None:
        """Wait for the timers and a round without changes, or longer for an unexpected state."""
        # The delay of a retry grows with the time for which the controller has been failing.
        patience_s = PATIENCE_S + 2 * stage.refused_for_s
        await asyncio.sleep(timers_s)
        started_s = time.monotonic()
        while self._rounds_since(started_s) < ROUNDS_MAX:
            await asyncio.sleep(1)
            changed_s = max(started_s, self._changed_s.get(stage.namespace, 0))
            quiet_s, rounds = time.monotonic() - changed_s, self._rounds_since(changed_s)
            if rounds and quiet_s > stage.reaction_s / 2 and is_expected():
                return
            if rounds >= PATIENCE_ROUNDS and quiet_s > patience_s:
                return

    def _rounds_since(self, time_s: float) -> int:
        return len(self._round_starts_s) - bisect.bisect(self._round_starts_s, time_s)

    def _on_change(self, kind: str, old: Object | None, new: Object | None) -> None:
        self._changed_s[scenario_of(new or old)[0]] = time.monotonic()

    async def _play(self, name: str, expected: Transcript) -> Transcript:
        stage = Stage(self, name, f"{name}-{secrets.token_hex(2)}", expected)
        try:
            await self.play(name, stage)
        except* Exception as errors:
            stage.transcript.append(f"the scenario failed: {errors.exceptions!r}")
        self._paused.pop(stage, None)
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
