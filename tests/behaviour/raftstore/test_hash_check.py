"""Members compare their state hashes."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from raftstore import wire
from raftstore.errors import Corrupt
from raftstore.failures import CORRUPT
from raftstore.mvcc.state_hash import HASH_VERSION, STEP_BYTES, partial_hashes
from raftstore.state import ReplicatedState
from raftstore.types import Delete, Put
from raftstore.wire import Kind


def apply(state: ReplicatedState, *operations: Any) -> None:
    state.apply(0, wire.pack([[0, 0, 0, wire.pack(operation)] for operation in operations]))


def change_value(state: ReplicatedState) -> None:
    keys = state.machine.store.keys
    keys._live[b"key"] = keys.get(b"key")._replace(value=b"wrong")


DAMAGE = {
    "value": change_value,
    "lease": lambda state: apply(state, [Kind.LEASE_GRANT, 600, 0]),
    "role": lambda state: apply(state, [Kind.AUTH, "role_add", "extra"]),
}


@pytest.mark.parametrize(("role", "damage"), [(0, "value"), (1, "lease"), (2, "role")])
def test_a_member_that_differs_stops_and_does_not_start_again(
    simulate: Any, role: int, damage: str
) -> None:
    """Invariant: A member whose state differs from the majority's stops until it is replaced;
    without a majority, the alarm CORRUPT is raised.

    Implemented in `hash_check.HashCheck`.
    """

    async def scenario(store: Any) -> None:
        name = store.roles()[role]
        assert (await store.members[name].health()).facts["hash_confirmed_index"] > 0
        DAMAGE[damage](store.members[name]._state)
        await asyncio.sleep(5)
        assert [n for n in store.names if not store.is_up(n)] == [name]
        assert CORRUPT in (await store.members[name].health()).detail
        assert (await store.admin.range(b"key")).kvs[0].value == b"first"
        await store.restart(name)
        assert CORRUPT in store.refusing[name]

    simulate(scenario, hash_check_s=1.0)


def test_without_a_majority_the_alarm_is_raised_and_no_member_is_blamed(simulate: Any) -> None:
    async def scenario(store: Any) -> None:
        DAMAGE["value"](store.members["A"]._state)
        DAMAGE["role"](store.members["B"]._state)
        await asyncio.sleep(3)
        with pytest.raises(Corrupt):
            await store.admin.range(b"key")
        assert all(map(store.is_up, store.names))

    simulate(scenario, hash_check_s=1.0)


def test_a_tie_is_decided_when_the_third_voter_returns(simulate: Any) -> None:
    async def scenario(store: Any) -> None:
        leader, follower, absent = store.roles()
        store.stop(absent, power_loss=False)
        change_value(store.members[leader]._state)
        await asyncio.sleep(3)
        await store.admin.put(b"other", b"")
        await store.start(absent)
        await asyncio.sleep(5)
        assert set(filter(store.is_up, store.names)) == {follower, absent}

    simulate(scenario, hash_check_s=1.0)


def test_the_hash_ignores_sweeping_compression_snapshots_and_later_writes() -> None:
    """Invariant: The state hash does not depend on sweeping, compression or snapshots.

    Implemented in `state_hash.partial_hashes`.
    """
    state, restored = ReplicatedState(), ReplicatedState()
    state.machine.on_compaction = lambda: None
    keys = [b"%d" % (number % 70) for number in range(6000)]
    writes = [
        Put(key, key * 1500) if number % 9 else Delete(key) for number, key in enumerate(keys)
    ]
    apply(state, *map(wire.encode_op, writes), [Kind.COMPACT, 3000])
    steps = partial_hashes(state.machine)
    assert not state.machine.store.is_swept
    head, chunks = state.cut()
    restored.restore(*wire.unpack(wire.pack([head, list(chunks)])))
    apply(state, wire.encode_op(Delete(b"0", b"9")), [Kind.COMPACT, 5000])
    parts = list(steps)
    assert sum(parts) == sum(partial_hashes(restored.machine))
    assert sum(parts) != sum(partial_hashes(state.machine))
    assert len(parts) >= restored.machine.store.size_bytes // STEP_BYTES


def test_the_hash_of_a_state_changes_only_with_its_version() -> None:
    """Otherwise the first upgraded member would stop as corrupt."""
    state = ReplicatedState()
    apply(
        state,
        [Kind.LEASE_GRANT, 5, 1],
        wire.encode_op(Put(b"key", b"value", 1)),
        [Kind.AUTH, "user_add", "user", b"password"],
        [Kind.AUTH, "role_add", "role"],
        [Kind.AUTH, "role_grant_permission", "role", "read", b"a", b"z"],
        [Kind.ALARM, "raise", 1, "nospace"],
    )
    assert (HASH_VERSION, sum(partial_hashes(state.machine))) == (1, 10182608350)
