"""Runs all authenticators in order, with anonymous access as the fallback."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from cluster.apiserver.authn.user import NOBODY, Authenticator, User, authenticated
from cluster.http.messages import Request
from cluster.machinery import status


class AuthenticatorChain:
    """Tries each authenticator in order, and uses the first that identifies the client.

    If none does, the response is a 401, unless the path allows anonymous access (see `nobody`).
    """

    def __init__(
        self, authenticators: Sequence[Authenticator], nobody: Callable[[str], bool]
    ) -> None:
        self._authenticators, self._nobody = tuple(authenticators), nobody

    async def identify(self, request: Request) -> User:
        for authenticator in self._authenticators:
            user = await authenticator.identify(request)
            if user is not None:
                return authenticated(user)
        if not self._nobody(request.path):
            raise status.unauthorized()
        return NOBODY
