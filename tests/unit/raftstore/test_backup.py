"""Backups: our state is converted to etcd's buckets and restored into data directories."""

from __future__ import annotations

import asyncio
import pathlib
import random
from collections.abc import AsyncIterator
from typing import Any
from unittest import mock

import pytest

from actors.process_metrics import open_files
from actors.seams.disk import File, SystemDisk
from actors.simulation.disk import MemoryDisk
from raftstore import passwords, survivors, wire
from raftstore.backup import records
from raftstore.backup.file import Backup
from raftstore.backup.records import InvalidBackup
from raftstore.backup.restoring import FolderInUse, Restored, restore
from raftstore.backup.saving import Saved, save
from raftstore.bolt.writer import BoltWriter
from raftstore.errors import Compacted
from raftstore.mvcc.state_machine import NO_CLIENT, Machine, Request
from raftstore.raft import snapshot
from raftstore.state import ReplicatedState
from raftstore.types import ALL_FROM, Delete, Put, Range, Txn
from raftstore.wire import Kind

PEERS = {"a": "127.0.0.1:1", "b": "127.0.0.1:2"}


def execute(machine: Machine, *operation: Any) -> Any:
    request = Request(NO_CLIENT, 0, 0, wire.pack(list(operation)))
    (answer,) = machine.apply(wire.pack([list(request)]))
    return wire.answer(wire.unpack(answer))


def do(machine: Machine, op: Any) -> None:
    execute(machine, *wire.encode_op(op))


def filled() -> ReplicatedState:
    """Return a state with an example of everything that a backup contains."""
    state = ReplicatedState()
    machine = state.machine
    lease = execute(machine, Kind.LEASE_GRANT, 100, 0)[0]
    execute(machine, Kind.LEASE_GRANT, 200, 2**62)
    for number in range(50):
        do(machine, Put(b"k%d" % (number % 7), b"v%d" % number, lease if number % 3 else 0))
    do(machine, Txn([], [Put(b"t/1", b""), Put(b"t/2", b"x" * 9000), Delete(b"k1"), Range(b"k2")]))
    do(machine, Delete(b"k3"))
    execute(machine, Kind.COMPACT, 30)
    do(machine, Delete(b"k4"))
    execute(machine, Kind.ALARM, "raise", 77, "nospace")
    hashed = passwords.hash_password("pw")
    for change in [
        ("user_add", "root", hashed),
        ("user_add", "ann", b""),
        ("role_add", "r"),
        ("role_grant_permission", "r", "readwrite", b"k", b"l"),
        ("role_grant_permission", "r", "read", b"a", b"\0"),
        ("user_grant_role", "ann", "r"),
        ("user_grant_role", "root", "root"),
        ("enable", b"secret"),
    ]:
        execute(machine, Kind.AUTH, *change)
    return state


async def pieces(state: ReplicatedState) -> AsyncIterator[Any]:
    head, chunks = state.cut()
    yield head
    for chunk in chunks:
        yield wire.unpack(wire.pack(chunk))


def saved(folder: pathlib.Path, state: ReplicatedState) -> tuple[str, Saved]:
    path = str(folder / "backup.db")
    return path, asyncio.run(save(SystemDisk(), path, pieces(state)))


def loaded(folder: pathlib.Path) -> ReplicatedState:
    """Load the state that a member would start with from this directory."""
    disk = SystemDisk()
    path = snapshot.newest(disk, str(folder))
    assert path is not None
    found = snapshot.load(disk, path)
    state = ReplicatedState()
    state.restore(found.head[1], found.chunks)
    return state


def restored(tmp_path: pathlib.Path, path: str, **options: Any) -> tuple[Machine, Restored]:
    folders = {name: str(tmp_path / "new" / name) for name in PEERS}
    outcome = restore(SystemDisk(), path, folders, PEERS, **options)
    first, second = (loaded(tmp_path / "new" / name).machine for name in PEERS)
    assert first.dump() == second.dump()
    return first, outcome


def test_a_restored_backup_is_the_same_state_without_sessions(tmp_path: pathlib.Path) -> None:
    state = filled()
    path, told = saved(tmp_path, state)
    machine, outcome = restored(tmp_path, path)
    before, after = state.machine.dump(), machine.dump()
    assert outcome == Restored(before[0], before[1])
    assert told == Saved(before[0], sum(map(len, state.machine.store.cut())), told.size_bytes)
    assert list(machine.store.cut()) == list(state.machine.store.cut())
    assert after[:2] == before[:2]
    assert after[2][1] == before[2][1]
    assert after[3] == []
    assert after[4][:2] == before[4][:2]
    assert [user[:3] for user in after[4][3]] == [user[:3] for user in before[4][3]]
    assert machine.auth.role("r") == state.machine.auth.role("r")
    assert after[5] == before[5]
    assert machine.leases.keys(1) == state.machine.leases.keys(1)


