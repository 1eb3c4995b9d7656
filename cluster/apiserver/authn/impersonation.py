"""Impersonation through the Impersonate-User, -Group, -Uid and -Extra-KEY headers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple
from urllib.parse import unquote

from actors import prometheus
from cluster.apiserver.authn.impersonation_modes import (
    MODES,
    Mode,
    RequiredPermissions,
    completed,
    needed,
)
from cluster.apiserver.authn.user import User
from cluster.apiserver.authz.attributes import Attributes, Authorizer, refusal
from cluster.http.messages import Request
from cluster.machinery import status
from cluster.machinery.status import ApiError

PREFIX = "impersonate-"
EXTRA = "impersonate-extra-"
REMEMBERED = 4096


class ImpersonatedUser(NamedTuple):
    """The user that a request impersonates.

    For constrained impersonation, `constraint` is the verb that authorized it.
    """

    user: User
    constraint: str


def wanted(request: Request) -> bool:
    """Whether the request has a non-empty impersonation header."""
    names = [name for name in request.headers if name.startswith(PREFIX)]
    return any(map(request.headers.get, names))


class Impersonation:
    """Authorizes impersonation.

    The mode that last worked for a user is tried first, which keeps the number of checks low.
    """

    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer
        self._last: dict[str, Mode] = {}
        self._attempts: Counter[tuple[str, str]] = Counter()

    async def of(self, request: Request, asked: Attributes) -> ImpersonatedUser:
        """Return the user that a request impersonates.

        Raises a 403 if the impersonation is not allowed, or a 400 if its headers are incomplete.
        """
        user = _asked(request)
        refused: ApiError | None = None
        for mode in self._modes(asked.user, user):
            try:
                await self._allow(needed(mode, asked, user))
            except ApiError as error:
                refused = refused or error
                continue
            self._remember(asked.user, mode)
            _take(request)
            return ImpersonatedUser(completed(mode, user), mode.verb if mode.name else "")
        self._attempts["", "denied"] += 1
        assert refused is not None, "the last mode applies to every user"
        raise refused

    def _modes(self, user: User, other: User) -> Sequence[Mode]:
        last = self._last.get(user.name)
        ordered = (last, *(mode for mode in MODES if mode is not last)) if last else MODES
        return [mode for mode in ordered if mode.suits(other, user)]

    def _remember(self, user: User, mode: Mode) -> None:
        self._attempts[mode.name or "legacy", "allowed"] += 1
        if len(self._last) >= REMEMBERED:
            self._last.clear()
        self._last[user.name] = mode

    async def _allow(self, parts: Iterator[RequiredPermissions]) -> None:
        for part in parts:
            whole = part.whole
            if whole is not None and (await self._authorizer.decide(whole)).allowed:
                continue
            for each in part.each:
                decision = await self._authorizer.decide(each)
                if not decision.allowed:
                    raise refusal(each, decision.reason)

    def metrics(self) -> list[str]:
        """Return the metrics as lines of Prometheus text."""
        attempts = [
            ({"mode": mode, "decision": decision}, count)
            for (mode, decision), count in sorted(self._attempts.items())
        ]
        return prometheus.family("apiserver_impersonation_attempts_total", "counter", attempts)


def _asked(request: Request) -> User:
    name = next(iter(request.values("impersonate-user")), "")
    uid = next(iter(request.values("impersonate-uid")), "")
    extra = tuple(
        (unquote(header[len(EXTRA) :]), tuple(request.values(header)))
        for header in sorted(request.headers)
        if header.startswith(EXTRA)
    )
    if not name:
        raise status.bad_request("requested groups, uid or extra without impersonating a user")
    return User(name, tuple(request.values("impersonate-group")), uid, extra)


def _take(request: Request) -> None:
    """Remove the impersonation headers, so that they are not forwarded."""
    for name in [name for name in request.headers if name.startswith(PREFIX)]:
        del request.headers[name]
