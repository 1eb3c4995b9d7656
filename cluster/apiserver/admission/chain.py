"""The admission chain. Every write passes the mutating plugins and then the validating ones."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from cluster.apiserver.authn.user import User
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError, Cause

Operation = Literal["create", "update", "delete", "connect"]


@dataclass(slots=True)
class Rounds:
    """The reinvocation state of the mutating admission phase.

    A plugin sets `again` when a webhook or policy has changed the object. The phase then runs a
    second time, with `second` set. `kept` holds each plugin's own state, by plugin name.
    """

    second: bool = False
    again: bool = False
    kept: dict[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class Review:
    """A write request as admission plugins see it.

    `new` is None for a deletion, and `old` is None for a creation. Mutating plugins may modify
    `new` in place. `options` holds the request's options, such as CreateOptions. `warnings` are
    sent to the client, and `annotations` are written to the audit log.
    """

    operation: Operation
    resource: Resource
    subresource: str
    namespace: str
    name: str
    new: Object | None
    old: Object | None
    user: User
    dry_run: bool
    warnings: list[str] = field(default_factory=list)
    options: Mapping[str, Any] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    rounds: Rounds = field(default_factory=Rounds)
    verb: str = ""
    """The request's verb, since an update may come from a patch."""
    waits_s: list[float] = field(default_factory=list)
    """The time spent waiting for webhooks."""

    def warn(self, text: str) -> None:
        """Add a warning for the client, unless it is a duplicate."""
        if text not in self.warnings:
            self.warnings.append(text)

    def creates(self, plural: str, group: str = "") -> Object | None:
        """Return the new object if this write creates an object of the given resource, or None."""
        resource = self.resource
        if self.operation != "create" or self.subresource or resource.plural != plural:
            return None
        return self.new if resource.group == group else None


Plugin = Callable[[Review], Awaitable[None]]
REMEMBERED = 1024


class About:
    """Wraps a plugin so that it runs only for the given resources."""

    def __init__(self, plugin: Plugin, *plurals: str) -> None:
        self._plugin, self._plurals = plugin, frozenset(plurals)

    def __call__(self, review: Review) -> Awaitable[None]:
        return self._plugin(review)

    def concerns(self, plural: str) -> bool:
        return plural in self._plurals


def _concerned(plugins: Sequence[Plugin], plural: str) -> tuple[Plugin, ...]:
    return tuple(p for p in plugins if not isinstance(p, About) or p.concerns(plural))


class Chain:
    """Runs plugins in order. The first ApiError rejects the write."""

    def __init__(
        self,
        mutating: Sequence[Plugin],
        validating: Sequence[Plugin] = (),
        field_checks: Sequence[Plugin] = (),
    ) -> None:
        """`field_checks` are the parts of validation that need the server, and raise only 422."""
        self._field_checks = field_checks
        self._phases = tuple(mutating), (*field_checks, *validating)
        self._known: dict[str, tuple[Sequence[Plugin], Sequence[Plugin]]] = {}

    def _of(self, review: Review) -> tuple[Sequence[Plugin], Sequence[Plugin]]:
        """Return the mutating and validating plugins for a resource."""
        plural = review.resource.plural
        found = self._known.get(plural)
        if found is None:
            if len(self._known) >= REMEMBERED:
                self._known.clear()
            mutating, validating = self._phases
            found = _concerned(mutating, plural), _concerned(validating, plural)
            self._known[plural] = found
        return found

    async def run(self, review: Review) -> None:
        """Run the mutating and then the validating phase, for a request that stores no object."""
        await self.mutate(review)
        await self.validate(review)

    async def mutate(self, review: Review) -> None:
        """Run the mutating phase, twice if a webhook or policy changed the object."""
        mutating, _ = self._of(review)
        for plugin in mutating:
            await plugin(review)
        if review.rounds.again:
            review.rounds.second = True
            for plugin in mutating:
                await plugin(review)

    async def validate(self, review: Review) -> None:
        """Run the validating phase on the final object."""
        for plugin in self._of(review)[1]:
            await plugin(review)

    async def more_causes(self, review: Review) -> list[Cause]:
        """Run the field checks on an object that is already known to be invalid."""
        try:
            for plugin in _concerned(self._field_checks, review.resource.plural):
                await plugin(review)
        except ApiError as error:
            return [Cause(**each) for each in error.status.get("details", {}).get("causes", ())]
        return []
