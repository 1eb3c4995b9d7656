"""The authenticated user, and the interfaces of authenticators.

The user types are tuples because they are created, compared and hashed for every request.
"""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol

from cluster.http.messages import Request

ANONYMOUS = "system:anonymous"
AUTHENTICATED_GROUP = "system:authenticated"
UNAUTHENTICATED_GROUP = "system:unauthenticated"

CREDENTIAL_ID = "authentication.kubernetes.io/credential-id"
"""The key in a user's extra that identifies the token or certificate."""

Extra = tuple[tuple[str, tuple[str, ...]], ...]


class User(NamedTuple):
    """A user. `extra` holds additional attributes from the authenticator."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: Extra = ()

    @property
    def anonymous(self) -> bool:
        return self.name == ANONYMOUS

    def to_info(self) -> dict[str, Any]:
        """Convert to the API's UserInfo."""
        info: dict[str, Any] = {"username": self.name}
        if self.uid:
            info["uid"] = self.uid
        if self.groups:
            info["groups"] = list(self.groups)
        if self.extra:
            info["extra"] = {key: list(values) for key, values in self.extra}
        return info


NOBODY = User(ANONYMOUS, (UNAUTHENTICATED_GROUP,))


def authenticated(user: User) -> User:
    """Add the group system:authenticated, unless the user is anonymous."""
    if user.anonymous or AUTHENTICATED_GROUP in user.groups:
        return user
    if UNAUTHENTICATED_GROUP in user.groups:
        return user
    return User(user.name, (*user.groups, AUTHENTICATED_GROUP), user.uid, user.extra)


class InvalidToken(Exception):
    """A token of a known kind is invalid. The reason is never sent to the client."""


class Authenticator(Protocol):
    """Authenticates requests by one kind of credential, and returns None if a request lacks it."""

    async def identify(self, request: Request) -> User | None: ...


class TokenIdentity(NamedTuple):
    """A token's user, and the requested audiences for which the token is valid."""

    user: User
    audiences: tuple[str, ...] = ()
    warning: str = ""


class TokenAuthenticator(Protocol):
    """Authenticates one kind of bearer token.

    `check` returns None for a token of another kind, and raises InvalidToken for an invalid token.
    """

    async def check(self, token: str, audiences: tuple[str, ...]) -> TokenIdentity | None: ...
