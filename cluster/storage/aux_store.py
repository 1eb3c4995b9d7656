"""Support for the auxiliary store, a second Raft group for Events and Leases.

It corresponds to kube-apiserver's `--etcd-servers-overrides`. A transaction cannot span both
stores. As in Kubernetes, the namespace check and the quota update therefore happen just before a
write, not atomically with it. Leader fencing in the main store remains strict (see `FenceCopies`).
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, TypeVar, cast

from cluster.machinery import keys, resources
from cluster.machinery.builtin.lease import FENCES
from cluster.machinery.fencing import Fence
from cluster.storage.fencing import FencedStore
from raftstore.types import Compare, Delete, Op, Put, Range, Store, TxnResult

PREFIXES = {
    "events": (keys.prefix(resources.find("v1/events")),),
    "leases": (keys.prefix(resources.find("leases.coordination.k8s.io")), FENCES),
}
"""The resources that the auxiliary store can hold, with the prefixes of their keys."""
FENCE_COPIES = keys.ROOT + "fence-copies/"
_REVOKED = f"{FENCE_COPIES}revoked".encode()
COPY_ATTEMPTS = 8
Keyed = TypeVar("Keyed", bound=Compare | Op)


def prefixes(names: Collection[str]) -> tuple[str, ...]:
    """Return the key prefixes of these resources. Raises ValueError for other resources."""
    for name in names:
        if name not in PREFIXES:
            raise ValueError(f"the auxiliary store can hold {' and '.join(PREFIXES)}, not {name!r}")
    return tuple(prefix for name in names for prefix in PREFIXES[name])


class FenceCopies:
    """Copies leader fencing keys to the main store when Leases are in the auxiliary store.

    A copy never outlives its leadership term. `create` makes the copy on demand for a leader's
    write, and `revoke` deletes it before the write that ends the term. Each of the two operations
    first reads a key that the other changes, and commits only if that key is unchanged, so they
    cannot both succeed in the wrong order.
    """

    def __init__(self, aux: Store, main: Store) -> None:
        self._aux, self._main = aux, main

    async def revoke(self, key: bytes) -> Compare:
        """Delete the main store's copy of a leader's fencing key, so that the leader cannot
        write.

        Returns the comparison to add to the transaction that ends the leadership term.
        """
        found = await self._aux.range(key)
        await self._main.txn([], [Delete(_copy_of(key)), Put(_REVOKED, b"")])
        return Compare(key, "mod", "=", found.kvs[0].mod_revision if found.kvs else 0)

    async def create(self, key: bytes) -> bool:
        """Copy a leader's fencing key from the auxiliary store to the main store.

        Returns False if the key no longer exists, which means that the leadership term has ended.
        """
        revoked = await self._main.range(_REVOKED)
        exists = Compare(key, "create", ">", 0)
        if not (await self._aux.txn([exists], [Put(key, b"", ignore_value=True)])).succeeded:
            return False
        unchanged = Compare(_REVOKED, "mod", "=", revoked.kvs[0].mod_revision if revoked.kvs else 0)
        await self._main.txn([unchanged], [Put(_copy_of(key), b"")])
        return True

    def fenced(self, main: Store, fence: Fence) -> FencedStore:
        """Wrap the main store so that writes succeed only during the given leadership term."""
        return _FencedByCopy(main, fence, self)


def _copy_of(key: bytes) -> bytes:
    return FENCE_COPIES.encode() + key.removeprefix(FENCES.encode())


class _FencedByCopy(FencedStore):
    def __init__(self, store: Store, fence: Fence, copies: FenceCopies) -> None:
        super().__init__(store, fence)
        self._copies = copies

    async def txn(
        self, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op] = ()
    ) -> TxnResult:
        for _ in range(COPY_ATTEMPTS):
            result = await self._txn_if_exists(_copy_of(self._key), compare, success, failure)
            if result is not None:
                return result
            if not await self._copies.create(self._key):
                break
        raise self._term_over()


class SplitStore:
    """A wrapper of the auxiliary store whose transactions may also use keys of the main store.

    The main store's part of a transaction runs first, and is not undone if the auxiliary part
    fails. All other methods, and all revisions, come from the auxiliary store.
    """

    def __init__(self, aux: Store, main: Store, own: Sequence[str], copies: FenceCopies) -> None:
        """Wrap the two stores. `own` lists the key prefixes that belong to the auxiliary store."""
        self._aux, self._main, self._copies = aux, main, copies
        self._own = tuple(prefix.encode() for prefix in own)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._aux, name)

    async def txn(
        self, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op] = ()
    ) -> TxnResult:
        """Run a transaction across both stores. The `failure` branch may contain only reads.

        On success, the result contains only the responses of the auxiliary store.
        """
        compares, main_compares = self._split(compare)
        writes, main_writes = self._split(success)
        reads, main_reads = self._split(failure)
        # A write that is bound to fail must not be charged to a quota.
        if main_writes and not (await self._aux.txn(compares, [])).succeeded:
            return await self._failed(failure)
        in_main = main_compares or main_writes
        if in_main and not (await self._main.txn(main_compares, main_writes)).succeeded:
            return await self._failed(failure)
        for op in writes:
            if isinstance(op, Delete) and op.key.startswith(FENCES.encode()):
                compares.append(await self._copies.revoke(op.key))
        result = await self._aux.txn(compares, writes, reads)
        return result if result.succeeded or not main_reads else await self._failed(failure)

    def _split(self, parts: Sequence[Keyed]) -> tuple[list[Keyed], list[Keyed]]:
        """Split comparisons or operations into two lists, for the auxiliary and the main store."""
        return [p for p in parts if self._is_own(p)], [p for p in parts if not self._is_own(p)]

    def _is_own(self, part: Compare | Op) -> bool:
        return cast(Range, part).key.startswith(self._own)

    async def _failed(self, failure: Sequence[Op]) -> TxnResult:
        reads, main_reads = self._split(failure)
        result = await self._aux.txn([], reads)
        own = iter(result.responses)
        others = iter((await self._main.txn([], main_reads)).responses if main_reads else ())
        responses = [next(own if self._is_own(op) else others) for op in failure]
        return TxnResult(result.revision, False, responses)
