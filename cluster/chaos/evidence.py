"""Observes the effects of each fault, which a run needs as evidence in order to pass."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from actors.errors import ActorError
from actors.injection import Evidence
from cluster.chaos.experiment import Fault
from cluster.client import ClientError
from cluster.machinery.status import ApiError

POLL_S = 0.5
LATE_S, SLOW_S = 4.0, 60.0
"""How long after the end of a fault its effect may show: normally, and if an observer is
unreachable or the supervisor must notice an exit."""
TRAFFIC = frozenset({"Partition", "Network", "API", "DNS", "HTTP", "IO", "Disk"})
"""Actions that affect only traffic or I/O. An idle target shows no effect, so one is enough."""
EXITS = frozenset({"Kill", "PowerOff", "Restart", "KillRaylet", "SwitchOffHost"})

Observer = Callable[[], Awaitable[Mapping[str, Evidence]]]
"""Returns the effects so far, by target."""


@dataclass
class Occurrence:
    """One occurrence of a fault: its targets, and its observed effects."""

    fault: Fault
    id: str = ""
    at_s: float = 0.0
    targets: list[str] = field(default_factory=list)
    pod_uids: list[str] = field(default_factory=list)
    problem: str = ""
    """Why the fault was not injected into all chosen targets."""
    lasted_s: float | None = None
    """Set if the fault was ended early."""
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
        now = asyncio.get_running_loop().time
        end_s = now() + remaining_s
        while self.observers:
            late_s = now() - end_s
            responded = await self.observe()
            patience_s = LATE_S if responded and self.fault.action not in EXITS else SLOW_S
            if late_s >= (patience_s if self.unaffected else 0):
                return
            await asyncio.sleep(min(POLL_S, end_s - now()) if late_s < 0 else POLL_S)

    @property
    def unaffected(self) -> list[str]:
        """The targets on which no effect of the fault has been observed.

        For a fault that affects network traffic, an effect on any one target is sufficient.
        """
        affected = {target for _, target, _ in self._seen}
        if self.fault.action in TRAFFIC:
            return [] if affected else self.targets
        return [target for target in self.targets if target not in affected]

    def summary(self) -> dict[str, Any]:
        totals: Evidence = {}
        for (_, _, effect), amount in self._seen.items():
            totals[effect] = round(totals.get(effect, 0) + amount, 3)
        return {
            "action": self.fault.action,
            "name": self.fault.name,
            "place": self.fault.place,
            "targets": self.targets,
            "problem": self.problem,
            "atSeconds": round(self.at_s, 2),
            "forSeconds": self.fault.for_s if self.lasted_s is None else round(self.lasted_s, 2),
            "evidence": totals,
            "unaffected": self.unaffected,
            "tookEffect": bool(self.targets) and not self.problem and not self.unaffected,
        }


def doubt(fault: Mapping[str, Any]) -> str:
    """Return why there is no evidence that a fault took effect, or "" if there is evidence."""
    if fault["tookEffect"]:
        return ""
    what = f"{fault['place']} ({fault['action']} at {fault['atSeconds']:.1f} s)"
    if fault["problem"]:
        extent = "was not injected into all targets" if fault["targets"] else "was not injected"
        return f"{what} {extent}: {fault['problem']}"
    return f"{what} had no observed effect on {listed(fault['unaffected'])}"


def describe(fault: Mapping[str, Any]) -> str:
    """Format a fault's observed effects as text, such as `packets dropped: 12`."""
    effects = fault.get("evidence", {}).items()
    return ", ".join(f"{effect}: {amount:,.10g}" for effect, amount in effects)


def listed(names: Sequence[str], most: int = 5) -> str:
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more
