"""Writes to the auxiliary store: a second Raft group for Events and Leases.

It corresponds to kube-apiserver's `--etcd-servers-overrides`. No transaction spans both stores. As
upstream, the namespace is therefore checked and a quota is charged just before a write, not
atomically with it. Fencing of the main store stays exact: see `FenceCopies`.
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
    """Keeps a copy of a term's key in the main store, for Leases in the auxiliary store.

    A copy never outlives its term. It is deleted before the write that ends the term, and a
    leader's write creates it on demand. Each side first reads a key that the other side changes,
    and commits only if that key is unchanged, so they cannot both succeed in the wrong order.
    """

    def __init__(self, aux: Store, main: Store) -> None:
        self._aux, self._main = aux, main

    async def revoke(self, key: bytes) -> Compare:
        """Delete the copy of a term's key. Return the condition for the write that ends it."""
        found = await self._aux.range(key)
        await self._main.txn([], [Delete(_copy_of(key)), Put(_REVOKED, b"")])
        return Compare(key, "mod", "=", found.kvs[0].mod_revision if found.kvs else 0)

    async def create(self, key: bytes) -> bool:
        """Try to copy a term's key. Return False if the term has ended."""
        revoked = await self._main.range(_REVOKED)
        exists = Compare(key, "create", ">", 0)
        if not (await self._aux.txn([exists], [Put(key, b"", ignore_value=True)])).succeeded:
            return False
        unchanged = Compare(_REVOKED, "mod", "=", revoked.kvs[0].mod_revision if revoked.kvs else 0)
        await self._main.txn([unchanged], [Put(_copy_of(key), b"")])
        return True

    def fenced(self, main: Store, fence: Fence) -> FencedStore:
        """Return the main store as a leader sees it during one term."""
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
    """The auxiliary store, with transactions that may also name keys of the main store.

    The main store's part of a transaction runs first, and is not undone if the rest fails. Other
    methods, and all revisions, are those of the auxiliary store.
    """

    def __init__(self, aux: Store, main: Store, own: Sequence[str], copies: FenceCopies) -> None:
        """`own` are the key prefixes of the auxiliary store."""
        self._aux, self._main, self._copies = aux, main, copies
        self._own = tuple(prefix.encode() for prefix in own)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._aux, name)

    async def txn(
        self, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op] = ()
    ) -> TxnResult:
        """Run a transaction whose `failure` only reads.

        A success has only the responses of the auxiliary store.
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
        """Return the parts for the auxiliary store, and those for the main store."""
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
