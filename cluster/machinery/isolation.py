"""Keeps one invalid object from breaking a configuration that many objects share.

HAProxy, nft and iptables-restore accept or reject their input as a whole. `find_rejected` finds the
objects that cause a rejection, so that the caller can apply the remaining objects.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable, Iterable, Mapping, Sequence
from typing import Generic, NamedTuple, TypeVar

from cluster.machinery.meta import Object

K = TypeVar("K", bound=Hashable)

CHECKS_PER_NAMESPACE_MAX = 32
RETRY_S = 300.0
_MESSAGE_MAX = 500


class Problem(NamedTuple):
    """The content of a Warning event."""

    subject: Object
    reason: str
    message: str


def age(obj: Object) -> tuple[str, str, str]:
    """Return a sort key that puts the oldest object first. The oldest object wins a conflict."""
    metadata = obj["metadata"]
    return metadata.get("creationTimestamp") or "", metadata["namespace"], metadata["name"]


async def find_rejected(
    candidates: Iterable[K],
    namespace_of: Callable[[K], str],
    check: Callable[[Sequence[K]], Awaitable[str]],
) -> dict[K, str]:
    """Find the rejected candidates by bisection, and return them with their error messages.

    `check` tests a configuration with the given candidates without applying it, and returns an
    error message or "". The candidates that are not returned have passed a check together. If the
    check fails even without candidates, no object is at fault and the result is empty.

    Whole namespaces are checked before their individual objects. Each namespace gets a limited
    number of checks. When they are used up, the namespace's remaining unchecked objects are
    rejected.
    """
    if await check(()):
        return {}
    by_namespace: dict[str, list[K]] = defaultdict(list)
    for each in candidates:
        by_namespace[namespace_of(each)].append(each)
    accepted: list[K] = []
    rejected: dict[K, str] = {}
    namespaces = [*by_namespace.values()]
    for failed, _ in await _bisect(namespaces, accepted, check, 2 * len(namespaces)):
        objects = [[each] for each in failed]
        for (each,), error in await _bisect(objects, accepted, check, CHECKS_PER_NAMESPACE_MAX):
            rejected[each] = error[:_MESSAGE_MAX]
    return rejected


async def _bisect(
    units: Sequence[list[K]],
    accepted: list[K],
    check: Callable[[Sequence[K]], Awaitable[str]],
    checks_left: int,
) -> list[tuple[list[K], str]]:
    """Add the units that pass to `accepted`, and return the other units with their errors."""
    failed = []
    pending = [units] if units else []
    while pending:
        group = pending.pop()
        if not checks_left:
            error = "not checked, because too many objects in this namespace were rejected"
            failed += [(unit, error) for unit in group]
            continue
        checks_left -= 1
        members = [each for unit in group for each in unit]
        if not (error := await check([*accepted, *members])):
            accepted += members
        elif len(group) == 1:
            failed.append((group[0], error))
        else:
            middle = len(group) // 2
            pending += [group[middle:], group[:middle]]
    return failed


class Rejections(Generic[K]):
    """Remembers rejected objects, so that a change to another object needs no new bisection.

    A rejection is forgotten when its object changes, and also after `RETRY_S` seconds in case the
    cause was transient.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._entries: dict[K, tuple[object, str, float]] = {}

    def add(self, errors: Mapping[K, str], version_of: Callable[[K], object]) -> None:
        expires_s = self._now() + RETRY_S
        self._entries |= {key: (version_of(key), error, expires_s) for key, error in errors.items()}

    def current(self, version_of: Callable[[K], object]) -> dict[K, str]:
        """Return the errors of the objects that are unchanged since their rejection."""
        now_s = self._now()
        self._entries = {
            key: (version, error, expires_s)
            for key, (version, error, expires_s) in self._entries.items()
            if now_s < expires_s and version == version_of(key)
        }
        return {key: error for key, (_, error, _) in self._entries.items()}


def fair_share(demands: Iterable[int], capacity: int) -> int:
    """Return the largest per-consumer limit that keeps the total demand within the capacity.

    Only the largest demands are reduced (max-min fairness).
    """
    ascending, left = sorted(demands), capacity
    for served, demand in enumerate(ascending):
        share = left // (len(ascending) - served)
        if demand > share:
            return share
        left -= demand
    return capacity
