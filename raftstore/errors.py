"""The store's errors.

To find out whether a failed write may have been applied, check the error's type, not its text.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


class StoreError(Exception):
    """Base of all errors of the store."""

    def arguments(self) -> list[Any]:
        """Return the arguments that `decode` needs to rebuild this error at the receiver."""
        return [str(a) for a in self.args]


class Unavailable(StoreError):
    """No member accepted the request in time, so it was certainly not applied."""


class NoLeader(Unavailable):
    """The client requires a leader, but the member does not know of one."""


class UnknownOutcome(StoreError):
    """The request was sent but its response was lost, so it may or may not have been applied."""


class Compacted(StoreError):
    """The requested revision has been compacted."""

    def __init__(self, compact_revision: int) -> None:
        super().__init__(
            f"revision has been compacted; the oldest available revision is {compact_revision}"
        )
        self.compact_revision = compact_revision

    def arguments(self) -> list[Any]:
        return [self.compact_revision]


class FutureRevision(StoreError):
    """The requested revision does not exist yet."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision is in the future; the current revision is {revision}")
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
    """A put with `ignore_value` or `ignore_lease` refers to a key that does not exist."""


class ValueProvided(InvalidRequest):
    """A put specifies a value although `ignore_value` is set."""


class LeaseProvided(InvalidRequest):
    """A put specifies a lease although `ignore_lease` is set."""


class NegativeRevision(InvalidRequest):
    """A read specifies a negative revision."""


class InvalidSortOption(InvalidRequest):
    """The sort order or the sort target is unknown."""


class TooManyOperations(InvalidRequest):
    """A transaction has too many operations."""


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
    """The role name is empty."""


class RoleExists(AuthError):
    """A role with this name already exists."""


class RoleNotFound(AuthError):
    """There is no role with this name."""


class RoleNotGranted(AuthError):
    """The user does not have the role that the request revokes."""


class RootRoleMissing(AuthError):
    """Authentication cannot be enabled, because the user `root` does not have the role `root`."""


class RootUserMissing(AuthError):
    """Authentication cannot be enabled, because the user `root` does not exist."""


class UserEmpty(AuthError):
    """The user name is empty, either in a request that requires authentication or for a new
    user.
    """


class UserExists(AuthError):
    """A user with this name already exists."""


class UserNotFound(AuthError):
    """There is no user with this name."""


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
    """The learner is too far behind the leader to be promoted."""


class TooManyLearners(InvalidRequest):
    """The store already has a learner."""


class UnhealthyCluster(StoreError):
    """The change would break the quorum, or another membership change is in progress."""


class NotEnoughStarted(StoreError):
    """The membership change would leave too few started voters for a quorum."""


class SessionExpired(StoreError):
    """The client's session was evicted, so the outcome of a retried write is unknown."""


class NotLeader(StoreError):
    """Only the leader can serve this request.

    `address` is the address of the last known leader, or is empty.
    """

    def __init__(self, address: str = "") -> None:
        super().__init__(f"not the leader; the leader may be at {address or 'an unknown address'}")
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
    """Rebuild an error from the result of `encode`. An unknown error name becomes a StoreError."""
    name, arguments = wire
    return _TYPES.get(name, StoreError)(*arguments)
