"""The requests that a supervisor serves, each with the type of its result.

During an upgrade, the sender and the supervisor run different releases. A request therefore travels
as a dictionary with its `verb` and its fields. Never rename a verb or a field, and give a new field
a default: `decode` ignores the fields that it does not know.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, ClassVar, Generic, TypeVar, cast

from actors import added
from actors.component import ActorSpec
from actors.errors import ActorError
from actors.injection import Evidence, Injection
from actors.replica import Replica, Version

T = TypeVar("T")
States = dict[str, Any]
"""The state of each actor by its name, as in `endpoints.json`."""
_ACTOR = "actor"
"""The field that contains an `ActorSpec`."""


@dataclass(frozen=True)
class Request(Generic[T]):
    verb: ClassVar[str]

    def encode(self) -> dict[str, Any]:
        values = {each.name: getattr(self, each.name) for each in fields(self)}
        if _ACTOR in values:
            values[_ACTOR] = added.to_dict(values[_ACTOR])
        return {"verb": self.verb, **values}

    def result(self, response: Any) -> T:
        return cast(T, response)


@dataclass(frozen=True)
class Change(Request[None]):
    """A request that changes the set of actors or their settings. Fencing can delay it."""


@dataclass(frozen=True)
class GetStates(Request[States]):
    """Return the states of the supervised actors."""

    verb = "picture"


@dataclass(frozen=True)
class GetStatus(Request[States]):
    """Return the states of the supervised actors and of the supervisor."""

    verb = "status"


@dataclass(frozen=True)
class GetSpec(Request[dict[str, Any]]):
    """Return an actor's spec, for `added.from_dict`."""

    verb = "spec"
    name: str


@dataclass(frozen=True)
class GetReplica(Request[tuple[Replica | None, States]]):
    """Return the named files unless they have the `known` version, and the status.

    The result is not JSON, so only Ray can deliver it.
    """

    verb = "replica"
    names: Sequence[str]
    known: Version


@dataclass(frozen=True)
class Kill(Request[int]):
    """Kill an actor, keep it down for `hold_s`, and return its PID."""

    verb = "kill"
    name: str
    hold_s: float = 0.0


@dataclass(frozen=True)
class Release(Request[None]):
    """Start an actor that is held down."""

    verb = "release"
    name: str


@dataclass(frozen=True)
class Restart(Request[None]):
    """Stop an actor gracefully, and start it again after `hold_s`."""

    verb = "restart"
    name: str
    hold_s: float = 0.0


@dataclass(frozen=True)
class Inject(Request[dict[str, Evidence] | None]):
    """Inject a fault into an actor. The other fields are those of `Injection`."""

    verb = "inject"
    name: str
    fault: str
    settings: Mapping[str, Any]
    for_s: float
    id: str = ""
    dry_run: bool = False
    about: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def of(cls, name: str, injection: Injection) -> Inject:
        return cls(
            name,
            injection.fault,
            dict(injection.settings),
            injection.for_s,
            injection.id,
            injection.dry_run,
            dict(injection.about),
        )

    def injection(self) -> Injection:
        return Injection(self.fault, self.settings, self.for_s, self.id, self.dry_run, self.about)


@dataclass(frozen=True)
class CallOnHost(Request[Any]):
    """Call `module:function` on an actor's host, and return its result."""

    verb = "call"
    name: str
    function: str
    arguments: Sequence[Any]


@dataclass(frozen=True)
class ActOnApplication(Request[Any]):
    """List or disturb the actors of a user's Ray job or namespace: see `ray_application`."""

    verb = "application"
    operation: str
    arguments: Sequence[Any]
    job: str = ""
    namespace: str = ""
    workers: Sequence[str] = ()


@dataclass(frozen=True)
class Stop(Request[None]):
    """Stop all actors, and then the supervisor."""

    verb = "stop"


@dataclass(frozen=True)
class Configure(Change):
    """Restart an actor with changed settings for its first component."""

    verb = "configure"
    name: str
    settings: Mapping[str, Any]


@dataclass(frozen=True)
class Add(Change):
    """Start an actor, unless one of the same name exists."""

    verb = "add"
    actor: ActorSpec


@dataclass(frozen=True)
class Update(Change):
    """Set the spec for an actor's next start."""

    verb = "update"
    actor: ActorSpec


@dataclass(frozen=True)
class Replace(Change):
    """Stop the actor of the same name, and start this one, possibly on another host."""

    verb = "replace"
    actor: ActorSpec
    settings: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class Remove(Change):
    """Stop an actor permanently. The supervisor logs the reason."""

    verb = "remove"
    name: str
    reason: str = ""


_KINDS: dict[str, type[Request[Any]]] = {
    kind.verb: kind
    for base in (Request, Change)
    for kind in base.__subclasses__()
    if kind is not Change
}


def decode(message: Any) -> Request[Any]:
    """Convert the result of any release's `Request.encode` to a request. Raises ActorError."""
    verb = message.get("verb") if isinstance(message, Mapping) else None
    kind = _KINDS.get(str(verb))
    if kind is None:
        raise ActorError(f"unknown request {verb!r}")
    values = {each.name: message[each.name] for each in fields(kind) if each.name in message}
    try:
        if _ACTOR in values:
            values[_ACTOR] = added.from_dict(values[_ACTOR])
        return kind(**values)
    except (TypeError, ValueError) as error:
        raise ActorError(f"invalid request {verb!r}: {error}") from error
