"""The components of one actor, run together in one process."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from actors import state_files
from actors.component import ActorSpec, Component, ComponentSpec, Health, call, create
from actors.errors import ComponentFailed, reason_of
from actors.failures import Failures
from actors.injection import Evidence, Injection, inject
from actors.seams import Hosts, Seams, system_seams


def seams_for(spec: ActorSpec, hosts: Hosts) -> Seams:
    """Return the system's seams, with the network that the spec names."""
    seams = replace(system_seams(), hosts=hosts)
    if not spec.network:
        return seams
    write_files(spec.files)  # The network may need the actor's certificates.
    return replace(seams, network=call(*spec.network))


class ComponentGroup:
    """Starts an actor's components in order, and stops them in reverse order."""

    def __init__(self, spec: ActorSpec, seams: Seams) -> None:
        self._spec = spec
        self.seams = seams
        self._running: list[Component] = []
        self._failures = Failures()
        self.loop: asyncio.AbstractEventLoop | None = None

    async def start(self) -> dict[str, Any]:
        """Start all components. On failure, stop those that started and raise ComponentFailed."""
        write_files(self._spec.files)
        self.loop = asyncio.get_running_loop()
        with self._failures.collected():
            for component_spec in self._spec.components:
                await self._start(component_spec)
        return {"addresses": [c.address for c in self._running if c.address]}

    async def _start(self, spec: ComponentSpec) -> None:
        component = create(spec)
        self._running.append(component)
        try:
            await component.start(self.seams, spec.config)
        except Exception as error:
            await self.stop()
            failure = ComponentFailed(f"{spec.class_path}: {_told(error)}")
            failure.failure_reason = reason_of(error)
            raise failure from error

    async def stop(self) -> None:
        """Stop every component even if some raise, and then raise the first error."""
        stopping, self._running = self._running[::-1], []
        results = [await _outcome(component) for component in stopping]
        for error in filter(None, results):
            raise error

    def faults(self) -> dict[str, Any]:
        """Return the component-specific faults that can be injected, by name (see
        `actors.injection`).
        """
        found: dict[str, Any] = {}
        for component in self._running:
            found |= getattr(component, "faults", dict)()
        return found

    async def inject(self, injection: Injection) -> dict[str, Evidence]:
        return await inject.inject(self.seams, injection, self.faults())

    async def health(self) -> Health:
        healths = [await component.health() for component in self._running]
        if not healths:
            return Health(False)
        return combine([*healths, self._failures.health(self.seams.clock.now())])


def _told(error: Exception) -> str:
    return f"{type(error).__name__}: {error}" if str(error) else repr(error)


def combine(healths: Sequence[Health]) -> Health:
    """Combine health reports: ready if all are ready, and failed if any has failed."""
    facts: dict[str, Any] = {}
    for health in healths:
        facts.update(health.facts)
    detail = "; ".join(health.detail for health in healths if health.detail)
    ready = all(health.ready for health in healths)
    return Health(ready, detail, facts, any(health.failed for health in healths))


async def _outcome(component: Component) -> Exception | None:
    try:
        async with asyncio.timeout(20):
            await component.stop()
    except Exception as error:  # The other components must still be stopped.
        return error
    return None


KEPT = ".kept"


def write_files(files: Sequence[tuple[str, bytes]]) -> None:
    """Write certificates and keys atomically, readable only by their owner.

    A file is not overwritten if an older release has renewed it and left a marker file (KEPT).
    """
    for path, content in files:
        existing = state_files.read_disposable(path, bytes)
        if existing != content and not (existing and os.path.exists(path + KEPT)):
            os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
            state_files.write_disposable(path, content)
