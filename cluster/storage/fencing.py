"""Rejects the writes of a leader whose term has ended, however late they arrive.

Each Lease owns a store key that identifies its current term (see
`cluster.machinery.builtin.lease`). A fenced write checks that key in its own transaction, so the
store commits the write before the term ends or not at all.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.machinery import resources, status
from cluster.machinery.builtin.lease import FENCES
from cluster.machinery.fencing import Fence
from raftstore.types import Compare, Op, Range, RangeResult, Store, TxnResult

LEASES = resources.find("leases.coordination.k8s.io")


class FencedStore:
    """A store wrapper whose writes succeed only during one leadership term. Reads pass through."""

    def __init__(self, store: Store, fence: Fence) -> None:
        self._store, self._fence = store, fence
        self._key = f"{FENCES}{fence}".encode()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)

    async def txn(
        self, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op] = ()
    ) -> TxnResult:
        """Run the transaction. Raises 409, and changes nothing, if the term has ended."""
        result = await self._txn_if_exists(self._key, compare, success, failure)
        if result is None:
            raise self._term_over()
        return result

    async def _txn_if_exists(
        self, key: bytes, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op]
    ) -> TxnResult | None:
        holds = Compare(key, "create", ">", 0)
        result = await self._store.txn([*compare, holds], success, [*failure, Range(key)])
        if result.succeeded:
            return result
        *responses, found = result.responses
        assert isinstance(found, RangeResult)
        return result._replace(responses=responses) if found.kvs else None

    def _term_over(self) -> status.ApiError:
        text = f"{self._fence.holder} does not hold the lease in this term any more"
        return status.conflict(LEASES, self._fence.name, text)
