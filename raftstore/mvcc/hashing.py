"""Hashes all records of a store, so that members can compare their data."""

from __future__ import annotations

import zlib
from collections.abc import Generator, Iterator
from itertools import islice

import msgpack

from raftstore.errors import Compacted, FutureRevision
from raftstore.mvcc.history import Records
from raftstore.mvcc.store import MvccStore
from raftstore.types import HashKv

SLICE = 2000
"""The revisions between two yields. They take a few milliseconds, so a member stays responsive."""


def hashing(store: MvccStore, revision: int = 0) -> Generator[None, None, HashKv]:
    """Return a generator that hashes the store's records up to `revision` (0 means all).

    The generator yields periodically, so that the caller can do other work, and returns the hash.
    Raises Compacted or FutureRevision immediately.
    """
    if revision > store.revision:
        raise FutureRevision(store.revision)
    if revision and revision < store.compacted_revision:
        raise Compacted(store.compacted_revision)
    last, compacted = revision or store.revision, store.compacted_revision
    return _hash(store.cut(), last, compacted)


def _hash(cut: Iterator[Records], last: int, compacted: int) -> Generator[None, None, HashKv]:
    crc = 0
    while chunk := [*islice(cut, SLICE)]:
        for records in chunk:
            if records[0].mod_revision <= last:
                crc = zlib.crc32(msgpack.packb(records), crc)
        yield
    return HashKv(crc, compacted, last)
