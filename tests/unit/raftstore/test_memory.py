"""What a member keeps in memory: old versions are compressed."""

from __future__ import annotations

import gc
import random
import tracemalloc
from collections.abc import Generator
from typing import Any

import pytest

from actors import collector
from raftstore import wire
from raftstore.mvcc import compression
from raftstore.mvcc.hashing import hashing
from raftstore.mvcc.store import MvccStore
from raftstore.mvcc.txn import Transaction, plan
from raftstore.state import ReplicatedState, chunks
from raftstore.types import ALL_FROM, Delete, KeyValue, Op, Put, Range, Txn


def write(store: MvccStore, *ops: Op) -> None:
    Transaction(store).run(plan(store, Txn([], ops), ()))


def finished(steps: Generator[None, None, Any]) -> Any:
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            return stop.value


def observations(seed: int) -> tuple[list[Any], int]:
    """Return all that clients and peers can see of random writes, and the compressed records."""
    randomness, store, seen = random.Random(seed), MvccStore(), list[Any]()
    keys = [b"%d" % number for number in range(8)]
    for _ in range(4):
        for _ in range(40):
            value = randomness.randbytes(randomness.choice([4, 500])).ljust(500 * (seed % 3), b"v")
            ops = [Put(key, value + key) for key in randomness.sample(keys, 2)]
            write(store, *([Delete(b"2", b"5")] if randomness.random() < 0.1 else ops))
        store.compact(store.revision - randomness.choice([0, 20, 30]))
        seen += [store.size_bytes, finished(hashing(store))]
        for revision in range(store.compacted_revision, store.revision + 1):
            request = Range(b"\0", ALL_FROM, revision)
            by_value = request._replace(sort_target="value", limit=3, keys_only=True)
            seen += [store.events(revision), finished(store.scan(request))]
            seen += [store.range(request), store.range(by_value), finished(store.scan(by_value))]
        saved = [wire.key_values(r) for c in chunks(store.cut()) for r in wire.unpack(wire.pack(c))]
        store = MvccStore.restore(store.revision, store.compacted_revision, saved)
    records = (r for revision in range(store.revision) for r in store.history.at(revision))
    return seen, sum(isinstance(r.value, compression.CompressedValue) for r in records)


def test_compression_is_invisible(monkeypatch: pytest.MonkeyPatch) -> None:
    plain = [observations(seed)[0] for seed in range(6)]
    monkeypatch.setattr(compression, "RECENT_BYTES", 0)
    monkeypatch.setattr(compression, "BLOCK_BYTES", 2000)
    compressed = [observations(seed) for seed in range(6)]
    assert any(count for _, count in compressed)
    for seed, (seen, _) in enumerate(compressed):
        assert seen == plain[seed], f"seed {seed}"


def test_old_versions_take_a_fraction_of_their_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "RECENT_BYTES", 0)
    store, common = MvccStore(), random.Random(1).randbytes(4000)
    tracemalloc.start()
    try:
        for number in range(1000):
            write(store, Put(b"pod", b"%d%s" % (number, common)))
        used_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert used_bytes < store.size_bytes / 3


def test_writes_after_a_large_delete_compress_its_values_gradually(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(compression, "RECENT_BYTES", 0)
    store, counts = MvccStore(), []
    for number in range(1024):
        write(store, Put(b"%d" % number, bytes(1024)))
    write(store, Delete(b"\0", ALL_FROM))
    for writes in (100, 4000):
        for _ in range(writes):
            write(store, Put(b"small", b""))
        values = (records[0].value for records in store.history.stored())
        counts.append(sum(isinstance(value, compression.CompressedValue) for value in values))
    assert counts[0] < 256
    assert counts[1] == 1024


def test_records_do_not_accumulate_for_one_long_garbage_collection() -> None:
    state = ReplicatedState()
    batch = wire.pack([(0, 0, 0, wire.pack(wire.encode_op(Put(b"k", b""))))] * 1000)
    with collector.paused():
        for index in range(5):
            state.apply(index, batch)
        young = [*gc.get_objects(0), *gc.get_objects(1)]
    assert sum(type(each) is KeyValue for each in young) <= 1000
