"""Sends a fault's injection requests to components, and observes their effects."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from actors.errors import ActorError
from actors.injection import Evidence, Injection
from actors.injection.inject import EVIDENCE
from cluster.chaos.components import Components
from cluster.chaos.evidence import Observer, Occurrence


class NoTarget(ActorError):
    """The fault's target matches nothing now, but may match something later."""


class Injector:
    """Sends the injection requests for one occurrence of a fault.

    With `dry_run`, components only check whether the fault can be injected.
    """

    def __init__(self, components: Components, occurrence: Occurrence, dry_run: bool) -> None:
        self.components, self.fault, self.dry_run = components, occurrence.fault, dry_run
        self._occurrence = occurrence
        self._polled: set[str] = set()
        self._prefix = f"{occurrence.id}/"

    def injection(self, fault: str, target: str, more: Mapping[str, Any]) -> Injection:
        """Build the request that injects this fault into a component.

        The request's ID includes `target`, so that observed effects can be attributed to it.
        """
        settings = {**self.fault.settings, **more}
        return Injection(fault, settings, self.fault.for_s, self._prefix + target, self.dry_run)

    async def inject(self, component: str, fault: str, target: str, **more: Any) -> None:
        await self.components.inject(component, self.injection(fault, target, more))
        self.poll(component)

    def poll(self, component: str) -> None:
        """Register a component to be polled for the effects that this fault has had on it."""

        async def observer() -> Mapping[str, Evidence]:
            found = await self.components.inject(component, Injection(EVIDENCE, id=self._prefix))
            return {name.removeprefix(self._prefix): each for name, each in found.items()}

        if component not in self._polled:
            self._polled.add(component)
            self.observe(observer)

    def observe(self, observer: Observer) -> None:
        self._occurrence.observers.append(observer)

    def observed(self, target: str, evidence: Evidence) -> None:
        """Record effects of the fault on `target` that the caller has already observed."""

        async def observer() -> Mapping[str, Evidence]:
            return {target: evidence}

        self.observe(observer)

    def hit(self, *names: str) -> None:
        self._occurrence.targets += names
