"""Errors of the actor layer."""


class ActorError(Exception):
    """The base class of this layer's errors."""


class ComponentFailed(ActorError):
    """A component raised while starting or was reported unhealthy for too long."""


class Unreachable(ActorError):
    """The peer could not be reached, so nothing was sent."""


class NotFound(ActorError):
    """No actor of that name exists in this cluster."""


class HostUnavailable(ActorError):
    """The actor host, usually Ray, could not be started or joined. The message says what to do."""


class MachineAway(HostUnavailable):
    """The host that an actor is pinned to is currently not in the Ray cluster."""


class JoinRefused(HostUnavailable):
    """A Ray cluster runs, but this process lacks its token or has another version."""
