"""Observes the effects of each fault, which a run needs as evidence in order to pass."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from actors.errors import ActorError
from actors.injection import Evidence
from actors.tasks import alongside
from cluster.client import ClientError
from cluster.lab.chaos.faults import placements
from cluster.lab.chaos.faults.placements import Placement
from cluster.lab.chaos.spec.action_types import OnActors, OnComponents
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.lab.chaos.spec.experiment import Fault
from cluster.lab.results.claims import Claim, Counterexample
from cluster.lab.results.effects import GAP_S
from cluster.lab.results.records import FaultRecord
from cluster.machinery.status import ApiError

POLL_S = 0.5
LATE_S, SLOW_S = 4.0, 60.0
"""How long after the end of a fault its effect may show: normally, and if an observer is
unreachable or the supervisor must notice an exit."""

Observer = Callable[[], Awaitable[Mapping[str, Evidence]]]
"""Returns the effects so far, by target."""


def _loop_time() -> float:
    return asyncio.get_running_loop().time()


@dataclass
class Occurrence:
    """One occurrence of a fault: its targets, and its observed effects."""

    fault: Fault
    id: str = ""
    at_s: float = 0.0
    now: Callable[[], float] = _loop_time
    """The run's clock."""
    injection_s: float = 0.0
    """The time from `at_s` until all targets had the fault."""
    targets: list[str] = field(default_factory=list)
    pod_uids: list[str] = field(default_factory=list)
    pods: set[str] = field(default_factory=set)
    """NAMESPACE/NAME of the target pods and their replacements."""
    peers: list[str] = field(default_factory=list)
    cuts: dict[str, list[str]] = field(default_factory=dict)
    """For a partition with a shape: the targets that each target cannot reach."""
    placements: list[Placement] = field(default_factory=list)
    incomplete: list[str] = field(default_factory=list)
    """The components' warnings about parts of the targets that the fault missed."""
    incomplete_in_pods: list[str] = field(default_factory=list)
    """Such warnings about the pods of a target node. They matter if an application is judged."""
    counted_with: dict[str, str] = field(default_factory=dict)
    """For the targets of a joint request: the target under whose name its effects are counted."""
    side_effects: dict[str, float] = field(default_factory=dict)
    """The harm that the fault's mechanism may have done, and from when."""
    keeper: Callable[[float], Awaitable[None]] | None = None
    """Extends the fault to new targets until the given time."""
    remover: Callable[[], Awaitable[None]] | None = None
    """Removes a fault that does not expire in a component."""
    recovery: Callable[[], Awaitable[Claim]] | None = None
    """Observes whether targets that are outside the cluster are back."""
    failures: list[Counterexample] = field(default_factory=list)
    """The assertions of the user's function that did not hold."""
    problem: str = ""
    """Why the fault was not injected into all chosen targets."""
    lasted_s: float | None = None
    """Set if the fault was ended early."""
    injected: asyncio.Event = field(default_factory=asyncio.Event)
    observers: list[Observer] = field(default_factory=list)
    _seen: dict[tuple[int, str, str], float] = field(default_factory=dict)

    async def observe(self) -> bool:
        """Collect the fault's effects from every observer, and return whether all of them
        responded.
        """
        return all(await asyncio.gather(*map(self._poll, range(len(self.observers)))))

    async def _poll(self, number: int) -> bool:
        try:
            found = await self.observers[number]()
        except (ActorError, ApiError, ClientError):
            return False
        for target, effects in found.items():
            for effect, amount in effects.items():
                # The maximum is kept, because a component that restarts loses its counters.
                if amount > self._seen.get((number, target, effect), 0):
                    self._seen[number, target, effect] = amount
        return True

    async def follow(self, remaining_s: float) -> None:
        """Collect the fault's effects periodically until it has ended and has affected every
        target.

        If a target shows no effect, give up after a grace period.
        """
        end_s = self.now() + remaining_s
        async with alongside(*([self.keeper(end_s)] if self.keeper else [])) as keepers:
            if self.remover is not None:
                await self.observe()
                await asyncio.sleep(end_s - self.now())
                await self.remove()
            await self._observe_until(end_s)
            for keeper in filter(asyncio.Future.done, keepers):
                keeper.result()

    async def remove(self) -> None:
        if self.remover is not None:
            await self.remover()
            self.remover = None

    async def await_effect(self) -> None:
        """Wait until every target shows an effect, at most for the grace period."""
        await self._observe_until(self.now())

    def cut_short(self) -> None:
        """Record that the run is about to remove the fault."""
        self.lasted_s = min(self.fault.for_s, self.now() - self.at_s - self.injection_s)
        for placement in self.placements:
            placement.end_s = min(placement.end_s, self.now())

    async def _observe_until(self, end_s: float) -> None:
        now, variant = self.now, self.fault.variant
        exits = isinstance(variant, OnComponents) and variant.process.startswith("exits")
        exits |= isinstance(variant, OnActors)
        while self.observers:
            late_s = now() - end_s
            responded = await self.observe()
            patience_s = LATE_S if responded and not exits else SLOW_S
            is_unconfirmed = any(p.error and p.unconfirmed_s > GAP_S for p in self.placements)
            if late_s >= (patience_s if self.unaffected or is_unconfirmed else 0):
                return
            await asyncio.sleep(min(POLL_S, end_s - now()) if late_s < 0 else POLL_S)

    @property
    def unaffected(self) -> list[str]:
        """The targets on which no effect of the fault has been observed.

        For a fault that affects network traffic, an effect on any one target is sufficient.
        """
        affected = {target for _, target, _ in self._seen}
        if ACTIONS[self.fault.action].evidence_from == "any target":
            return [] if affected else self.targets
        return [name for name in self.targets if self.counted_with.get(name, name) not in affected]

    def summary(self) -> FaultRecord:
        totals: Evidence = {}
        for (_, _, effect), amount in self._seen.items():
            totals[effect] = round(totals.get(effect, 0) + amount, 3)
        gaps = sorted(placements.gaps(self.placements), key=lambda gap: -gap["forSeconds"])
        is_complete = not (self.incomplete or (gaps and gaps[0]["forSeconds"] > GAP_S))
        for_s = self.fault.for_s if self.lasted_s is None else round(self.lasted_s, 2)
        side_effects = dict(self.side_effects)
        if self.targets and (hazard := self.fault.hazard):
            side_effects[hazard] = self.at_s + for_s
        return {
            "action": self.fault.action,
            "name": self.fault.name,
            "place": self.fault.place,
            "targets": self.targets,
            "settings": self.fault.description,
            "pods": sorted(self.pods),
            "peers": self.peers,
            "cuts": self.cuts,
            "components": sorted({placement.component for placement in self.placements}),
            "inForce": placements.intervals(self.placements) if self.fault.is_renewed else {},
            "gaps": gaps,
            "incomplete": self.incomplete,
            "sideEffects": [{"atSeconds": round(s, 2), "text": t} for t, s in side_effects.items()],
            "problem": self.problem,
            "atSeconds": round(self.at_s, 2),
            "injectionSeconds": round(self.injection_s, 2),
            "forSeconds": for_s,
            "evidence": totals,
            "unaffected": self.unaffected,
            "tookEffect": bool(self.targets)
            and is_complete
            and not (self.problem or self.unaffected),
        }
