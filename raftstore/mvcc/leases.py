"""Leases and the keys attached to them. Expiry is handled by `raftstore.lease`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from raftstore.errors import InvalidRequest, LeaseExists, LeaseNotFound, LeaseTtlTooLarge
from raftstore.types import Event

MAX_TTL_S = 9_000_000_000
MAX_LEASE_ID = 2**63 - 1


class LeaseTable:
    """The table of leases. It can be used as a collection of lease IDs."""

    def __init__(self) -> None:
        self._ttls_s: dict[int, int] = {}
        self._keys: dict[int, set[bytes]] = {}
        self._next_id = 1

    def __contains__(self, lease_id: object) -> bool:
        return lease_id in self._ttls_s

    def __iter__(self) -> Any:
        return iter(self._ttls_s)

    def __len__(self) -> int:
        return len(self._ttls_s)

    def ttl_s(self, lease_id: int) -> int:
        """Return a lease's granted TTL. Raises LeaseNotFound."""
        try:
            return self._ttls_s[lease_id]
        except KeyError:
            raise LeaseNotFound(f"lease {lease_id} does not exist") from None

    def ttls_s(self) -> dict[int, int]:
        """Return a copy of the granted TTLs by lease ID."""
        return self._ttls_s.copy()

    def keys(self, lease_id: int) -> list[bytes]:
        """Return a lease's keys, sorted so that every member revokes them in the same order."""
        return sorted(self._keys.get(lease_id, ()))

    def grant(self, ttl_s: int, lease_id: int) -> int:
        """Add a lease and return its ID.

        If `lease_id` is 0, use the next free ID. Raises InvalidRequest.
        """
        if ttl_s > MAX_TTL_S:
            raise LeaseTtlTooLarge(f"the lease TTL exceeds the maximum of {MAX_TTL_S} s")
        if ttl_s <= 0 or not 0 <= lease_id <= MAX_LEASE_ID:
            raise InvalidRequest("the lease ID or TTL is out of range")
        if lease_id in self._ttls_s:
            raise LeaseExists(f"lease {lease_id} already exists")
        lease_id = lease_id or self._free_id()
        self._ttls_s[lease_id] = ttl_s
        return lease_id

    def _free_id(self) -> int:
        while self._next_id in self._ttls_s:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def revoke(self, lease_id: int) -> None:
        del self._ttls_s[lease_id]
        self._keys.pop(lease_id, None)

    def follow(self, events: Iterable[Event]) -> None:
        """Attach keys to leases and detach them, according to the events of one revision."""
        for event in events:
            previous = event.prev_kv
            if previous is not None and previous.lease:
                self._keys.get(previous.lease, set()).discard(previous.key)
            if event.kv.lease:
                self._keys.setdefault(event.kv.lease, set()).add(event.kv.key)

    def dump(self) -> list[Any]:
        """Return `[next id, [[id, ttl], ...]]` for a snapshot.

        Attached keys are omitted, because `load` rebuilds them from the store's records.
        """
        return [self._next_id, [list(item) for item in self._ttls_s.items()]]

    def load(self, dumped: list[Any], attached: Iterable[tuple[bytes, int]]) -> None:
        """Restore the table from the result of `dump`.

        `attached` lists all (key, lease ID) pairs.
        """
        self._next_id, ttls = dumped
        self._ttls_s = {lease_id: ttl_s for lease_id, ttl_s in ttls}
        self._keys = {}
        for key, lease_id in attached:
            self._keys.setdefault(lease_id, set()).add(key)
