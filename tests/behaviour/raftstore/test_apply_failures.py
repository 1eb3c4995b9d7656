"""A member stops at an entry that it cannot apply."""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest

from raftstore import wire
from raftstore.errors import StoreError, Unavailable, UnknownOutcome
from raftstore.failures import APPLY_FAILED, UNKNOWN_OPERATION
from raftstore.mvcc import requests
from raftstore.state import ReplicatedState
from raftstore.types import Compare, Delete, Put, Range, Txn
from raftstore.wire import Kind

PUT = wire.encode_op(Put(b"key", b"value"))


@pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])
def test_a_member_that_fails_to_apply_stops_serving_and_recovers_by_restart(
    simulate: Any, role: int
) -> None:
    async def scenario(store: Any) -> None:
        name = store.roles()[role]
        member = store.members[name]
        member._state.machine.store.commit = lambda records: 1 / 0  # The index has changed by then.
        await store.admin.put(b"key", b"second")
        await asyncio.sleep(1)
        assert APPLY_FAILED in (await member.health()).detail
        with pytest.raises(Unavailable):
            member.read(wire.pack(wire.encode_op(Range(b"key"))), True, lambda query: query())
        await store.restart(name)
        assert await store.wait_until_equal(10)
        await store.admin.move_leader(await store.id_of(name))
        [record] = (await store.admin.range(b"key")).kvs
        assert (record.value, record.version) == (b"second", 2)

    simulate(scenario, snapshot_entries=1)


def entry_of(operation: Any) -> bytes:
    return b"\0" + wire.pack([[0, 0, 0, wire.pack(operation)]])


@pytest.mark.parametrize(
    "entry",
    [
        pytest.param(entry_of([19]), id="operation"),
        pytest.param(entry_of([*PUT, True]), id="field"),
        pytest.param(entry_of([Kind.TXN, [], [[19]], []]), id="nested operation"),
        pytest.param(entry_of([Kind.AS_USER, "", 0, [Kind.AUTH, "rename"]]), id="auth action"),
        pytest.param(b"\x09", id="entry type"),
    ],
)
def test_members_stop_at_an_entry_of_a_newer_version_and_none_can_be_replaced(
    simulate: Any, entry: bytes
) -> None:
    async def scenario(store: Any) -> None:
        leader = store.leaders[0]
        leader_id, member = await store.id_of(leader), store.members[leader]
        member._node.raft._propose(entry, lambda outcome, result: None)
        await asyncio.sleep(1)
        assert UNKNOWN_OPERATION in (await member.health()).detail
        for name in store.names:
            await store.restart(name)
        with pytest.raises((Unavailable, UnknownOutcome)):
            await store.admin.member_remove(leader_id)
        assert [len(m._node.raft.voters) for m in store.members.values()] == [3, 3, 3]

    simulate(scenario)


ODD_VALUES = [
    None, True, 1.0, -1, 0, 1, 2, 3, 7, 2**63 - 1, 2**64 - 1, -(2**63), "", "value", "descend",
    b"", b"\0", b"\x07", b"key", b"x" * 500, [], [[]], {}, {0: 1}, PUT,
]  # fmt: skip
NESTED = Txn([], [Range(b"a", b"z"), Delete(b"key")], [])
WRITES = [
    PUT,
    wire.encode_op(Delete(b"a", b"z")),
    wire.encode_op(Txn([Compare(b"key", "version", ">", 0)], [NESTED], [Put(b"key", b"")])),
    wire.encode_op(Txn([], [Put(b"other", b""), Range(b"a", b"z")], [])),
    [Kind.COMPACT, 2],
    [Kind.LEASE_GRANT, 5, 0],
    [Kind.LEASE_REVOKE, 1],
    [Kind.SESSION_OPEN],
    [Kind.ALARM, "clear", 1, "nospace"],
    [Kind.AUTH, "role_add", "value"],
    [Kind.AUTH, "role_grant_permission", "value", "read", b"a", b""],
]


def mutate(value: Any, randomness: random.Random) -> Any:
    if randomness.random() < 0.06:
        return randomness.choice(ODD_VALUES)
    if isinstance(value, list | tuple):
        fields = [mutate(field, randomness) for field in value]
        return randomness.choices([fields, fields[:-1], [*fields, 0]], [30, 1, 1])[0]
    return value


def test_no_request_that_passes_validation_fails_to_apply() -> None:
    """Invariant: A malformed request stops no member.

    Implemented in `requests.check`.
    """
    for write in WRITES:
        requests.check(write)
    randomness, state = random.Random(1), ReplicatedState()
    writes = [*WRITES, *([Kind.AS_USER, "user", 0, write] for write in WRITES)]
    for sequence in range(10_000):
        packed = wire.pack(mutate(randomness.choice(writes), randomness))
        try:
            requests.check(wire.unpack(packed))
        except (StoreError, TypeError, LookupError):  # The service rejects such a request.
            continue
        state.machine.apply(wire.pack([[sequence % 2, sequence, sequence, packed]]))
    assert state.machine.store.revision > 500
