"""Finds the Ingresses, HTTPRoutes and Secrets that HAProxy rejects, and leaves them out."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace

from cluster.ingress.plan import Plan
from cluster.ingress.routes import Certificate, Owner, Route, closed, ordered
from cluster.machinery import isolation, meta
from cluster.machinery.isolation import Rejections

Check = Callable[[Plan], Awaitable[str]]
"""Returns HAProxy's error for a plan, or "", without affecting traffic."""


class RejectedObjects:
    """Tracks the objects that HAProxy rejects, and removes them from plans.

    The routes of a rejected object respond with 503, so that their requests cannot reach a less
    protected route. They are dropped entirely only if HAProxy also rejects the 503 routes.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._secrets = Rejections[str](now)
        self._closed, self._dropped = Rejections[Owner](now), Rejections[Owner](now)
        self.errors: dict[Owner, str] = {}
        """The rejections that the last call of `leave_out` applied."""
        self.secrets: dict[Owner, set[str]] = {}
        """The rejected Secrets of those objects in `errors` whose routes are served."""

    def leave_out(self, plan: Plan) -> Plan:
        """Return the plan without the objects that are known to be rejected."""
        secrets = self._secrets.current(lambda key: _pem(plan, key))
        owners = self._closed.current(plan.routes_by_owner.get)
        dropped = self._dropped.current(plan.routes_by_owner.get)
        self.errors, self.secrets = dict(owners), {}
        for each in plan.certificates:
            if each.secret in secrets and each.owner not in owners:
                self.errors[each.owner] = f"Secret {each.secret}: {secrets[each.secret]}"
                self.secrets.setdefault(each.owner, set()).add(each.secret)
        if not self.errors:
            return plan
        kept = (each for each in plan.routes if each.owner not in dropped)
        routes = tuple(closed(each) if each.owner in owners else each for each in kept)
        certificates = tuple(each for each in plan.certificates if each.secret not in secrets)
        return replace(plan, routes=routes, certificates=certificates)

    async def find(self, plan: Plan, check: Check) -> bool:
        """Find the objects that made HAProxy reject a configuration, by bisection, and remember
        them.

        Returns whether any such object was found that was not already excluded.
        """
        left = self.leave_out(plan)
        secrets = await _rejected_secrets(left, check)
        self._secrets.add(secrets, lambda key: _pem(plan, key))
        owners = await _rejected_owners(left, check)
        known = self._closed.current(plan.routes_by_owner.get)
        self._dropped.add({k: owners[k] for k in owners if k in known}, plan.routes_by_owner.get)
        self._closed.add(known | owners, plan.routes_by_owner.get)
        return bool(secrets or owners)


def _pem(plan: Plan, secret: str) -> bytes | None:
    return next((each.pem for each in plan.certificates if each.secret == secret), None)


async def _rejected_secrets(plan: Plan, check: Check) -> dict[str, str]:
    by_secret: dict[str, list[Certificate]] = defaultdict(list)
    for each in plan.certificates:
        by_secret[each.secret].append(each)

    async def check_secrets(keys: Sequence[str]) -> str:
        return await check(Plan(plan.entries, (), tuple(c for k in keys for c in by_secret[k])))

    return await isolation.find_rejected(by_secret, lambda k: meta.split_key(k)[0], check_secrets)


async def _rejected_owners(plan: Plan, check: Check) -> dict[Owner, str]:
    """Find the objects whose routes HAProxy rejects.

    The routes are checked without TLS, so that the result does not depend on certificates.
    """
    plain = dict.fromkeys(plan.entries, False)
    routes: Mapping[Owner, list[Route]] = plan.routes_by_owner

    async def check_owners(owners: Sequence[Owner]) -> str:
        return await check(Plan(plain, tuple(ordered(r for o in owners for r in routes[o]))))

    oldest_first = sorted(routes, key=lambda owner: routes[owner][0].age)
    return await isolation.find_rejected(oldest_first, lambda each: each.namespace, check_owners)
