"""Tracks creations and deletions that the cache does not show yet, so that none is repeated."""

from __future__ import annotations

from dataclasses import dataclass, field

from actors.seams import Clock

TIMEOUT_S = 300.0
"""Expectations expire after this time, like upstream's ExpectationsTimeout."""


@dataclass
class _Expected:
    since_s: float
    creations: set[str] = field(default_factory=set)
    deletions: set[str] = field(default_factory=set)


class Expectations:
    """Tracks, for each owner key, the names of pending creations and the UIDs of pending
    deletions.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._expected: dict[str, _Expected] = {}
        self._by_name: dict[tuple[str, str], str] = {}
        self._by_uid: dict[str, str] = {}

    def satisfied(self, key: str) -> bool:
        expected = self._expected.get(key)
        if expected is None or not (expected.creations or expected.deletions):
            return True
        return self._clock.now() - expected.since_s > TIMEOUT_S

    def expect_creations(self, key: str, names: set[str]) -> None:
        self._begin(key).creations |= names
        self._by_name |= {(_namespace(key), name): key for name in names}

    def expect_deletions(self, key: str, uids: set[str]) -> None:
        self._begin(key).deletions |= uids
        self._by_uid |= dict.fromkeys(uids, key)

    def created(self, key: str, name: str) -> None:
        """Stop waiting for a pod's creation, because the pod was observed or the request failed."""
        self._by_name.pop((_namespace(key), name), None)
        if key in self._expected:
            self._expected[key].creations.discard(name)

    def deleted(self, key: str, uid: str) -> None:
        self._by_uid.pop(uid, None)
        if key in self._expected:
            self._expected[key].deletions.discard(uid)

    def appeared(self, namespace: str, name: str) -> None:
        """Record that a pod was observed, regardless of its current owner."""
        if key := self._by_name.get((namespace, name)):
            self.created(key, name)

    def vanished(self, uid: str) -> None:
        """Record that a pod is deleted or terminating, regardless of its current owner."""
        if key := self._by_uid.get(uid):
            self.deleted(key, uid)

    def forget(self, key: str) -> None:
        expected = self._expected.pop(key, None)
        for name in expected.creations if expected else ():
            self._by_name.pop((_namespace(key), name), None)
        for uid in expected.deletions if expected else ():
            self._by_uid.pop(uid, None)

    def _begin(self, key: str) -> _Expected:
        if self.satisfied(key):
            self.forget(key)
            self._expected[key] = _Expected(self._clock.now())
        return self._expected[key]


def _namespace(key: str) -> str:
    return key.rpartition("/")[0]
