"""Hashes the state that must be equal on all members after the same log entry.

The hash leaves out what may differ between healthy members: compacted versions, which each member
sweeps at its own pace, and recorded responses, whose error texts depend on the release.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

from raftstore import wire
from raftstore.mvcc.compression import expanded
from raftstore.mvcc.state_machine import Machine

HASH_VERSION = 1
"""Increment this whenever the hash of a state changes. Only equal versions are compared."""
STEP_ITEMS, STEP_BYTES = 1000, 1 << 20


def partial_hashes(machine: Machine) -> Iterator[int]:
    """Return numbers whose sum is the hash of the current state, regardless of later changes.

    Each number takes a few milliseconds to compute. A sum does not depend on the order of the keys
    in memory, which is different after a snapshot is loaded.
    """
    store, compacted = machine.store, machine.store.compacted_revision
    head = [store.revision, compacted, machine.auth.dump(), machine.alarms.all()]
    history = (
        expanded(record) if record.mod_revision > compacted else None
        for records in store.history.stored()
        for record in records
    )
    return _sum_in_steps(chain([head], machine.leases.ttls_s().items(), store.keys.live(), history))


def _sum_in_steps(items: Iterable[Any]) -> Iterator[int]:
    """Yield sums of checksums. None is not hashed, but counts towards the length of a step."""
    total = size_bytes = 0
    for count, item in enumerate(items, 1):
        if item is not None:
            packed = wire.pack(item)
            total += zlib.crc32(packed)
            size_bytes += len(packed)
        if size_bytes >= STEP_BYTES or count % STEP_ITEMS == 0:
            yield total
            total = size_bytes = 0
    yield total
