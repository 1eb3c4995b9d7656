"""Errors of the actor layer."""


class ActorError(Exception):
    """The base class of this layer's errors."""

    failure_reason = ""
    """A stable code that selects a repair. Any exception of a component may have this attribute."""


class ComponentFailed(ActorError):
    """A component raised an exception while starting, or was unhealthy for too long."""


class Unreachable(ActorError):
    """The peer could not be reached, so nothing was sent."""


class NotFound(ActorError):
    """No actor of that name exists in this cluster."""


class HostUnavailable(ActorError):
    """The actor host, usually Ray, could not be started or joined. The message says what to do."""


class MachineAway(HostUnavailable):
    """The host that an actor is pinned to is not currently in the Ray cluster."""

    failure_reason = "HostLost"


class JoinRefused(HostUnavailable):
    """The Ray cluster rejected this process because of a missing token or a version mismatch."""


def with_reason(message: str, reason: str) -> ActorError:
    error = ActorError(message)
    error.failure_reason = reason
    return error


def reason_of(error: BaseException) -> str:
    """Return an exception's `failure_reason`, or "" if it has none."""
    return str(getattr(error, "failure_reason", ""))