def test_tokens_and_lease_ids_of_the_old_store_are_not_reused(
    tmp_path: pathlib.Path,
) -> None:
    """Invariant: Lease IDs, tokens and (with `--bump-revision`) revisions from before a restore are
    not reused.

    Implemented in `backup.records.leases`, `auth`, `backup.restoring`.
    """
    state = filled()
    path, _ = saved(tmp_path, state)
    machine, _ = restored(tmp_path, path)
    assert machine.auth.secret not in (b"", state.machine.auth.secret)
    execute(machine, Kind.ALARM, "clear", 77, "nospace")
    old = range(1, 1000)
    assert execute(machine, Kind.LEASE_GRANT, 10, 0)[0] not in old


def test_an_empty_store_has_a_backup_too(tmp_path: pathlib.Path) -> None:
    path, told = saved(tmp_path, ReplicatedState())
    machine, outcome = restored(tmp_path, path)
    assert outcome == (1, 0)
    assert told.records == 0
    empty = Machine(lambda *_: None).dump()
    assert [machine.dump()[part] for part in (0, 1, 3, 4, 5)] == [
        empty[part] for part in (0, 1, 3, 4, 5)
    ]


def test_bumping_the_revision_compacts_all_earlier_ones(tmp_path: pathlib.Path) -> None:
    state = filled()
    path, _ = saved(tmp_path, state)
    machine, outcome = restored(tmp_path, path, bump_revision=1_000_000_000)
    revision = state.machine.store.revision + 1_000_000_000
    assert outcome == (revision, revision)
    with pytest.raises(Compacted):
        machine.read(Range(b"k2", revision=revision - 1))
    everything = Range(b"\0", ALL_FROM)
    assert machine.read(everything).kvs == state.machine.read(everything).kvs
    assert machine.store.size_bytes < state.machine.store.size_bytes
    execute(machine, Kind.ALARM, "clear", 77, "nospace")
    do(machine, Put(b"k2", b"new"))
    assert machine.read(Range(b"k2")).kvs[0].mod_revision == revision + 1


def etcd_database(path: pathlib.Path, buckets: dict[bytes, list[records.Item]]) -> File:
    """Write a database as etcd has it in its data directory, without a checksum."""
    file = SystemDisk().open(str(path), create=True)
    writer = BoltWriter(file)
    for name, items in buckets.items():
        bucket = writer.bucket(name)
        for item in items:
            bucket.add(*item)
    writer.finish()
    return file


def test_a_compaction_that_etcd_had_not_finished_is_finished(tmp_path: pathlib.Path) -> None:
    state = ReplicatedState()
    for number in range(10):
        do(state.machine, Put(b"k", b"%d" % number))
    items = [
        item for of_revision in state.machine.store.cut() for item in records.key_items(of_revision)
    ]
    scheduled = [(records.SCHEDULED, items[5][0])]
    path = tmp_path / "db"
    etcd_database(path, {records.KEYS: items, records.META: scheduled}).close()
    machine, outcome = restored(tmp_path, str(path), checked=False)
    assert outcome == (11, 7)
    assert [kv.mod_revision for r in machine.store.cut() for kv in r] == [7, 8, 9, 10, 11]


def test_a_backup_that_is_cut_off_or_changed_is_refused_and_leaves_nothing(
    tmp_path: pathlib.Path,
) -> None:
    """Invariant: A damaged backup is rejected, and a directory that contains data is not
    overwritten.

    Implemented in `backup.file.Backup`, `bolt.reader.BoltFile`. See also
    `test_corruption_is_reported_or_changes_only_data`.
    """
    path, _ = saved(tmp_path, filled())
    whole = pathlib.Path(path).read_bytes()
    middle = len(whole) // 2
    damaged = tmp_path / "damaged.db"
    for content, said in [
        (whole[:-100], "no checksum"),
        (whole[:-512], "checksum does not match"),
        (whole[:middle] + b"!" + whole[middle + 1 :], "checksum does not match"),
        (b"", "no checksum"),
        (b"x" * 1000, "no checksum"),
    ]:
        damaged.write_bytes(content)
        with pytest.raises(InvalidBackup, match=said):
            restored(tmp_path, str(damaged))
        assert not [*tmp_path.glob("new/*/*")]


