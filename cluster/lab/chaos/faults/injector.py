"""Sends a fault's injection requests to components, and keeps the fault in force.

A fault does not survive the process that applies it, so it is injected again after a restart.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from actors.errors import ActorError
from actors.injection import SIDE_EFFECT, Evidence, Injection
from actors.injection.inject import EVIDENCE, HEAL, STATUS
from cluster.lab.chaos.faults.components import Components
from cluster.lab.chaos.faults.evidence import Observer, Occurrence
from cluster.lab.chaos.faults.placements import Placement

Send = Callable[[Injection], Awaitable[object]]


class NoTarget(ActorError):
    """The fault's target matches nothing now, but may match something later."""


@dataclass(eq=False)
class Held:
    """An injection that a component must hold until the end of the fault."""

    injection: Injection
    send: Send
    placement: Placement

    @property
    def targets_outlive_component(self) -> bool:
        """Whether the targets run without the fault while the component is down, as pods do."""
        return self.injection.fault.startswith("pod-")


class Injector:
    """Sends the injection requests for one occurrence of a fault.

    With `dry_run`, components only check whether the fault can be injected.
    """

    def __init__(self, components: Components, occurrence: Occurrence, dry_run: bool) -> None:
        self.components, self.fault, self.dry_run = components, occurrence.fault, dry_run
        self.occurrence, self._now = occurrence, occurrence.now
        self._held: dict[str, list[Held]] = {}
        self._down_s: dict[str, float] = {}
        self._subjects: dict[str, str] = {}
        """The target to which each injection's effects are attributed, by injection ID."""
        self._numbers = itertools.count()
        self._prefix = f"{occurrence.id}/"

    def injection(
        self, fault: str, target: str, more: Mapping[str, Any], pods: Sequence[str] = ()
    ) -> Injection:
        """Build a request whose effects are attributed to `target`. `pods` are NAMESPACE/NAME."""
        self._subjects[name := f"{self._prefix}{next(self._numbers)}/"] = target
        about = {
            "action": self.fault.action,
            "id": self.occurrence.id,
            "target": target,
            "pods": [*pods],
        }
        settings = {**self.fault.settings, **more}
        return Injection(fault, settings, self.fault.for_s, name, self.dry_run, about)

    async def inject(self, component: str, injection: Injection, targets: Sequence[str]) -> Held:
        """Inject a fault at its start. Raises ActorError."""
        send = partial(self.components.inject, component)
        await send(injection)
        return self.track(component, injection, targets, send)

    def track(
        self, component: str, injection: Injection, targets: Sequence[str], send: Send
    ) -> Held:
        """Track an injection that a component has just acknowledged. `send` can repeat it."""
        now_s = self._now()
        placement = Placement(component, targets, now_s, now_s + injection.for_s)
        placement.begin(now_s)
        return self._register(Held(injection, send, placement))

    async def inject_late(self, injection: Injection, placement: Placement) -> Held:
        """Inject a fault for the rest of its duration. After a failure, each poll retries."""
        held = Held(injection, partial(self.components.inject, placement.component), placement)
        await self._send(held)
        return self._register(held)

    async def withdraw(self, held: Held) -> None:
        placement = held.placement
        self._held[placement.component].remove(held)
        placement.end_s = min(placement.end_s, self._now())
        with contextlib.suppress(ActorError):  # The injection also expires.
            await self.components.inject(placement.component, Injection(HEAL, id=held.injection.id))
            placement.confirmed_s = placement.confirmed_s if placement.error else placement.end_s

    def _register(self, held: Held) -> Held:
        if (component := held.placement.component) not in self._held:
            self.observe(partial(self._poll, component))
        self._held.setdefault(component, []).append(held)
        self.occurrence.placements.append(held.placement)
        return held

    async def _send(self, held: Held) -> None:
        if (remaining_s := held.placement.end_s - self._now()) > 0:
            try:
                await held.send(replace(held.injection, for_s=remaining_s))
                held.placement.begin(self._now())
            except ActorError as error:
                held.placement.error = str(error)

    async def _poll(self, component: str) -> Mapping[str, Evidence]:
        """Return the fault's effects in a component, and restore the injections that it lost."""
        expected, request = [*self._held[component]], {STATUS: True}
        try:
            reports: Mapping[str, Mapping[str, Any]] = await self.components.inject(
                component, Injection(EVIDENCE, request, id=self._prefix)
            )
        except ActorError:
            self._down_s[component] = self._now()
            for held in expected:
                if held.targets_outlive_component and self.fault.is_renewed:
                    held.placement.error = f"{component} did not respond"
            raise
        for held in expected:
            if held.injection.id in reports:
                self._confirm(held.placement, reports[held.injection.id].get(STATUS, {}))
            elif self.fault.is_renewed and held in self._held[component]:
                await self._restore(held)
        totals: dict[str, Evidence] = {}
        for name in sorted(reports.keys() & self._subjects.keys()):
            effects = totals.setdefault(self._subjects[name], {})
            for effect, amount in reports[name].items():
                if effect != STATUS:
                    effects[effect] = effects.get(effect, 0) + amount
        return totals

    def _confirm(self, placement: Placement, status: Mapping[str, Any]) -> None:
        now_s = self._now()
        if placement.start_s is None:  # Only the acknowledgement was lost.
            placement.start_s = now_s
        placement.confirmed_s = min(now_s, placement.start_s + status.get("lasted_s", now_s))
        placement.error = ""
        for warning in status.get("warnings", ()):
            text = f"{', '.join(placement.targets)}: {warning.removeprefix(SIDE_EFFECT)}"
            if warning.startswith(SIDE_EFFECT):
                self.occurrence.side_effects.setdefault(text, placement.due_s)
            elif text not in self.occurrence.incomplete:
                self.occurrence.incomplete.append(text)

    async def _restore(self, held: Held) -> None:
        lost = held.placement
        if lost.start_s is not None:
            due_s = lost.confirmed_s
            if not held.targets_outlive_component:
                due_s = max(due_s, self._down_s.get(lost.component, due_s))
            cause = f"{lost.component} restarted"
            held.placement = Placement(lost.component, lost.targets, due_s, lost.end_s, cause)
            self.occurrence.placements.append(held.placement)
            lost.end_s, lost.error = min(lost.end_s, lost.confirmed_s), ""
        await self._send(held)

    def observe(self, observer: Observer) -> None:
        self.occurrence.observers.append(observer)

    def observed(self, target: str, evidence: Evidence) -> None:
        """Record effects of the fault on `target` that the caller has already observed."""

        async def observer() -> Mapping[str, Evidence]:
            return {target: evidence}

        self.observe(observer)

    def hit(self, *names: str) -> None:
        self.occurrence.targets += (n for n in names if n not in self.occurrence.targets)
