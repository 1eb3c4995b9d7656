"""The Ray actor that runs the components of one spec."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from actors import certificates, collector
from actors.component import ActorSpec, Health
from actors.group import ComponentGroup, seams_for, write_files
from actors.hosts import priority, ray_lean, ray_process
from actors.hosts.child import ActorHosts, ChildGroup
from actors.hosts.helper_programs import prepare_process
from actors.hosts.local_probes import ProbeServer
from actors.injection import inject
from actors.log_file import log_to_file
from actors.process_metrics import Usage
from actors.tasks import Tasks

log = logging.getLogger(__name__)

_DISPATCH_DELAY_MAX_S = 1.0
"""How long a Ray call can wait while the supervisor is connected to the actor's probe socket."""


class ActorShell:
    """Runs the components of one spec inside a Ray actor. The constructor never raises.

    Never remove or rename a method: during an upgrade, Ray looks up an older release's methods here
    by name. Call a new method only after `RayActor._has_method` has found it.
    """

    def __init__(self, spec: ActorSpec) -> None:
        ray_process.end_with_raylet()
        ray_process.hold_session_files()
        ray_process.set_title(spec.name)
        prepare_process()
        ray_lean.allow_unused_imports()
        self._spec = spec
        self._group: ComponentGroup | ChildGroup | None = None
        self._starting: asyncio.Task[dict[str, Any]] | None = None
        self._end = asyncio.Event()
        self._usage = Usage()
        self._probes = ProbeServer(self.health, self._reduce_wakeups)

    async def pid(self) -> int:
        # An upgrade adopts running actors, whose pickled class refers to each of these methods.
        return os.getpid()

    async def start(self) -> dict[str, Any]:
        """Start the components.

        This is idempotent, because a restarted supervisor calls it again.
        """
        if self._starting is None:
            self._starting = Tasks().run("start", self._start(), self._spec.name)
        return await asyncio.shield(self._starting)

    async def _start(self) -> dict[str, Any]:
        if self._spec.log_file:
            log_to_file(self._spec.log_file)
        collector.calm()
        Tasks().keep("memory release", collector.release_periodically)
        priority.raise_own(self._spec.kind)
        log.info("%s starts as process %d", self._spec.name, os.getpid())
        spec = self._spec
        if spec.kind == "node":
            await asyncio.to_thread(ray_process.export_memory_settings)
        if spec.launcher:
            self._group = ChildGroup(spec)
        else:
            self._group = ComponentGroup(spec, seams_for(spec, ActorHosts()))
        facts = await self._group.start()
        await self._probes.start()
        # A later supervisor may have newer certificates than this process has loaded.
        return facts | {"certificates": [*certificates.of_actor(spec).values()]}

    def _reduce_wakeups(self) -> None:
        ray_process.when_idle(partial(self._probes.wait_while_connected, _DISPATCH_DELAY_MAX_S))

    async def ended(self) -> None:
        """Block until the actor stops. The supervisor detects a crash when this call fails."""
        await self._end.wait()

    async def health(self) -> Health:
        health = await self._group.health() if self._group else Health(False, "starting")
        facts = {**self._usage.sample(), "faults": inject.active(), **health.facts}
        return replace(health, facts=facts | ray_process.session_facts())

    async def write_files(self, files: Sequence[tuple[str, bytes]]) -> None:
        write_files(files)

    async def stop(self) -> None:
        if self._group:
            await self._group.stop()
        self._probes.stop()
        self._end.set()
