"""Follows the pods that a fault has chosen to their replacements."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from cluster.lab.chaos.faults.selection import Selection
from cluster.lab.chaos.spec.experiment import Target
from cluster.machinery import meta
from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Member:
    name: str
    pod: Object
    slot: str
    """The name of the chosen pod whose role this pod has, such as its side of a partition."""

    @property
    def uid(self) -> str:
        return str(self.pod["metadata"]["uid"])


class PodGroup:
    """The pods at one end of a fault.

    A pod is a member until it is gone, even if its labels change. A new pod joins if it replaces a
    member, or if the target selects all matches. Methods raise ApiError or ClientError.
    """

    def __init__(
        self, target: Target, chosen: Mapping[str, Object], selection: Selection,
        is_eligible: Callable[[Object], bool], *, may_grow: bool = True,
    ) -> None:  # fmt: skip
        assert target.pods is not None
        self.members = [Member(name, pod, name) for name, pod in chosen.items()]
        self._latest = {member.slot: member for member in self.members}
        takes_all = target.percent == 100 and target.rounding != "Random"
        self._grows = may_grow and takes_all and not target.pods.where
        selector = replace(target.pods, phases=(*target.pods.phases, "Pending"), where=None)
        self._target, self._selection = replace(target, pods=selector), selection
        self._is_eligible = is_eligible
        self._seen = {member.uid for member in self.members}

    async def exclude_existing(self) -> None:
        """Record the pods that run already, because they are not replacements."""
        pods = await self._selection.neighbours(self._target)
        self._seen |= {pod["metadata"]["uid"] for pod in pods if self._is_eligible(pod)}

    async def refresh(self) -> None:
        pods = await self._selection.pods(self._target)
        known = {member.name: member.pod for member in (*self.members, *self._latest.values())}
        for name in sorted(known.keys() - pods.keys()):
            if pod := await self._selection.namesake(known[name]):
                pods[name] = pod
        self._update(pods)

    def _update(self, pods: Mapping[str, Object]) -> None:
        alive = {pod["metadata"]["uid"]: pod for pod in pods.values() if not _has_finished(pod)}
        self.members = [replace(m, pod=alive[m.uid]) for m in self.members if m.uid in alive]
        staying = {uid for uid, pod in alive.items() if "deletionTimestamp" not in pod["metadata"]}
        for name, pod in pods.items():
            uid = pod["metadata"]["uid"]
            if uid in self._seen or uid not in staying or not self._is_eligible(pod):
                continue
            leaving = (member for member in self._latest.values() if member.uid not in staying)
            if slot := _vacant_slot(name, pod, leaving) or name * self._grows:
                self._seen.add(uid)
                self._latest[slot] = Member(name, pod, slot)
                self.members.append(self._latest[slot])


def _has_finished(pod: Object) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")


def _vacant_slot(name: str, pod: Object, leaving: Iterable[Member]) -> str:
    """Return the slot that a new pod takes over. A StatefulSet's pod replaces only its namesake."""
    slots = {member.name: member.slot for member in leaving}
    if name in slots or (meta.controller_of(pod) or {}).get("kind") == "StatefulSet":
        return slots.get(name, "")
    return next(iter(slots.values()), "")
