"""Finds the objects whose lifetime is over, or whose Ray actor or job has exited."""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Callable
from typing import Any

from actors.errors import HostUnavailable
from actors.hosts.child import in_actor
from actors.seams import Clock
from cluster.machinery import meta
from cluster.machinery.lifetimes import EXPIRED, OWNER_EXITED, Lifetime

log = logging.getLogger(__name__)

PERIOD_S = 1.0


class Expiry:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lifetimes: dict[str, Lifetime] = {}
        self._exited: set[str] = set()
        self._has_work = asyncio.Event()
        self._last_error = ""

    def track(self, uid: str, lifetime: Lifetime | None) -> None:
        if lifetime is None:
            self._lifetimes.pop(uid, None)
        else:
            self._lifetimes[uid] = lifetime
            self._has_work.set()

    def is_over(self, uid: str) -> bool:
        return self.cause(uid) is not None

    def cause(self, uid: str) -> tuple[str, str] | None:
        """Return the reason and the message for an object's deletion, or None if it may stay."""
        lifetime = self._lifetimes.get(uid)
        if lifetime is None:
            return None
        if lifetime.delete_at_s is not None and lifetime.delete_at_s <= self._clock.wall():
            return EXPIRED, f"its lifetime expired at {meta.format_time(lifetime.delete_at_s)}"
        if lifetime.ray_owner in self._exited:
            message = f"its owner in Ray, {lifetime.ray_owner}, has exited"
            if "/task/" in lifetime.ray_owner:
                message += '; to keep a pod after its task returns, pass owner="job"'
            return OWNER_EXITED, message
        return None

    async def run(self, on_expired: Callable[[set[str]], None]) -> None:
        """Report each expired object's UID once."""
        reported: set[str] = set()
        while await self._has_work.wait():
            await self._clock.sleep(PERIOD_S)
            await self._check_owners()
            expired = set(filter(self.is_over, self._lifetimes))
            on_expired(expired - reported)
            reported = expired
            if not self._lifetimes:
                self._has_work.clear()

    async def _check_owners(self) -> None:
        """Ask Ray for exited owners. While Ray does not respond, owners count as alive."""
        owners = {each.ray_owner for each in self._lifetimes.values() if each.ray_owner}
        self._exited &= owners
        try:
            if unknown := owners - self._exited:
                self._exited |= await self._ray.exited(unknown)
            self._last_error = ""
        except HostUnavailable as error:
            if str(error) != self._last_error:
                log.warning("failed to check the Ray owners of objects, and will retry: %s", error)
            self._last_error = str(error)

    @functools.cached_property
    def _ray(self) -> Any:
        return in_actor("actors.hosts.ray_owners:Owners")