def test_a_file_that_is_not_an_etcd_database_is_rejected(tmp_path: pathlib.Path) -> None:
    revision = records._REVISION.pack(2, b"_", 0)
    for number, (buckets, said) in enumerate(
        [
            ({b"other": []}, "not an etcd database"),
            ({records.KEYS: [(b"short", b"")]}, "is not a valid revision"),
            ({records.KEYS: [(revision, b"\xff\xff")]}, "damaged"),
            ({records.KEYS: [(revision, b"\x0a\x01k\x18\x03\x20\x01")]}, "of a different revision"),
            ({records.KEYS: [(revision, b"")]}, "without a key"),
            ({records.KEYS: [], records.USERS: [(b"u", b"\xff")]}, "damaged"),
        ]
    ):
        path = tmp_path / f"{number}.db"
        etcd_database(path, buckets).close()
        with pytest.raises(InvalidBackup, match=said):
            restored(tmp_path, str(path), checked=False)
        assert not [*tmp_path.glob("new/*/*")]


def test_restore_rejects_a_non_empty_directory(tmp_path: pathlib.Path) -> None:
    path, _ = saved(tmp_path, filled())
    (tmp_path / "new" / "b").mkdir(parents=True)
    (tmp_path / "new" / "b" / "data").write_bytes(b"mine")
    with pytest.raises(FolderInUse, match="b is not empty"):
        restored(tmp_path, path)
    assert [p.name for p in tmp_path.glob("new/*/*")] == ["data"]


def test_a_failed_backup_keeps_the_previous_one(tmp_path: pathlib.Path) -> None:
    path, _ = saved(tmp_path, filled())
    before = pathlib.Path(path).read_bytes()

    async def broken() -> AsyncIterator[Any]:
        async for piece in pieces(filled()):
            yield piece
            raise ConnectionError("lost")

    with pytest.raises(ConnectionError):
        asyncio.run(save(SystemDisk(), path, broken()))
    assert pathlib.Path(path).read_bytes() == before
    assert [p.name for p in tmp_path.iterdir()] == ["backup.db"]


def test_a_read_only_backup_is_restored(tmp_path: pathlib.Path) -> None:
    path, _ = saved(tmp_path, filled())
    pathlib.Path(path).chmod(0o400)
    assert Backup(SystemDisk().open(path)).revision == filled().machine.store.revision


class Renaming:
    def reads(self, key: bytes) -> bool:
        return key.startswith(b"k")

    def changes(self, values: Any) -> dict[bytes, bytes | None]:
        assert b"k4" not in values, "it was deleted"
        return {b"k0": values[b"k0"] + b"!", b"k2": None, b"k4": values[b"k2"], b"absent": None}


@pytest.mark.parametrize("bump", [0, 10])
def test_an_edit_is_one_more_revision(tmp_path: pathlib.Path, bump: int) -> None:
    state = filled()
    path, before = saved(tmp_path, state)
    machine, outcome = restored(tmp_path, path, edit=Renaming(), bump_revision=bump)
    old, new = (
        {kv.key: kv for kv in m.read(Range(b"k", b"l")).kvs} for m in (state.machine, machine)
    )
    revision = before.revision + 1
    assert outcome.revision == revision + bump
    assert new.pop(b"k4")[1:5] == (old.pop(b"k2").value, revision, revision, 1)
    first = old.pop(b"k0")
    assert new.pop(b"k0")[1:5] == (b"v49!", first.create_revision, revision, first.version + 1)
    assert new == old


@pytest.mark.parametrize("seed", range(10))
def test_a_saved_backup_and_its_restored_directory_survive_a_power_cut(seed: int) -> None:
    disk, state = MemoryDisk(random.Random(seed)), filled()
    disk.make_folder("/backups")
    # An interrupted save has left a longer file.
    disk.open("/backups/one.db.part", create=True).write_at(0, b"x" * (1 << 20))
    asyncio.run(save(disk, "/backups/one.db", pieces(state)))
    disk.crash()
    assert disk.list("/backups") == ["one.db"]
    restore(disk, "/backups/one.db", {"a": "/store/a"}, PEERS)
    disk.crash()
    assert survivors.inspect_directory(disk, "/store/a").damage == ""
    head, *_ = survivors.export_directory(disk, "/store/a")
    assert head[0] == state.machine.store.revision


def test_the_directory_that_gets_a_backup_is_synced(tmp_path: pathlib.Path) -> None:
    disk = mock.Mock(wraps=SystemDisk())
    asyncio.run(save(disk, str(tmp_path / "backup.db"), pieces(ReplicatedState())))
    assert disk.mock_calls[-1] == mock.call.sync_folder(str(tmp_path))
    restore(disk, str(tmp_path / "backup.db"), {"a": f"{tmp_path}/new/a"}, PEERS)
    assert disk.mock_calls[-1] == mock.call.sync_folder(f"{tmp_path}/new")


def test_a_save_and_a_restore_close_the_backup(tmp_path: pathlib.Path) -> None:
    path, _ = saved(tmp_path, filled())
    restored(tmp_path, path)
    assert path not in open_files(pathlib.Path("/proc/self"))
