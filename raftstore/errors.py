"""The store's errors. An error's type, never its text, shows whether a write may have happened."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


class StoreError(Exception):
    """Base of all errors of the store."""

    def arguments(self) -> list[Any]:
        """Return the arguments from which `decode` rebuilds this error on the other side."""
        return [str(a) for a in self.args]


class Unavailable(StoreError):
    """No member accepted the request in time, so it was certainly not applied."""


class NoLeader(Unavailable):
    """The client requires a leader, and the member knows none."""


class UnknownOutcome(StoreError):
    """The request was sent but its response was lost, so it may or may not have been applied."""


class Compacted(StoreError):
    """The requested revision has been compacted."""

    def __init__(self, compact_revision: int) -> None:
        super().__init__(f"revision has been compacted; oldest kept is {compact_revision}")
        self.compact_revision = compact_revision

    def arguments(self) -> list[Any]:
        return [self.compact_revision]


class FutureRevision(StoreError):
    """The requested revision does not exist yet."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision is in the future; current is {revision}")
        self.revision = revision

    def arguments(self) -> list[Any]:
        return [self.revision]


class LeaseNotFound(StoreError):
    """The lease has expired, was revoked, or never existed."""


class InvalidRequest(StoreError):
    """The request contradicts itself or exceeds a limit; nothing was changed."""


class EmptyKey(InvalidRequest):
    """A key must not be empty."""


class KeyNotFound(InvalidRequest):
    """A put that keeps the value or the lease requires an existing key."""


class ValueProvided(InvalidRequest):
    """A put that keeps the value must not specify a value."""


class LeaseProvided(InvalidRequest):
    """A put that keeps the lease must not specify a lease."""


class NegativeRevision(InvalidRequest):
    """A read names a revision below 0."""


class InvalidSortOption(InvalidRequest):
    """The sort order or the sort target is unknown."""


class TooManyOperations(InvalidRequest):
    """A transaction exceeds the limit on its operations."""


class DuplicateKey(InvalidRequest):
    """A transaction would change one key twice."""


class LeaseExists(InvalidRequest):
    """A lease with the requested ID already exists."""


class LeaseTtlTooLarge(InvalidRequest):
    """The requested TTL exceeds the maximum."""


class RequestTooLarge(InvalidRequest):
    """The request exceeds the size limit."""


class NoSpace(StoreError):
    """The store's quota is exhausted: compact or delete, and then clear the alarm."""


class Corrupt(StoreError):
    """The members' data differ. No request is served until the alarm is cleared."""


class AuthError(StoreError):
    """A request is not authorized, or a change of users or roles is invalid."""


class AuthNotEnabled(AuthError):
    """Authentication is not enabled."""


class AuthFailed(AuthError):
    """The user does not exist or the password is wrong."""


class InvalidAuthToken(AuthError):
    """The token is from another store or has expired: authenticate again."""


class InvalidAuthManagement(AuthError):
    """The root user and role cannot be removed while authentication is enabled."""


class PermissionDenied(AuthError):
    """The user lacks the permission for this operation."""


class PermissionNotGranted(AuthError):
    """The role does not have the permission that the request revokes."""


class RoleEmpty(AuthError):
    """A role needs a name."""


class RoleExists(AuthError):
    """A role of this name already exists."""


class RoleNotFound(AuthError):
    """There is no role of this name."""


class RoleNotGranted(AuthError):
    """The user does not have the role that the request revokes."""


class RootRoleMissing(AuthError):
    """The user root must have the role root before authentication is enabled."""


class RootUserMissing(AuthError):
    """The user root must exist before authentication is enabled."""


class UserEmpty(AuthError):
    """A user name is missing, in a request that needs authentication or for a new user."""


class UserExists(AuthError):
    """A user of this name already exists."""


class UserNotFound(AuthError):
    """There is no user of this name."""


class MemberNotFound(InvalidRequest):
    """The store has no such member."""


class BadTransferee(InvalidRequest):
    """The target of a leadership transfer is not a voting member."""


class MemberExists(InvalidRequest):
    """A member with this ID exists or has existed."""


class PeerAddressExists(InvalidRequest):
    """Another member already has this peer address."""


class BadPeerAddress(InvalidRequest):
    """A member's peer addresses must be distinct and of the form host:port."""


class MemberNotLearner(InvalidRequest):
    """Only a learner can be promoted."""


class LearnerNotReady(InvalidRequest):
    """The learner lags too far behind to vote."""


class TooManyLearners(InvalidRequest):
    """The store already has a learner."""


class UnhealthyCluster(StoreError):
    """The change would break the quorum, or another membership change is in progress."""


class NotEnoughStarted(StoreError):
    """Too few of the resulting voters have ever started."""


class SessionExpired(StoreError):
    """The client's session was evicted, so the outcome of a retried write is unknown."""


class NotLeader(StoreError):
    """Only the leader can serve this request. `address` is the last known leader's, or empty."""

    def __init__(self, address: str = "") -> None:
        super().__init__(f"not the leader; it may be at {address or 'an unknown address'}")
        self.address = address

    def arguments(self) -> list[Any]:
        return [self.address]


def _with_subclasses(kind: type[StoreError]) -> Iterator[type[StoreError]]:
    yield kind
    for subclass in kind.__subclasses__():
        yield from _with_subclasses(subclass)


_TYPES = {kind.__name__: kind for kind in _with_subclasses(StoreError)}


def encode(error: StoreError) -> list[Any]:
    """Encode an error as `[name, arguments]`, for the wire and for snapshots."""
    return [type(error).__name__, error.arguments()]


def decode(wire: list[Any]) -> StoreError:
    """Invert `encode`. An error name from a newer release becomes a plain StoreError."""
    name, arguments = wire
    return _TYPES.get(name, StoreError)(*arguments)
