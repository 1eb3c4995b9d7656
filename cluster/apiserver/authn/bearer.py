"""Bearer token authentication, with one authenticator per kind of token."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from cluster.apiserver.authn.user import InvalidToken, TokenAuthenticator, TokenIdentity, User
from cluster.http.messages import Request
from cluster.machinery import status

log = logging.getLogger(__name__)

SCHEME = "bearer"


class TokenChain:
    """Tries each token authenticator in turn until one accepts the token.

    A token that is invalid for one authenticator may be valid for another.
    """

    def __init__(self, authenticators: Sequence[TokenAuthenticator]) -> None:
        self._authenticators = tuple(authenticators)

    async def check(self, token: str, audiences: tuple[str, ...]) -> TokenIdentity | None:
        """Return a token's identity, or None if no authenticator recognizes the token.

        Raises InvalidToken if the token is recognized but invalid.
        """
        problems: list[str] = []
        for authenticator in self._authenticators:
            try:
                found = await authenticator.check(token, audiences)
            except InvalidToken as error:
                problems.append(str(error))
                continue
            if found is not None:
                return found
        if problems:
            raise InvalidToken("; ".join(problems))
        return None


class BearerAuthenticator:
    """Authenticates requests by bearer token.

    A request with an invalid token is rejected instead of being treated as anonymous.
    """

    def __init__(self, tokens: TokenChain, audiences: tuple[str, ...]) -> None:
        self._tokens, self._audiences = tokens, audiences

    async def identify(self, request: Request) -> User | None:
        token = given(request)
        if not token:
            return None
        try:
            found = await self._tokens.check(token, self._audiences)
        except InvalidToken as error:
            log.info("Unable to authenticate the request: %s", error)
            raise status.unauthorized() from None
        if found is None:
            raise status.unauthorized()
        request.headers.pop("authorization", None)  # Nothing downstream needs it.
        if found.warning:
            request.warnings.append(found.warning)
        return found.user


def given(request: Request) -> str:
    """Return a request's bearer token, or ""."""
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return token.strip() if scheme.lower() == SCHEME else ""
