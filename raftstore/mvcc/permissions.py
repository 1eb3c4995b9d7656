"""Determines the permissions that an operation needs, and whether a user has them.

The rules are those of etcd 3.4 (`auth/store.go`, `etcdserver/apply_auth.go`). Previous values and
comparisons count as reads, and the ranges of several roles are merged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Literal, NamedTuple

from raftstore.types import ALL_FROM, Delete, Op, Permission, Put, Range, Txn


class RequiredAccess(NamedTuple):
    access: Literal["read", "write"]
    key: bytes
    range_end: bytes = b""


def needs(op: Op, lease_keys: Callable[[int], Iterable[bytes]]) -> Iterator[RequiredAccess]:
    """Yield the permissions that an operation requires.

    A put with a lease also requires write access to the keys already attached to that lease.
    """
    if isinstance(op, Range):
        yield RequiredAccess("read", op.key, op.range_end)
    elif isinstance(op, Delete):
        yield RequiredAccess("write", op.key, op.range_end)
        if op.prev_kv:
            yield RequiredAccess("read", op.key, op.range_end)
    elif isinstance(op, Put):
        yield from _needs_of_put(op, lease_keys)
    else:
        yield from _needs_of_txn(op, lease_keys)


def _needs_of_put(
    put: Put, lease_keys: Callable[[int], Iterable[bytes]]
) -> Iterator[RequiredAccess]:
    yield RequiredAccess("write", put.key)
    if put.prev_kv:
        yield RequiredAccess("read", put.key)
    if put.lease:
        yield from (RequiredAccess("write", key) for key in lease_keys(put.lease))


def _needs_of_txn(
    txn: Txn, lease_keys: Callable[[int], Iterable[bytes]]
) -> Iterator[RequiredAccess]:
    yield from (RequiredAccess("read", compare.key, compare.range_end) for compare in txn.compare)
    for op in (*txn.success, *txn.failure):
        yield from needs(op, lease_keys)


def covers(permissions: Iterable[Permission], need: RequiredAccess) -> bool:
    """Return whether the permissions together cover every required key."""
    spans = [_span(p) for p in permissions if p.kind in (need.access, "readwrite")]
    spans.sort(key=itemgetter(0))
    return _reaches(spans, need)


def _reaches(spans: Sequence[tuple[bytes, bytes | None]], need: RequiredAccess) -> bool:
    position, end = _span(Permission("read", need.key, need.range_end))
    for low, high in spans:
        if low > position:
            return False
        if high is None:
            return True
        position = max(position, high)
        if end is not None and position >= end:
            return True
    return False


def _span(permission: Permission) -> tuple[bytes, bytes | None]:
    """Return the interval `[first, end)`, where an end of None is unbounded."""
    if not permission.range_end:
        return permission.key, permission.key + b"\0"
    return permission.key, None if permission.range_end == ALL_FROM else permission.range_end
