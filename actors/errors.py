"""Errors of the actor layer."""


class ActorError(Exception):
    """The base class of this layer's errors."""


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


class JoinRefused(HostUnavailable):
    """The Ray cluster rejected this process because of a missing token or a version mismatch."""
