"""A data directory's owner is decided once, stored durably and never guessed."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from actors.simulation.disk import MemoryDisk
from raftstore.raft import folder, snapshot
from raftstore.raft.folder import BootstrapConfig, Identity
from raftstore.raft.wal import CorruptLog

FOUNDERS = {"a": ("a:1",), "b": ("b:1",)}
FOUNDING = BootstrapConfig("a", FOUNDERS, "token")


def new_disk() -> MemoryDisk:
    return MemoryDisk(random.Random(1))


def begin(
    disk: MemoryDisk, bootstrap: BootstrapConfig = FOUNDING, incarnation: int = 7
) -> Identity:
    found = folder.begin(disk, "/data", bootstrap, [], incarnation)
    assert found is not None
    return found


def test_the_store_id_depends_on_the_initial_members() -> None:
    first, second = begin(new_disk()), begin(new_disk(), BootstrapConfig("b", FOUNDERS, "token"))
    assert first.cluster == second.cluster
    assert first.member != second.member
    assert begin(new_disk(), BootstrapConfig("a", FOUNDERS, "other")).cluster != first.cluster


def test_the_saved_identity_overrides_later_config() -> None:
    """Invariant: A data directory belongs to one member ID permanently, and IDs are never reused.

    Implemented in `folder.begin`, `membership.Configuration.adding`. See also
    `test_a_configuration_explains_invalid_changes`.
    """
    disk = new_disk()
    founded = begin(disk)
    disk.crash()
    assert begin(disk, BootstrapConfig("a", {"a": ("elsewhere:1",)}), incarnation=8) == founded


def test_an_initialization_interrupted_by_power_loss_restarts() -> None:
    for seed in range(50):
        disk = MemoryDisk(random.Random(seed))
        disk.failing_syncs = seed % 4
        try:
            begin(disk)
        except OSError:
            disk.failing_syncs = 0
        disk.crash()
        assert begin(disk, incarnation=7).incarnation == 7


def test_a_snapshot_that_a_killed_process_published_survives_a_power_loss_after_the_restart() -> (
    None
):
    """Invariant: A snapshot that a member started from is durable.

    Implemented in `folder.begin`.
    """
    disk = new_disk()
    founded = begin(disk)
    disk.open("/data/new", create=True).sync()
    disk.rename("/data/new", "/data/0000000000000009.snap")
    assert begin(disk) == founded
    disk.crash()
    assert snapshot.newest_index(disk, "/data") == 9


def test_a_joining_member_waits_for_its_identity() -> None:
    disk = new_disk()
    assert folder.begin(disk, "/data", BootstrapConfig("new", joins=True), [], 7) is None
    told = Identity(1, 2, 7)
    folder.write(disk, "/data", told)
    disk.crash()
    assert begin(disk, BootstrapConfig("new", joins=True)) == told


def test_the_directory_of_another_member_is_set_aside() -> None:
    disk = new_disk()
    before = begin(disk)
    disk.open("/data/wal/1.wal", create=True).sync()
    again = BootstrapConfig("a", FOUNDERS, "token", assigned=(before.cluster, 99))
    assert begin(disk, again, incarnation=8) == Identity(before.cluster, 99, 8)
    assert disk.list("/data") == ["identity"]
    assert disk.list("/data/wal") == []
    aside = f"/data.replaced-{before.key}"
    assert disk.list(aside) == ["0000000000000001.snap", "identity"]
    assert disk.list(f"{aside}/wal") == ["1.wal"]
    assert begin(disk, again, incarnation=9).incarnation == 8


DAMAGE: list[Callable[[bytearray], None]] = [
    lambda data: data.__setitem__(-1, data[-1] ^ 1),
    lambda data: data.clear(),
    lambda data: data.extend(b"\0"),
]


@pytest.mark.parametrize("damage", range(len(DAMAGE)))
def test_a_damaged_identity_is_refused_and_can_be_replaced(damage: int) -> None:
    disk = new_disk()
    before = begin(disk)
    file = disk.open("/data/identity")
    data = bytearray(file.read_at(0, file.size()))
    DAMAGE[damage](data)
    file.truncate(0)
    file.write_at(0, bytes(data))
    with pytest.raises(CorruptLog, match="owner is unknown"):
        begin(disk)
    again = BootstrapConfig("a", FOUNDERS, "token", assigned=(before.cluster, 99))
    assert begin(disk, again).member == 99


def test_a_log_without_an_identity_is_refused() -> None:
    disk = new_disk()
    disk.open("/data/wal/1.wal", create=True)
    with pytest.raises(CorruptLog, match="identity file is missing"):
        begin(disk)


def test_a_member_that_is_not_an_initial_member_gets_join_instructions() -> None:
    with pytest.raises(ValueError, match="state: existing"):
        begin(new_disk(), BootstrapConfig("new", FOUNDERS))
