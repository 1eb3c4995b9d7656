"""Founding, checking and recovering a cluster's store, on real directories."""

from __future__ import annotations

import itertools
import os
import pkgutil
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.errors import MachineAway
from actors.placement import Machine
from actors.seams.disk import SystemDisk
from cluster import compose
from cluster.compose import ClusterSpec
from cluster.compose.store_access import AUX, MAIN
from cluster.lifecycle import intents, start, status
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import StoreLost, UnfinishedOperation
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Event, Progress
from cluster.lifecycle.store import store_directories, store_recovery
from cluster.lifecycle.store.store_directories import Directories
from raftstore import survivors, wire
from raftstore.mvcc.state_machine import NO_CLIENT, Request
from raftstore.raft import snapshot
from raftstore.raft.engine import REGULAR
from raftstore.raft.wal import Wal
from raftstore.types import Put

HOSTS = [Machine("127.0.0.1", "", "1", {})]
QUIET = Progress(lambda event: None)


def locate(cluster: ClusterSpec, _hosts: Any = None) -> Directories:
    layout = compose.layout(cluster, HOSTS)
    names = [member.name for member in (*layout.members, *layout.aux_members)]
    return Directories(cluster.path("store"), names, {})


def founded(name: str = "one", **settings: Any) -> ClusterSpec:
    cluster = ClusterSpec(name, str(clusters.folder(name)), 16, **settings)
    layout = compose.layout(cluster, HOSTS)
    for group in store_directories.groups_of(cluster):
        store_id = store_directories.found_empty(locate(cluster), layout, group)
        cluster = store_directories.record_id(cluster, group, store_id)
    return cluster


def write_log(cluster: ClusterSpec, member: str, **terms: int) -> None:
    """Give a member a log that puts each key in the given term."""
    wal = Wal.open(SystemDisk(), cluster.path("store", member, "wal"), 4096)
    wal.reset(1, 0)
    for index, (key, term) in enumerate(terms.items(), 2):
        request = Request(NO_CLIENT, 0, 0, wire.pack(wire.encode_op(Put(key.encode(), b""))))
        wal.append((REGULAR + wire.pack([request]), index, term))
    wal.sync()
    wal.close()


def keys(cluster: ClusterSpec, member: str) -> list[str]:
    _, *chunks = locate(cluster).export(member)
    return [record[0].decode() for chunk in chunks for records in chunk for record in records]


def wipe(cluster: ClusterSpec, *members: str) -> None:
    for member in members:
        shutil.rmtree(cluster.path("store", member))


def check(cluster: ClusterSpec) -> None:
    store_directories.check_quorum(cluster, locate(cluster))


def rebuild(cluster: ClusterSpec) -> ClusterSpec:
    return store_recovery.rebuild(clusters.load(cluster.name), HOSTS, QUIET, locate)


def test_a_start_needs_a_majority_of_directories_and_a_recovery_needs_one() -> None:
    cluster = founded()
    wipe(cluster, "store-0")
    check(cluster)
    assert rebuild(cluster) == cluster
    wipe(cluster, "store-1")
    with pytest.raises(StoreLost, match="store/store-1 is missing") as refusal:
        check(cluster)
    assert "store recover --name one` rebuilds the store from store-2" in refusal.value.hint
    wipe(cluster, "store-2")
    for operation in (check, rebuild):
        with pytest.raises(StoreLost, match="all its data") as refusal:
            operation(cluster)
        assert "--restore" in refusal.value.hint
    assert os.listdir(cluster.path("store")) == []


def test_a_majority_of_another_store_is_neither_started_nor_adopted() -> None:
    cluster, other = founded(), founded("other")
    write_log(cluster, "store-0", kept=1)
    for member in ("store-1", "store-2"):
        wipe(cluster, member)
        os.rename(other.path("store", member), cluster.path("store", member))
    with pytest.raises(StoreLost, match=f"belongs to store {other.store_id(MAIN)}"):
        check(cluster)
    of_older_release = replace(cluster, store_ids={})
    assert store_directories.adopt_ids(of_older_release, locate(cluster)) == cluster
    write_log(cluster, "store-1", foreign=5, longer=5)
    with pytest.raises(StoreLost, match="different stores"):
        store_directories.adopt_ids(of_older_release, locate(cluster))
    assert keys(rebuild(cluster), "store-1") == ["kept"]


def test_an_automatic_repair_keeps_a_copy_with_data_that_the_store_lacks() -> None:
    cluster = founded()
    write_log(cluster, "store-0", a=1, b=1)
    wipe(cluster, "store-2")
    advanced, unused, missing = locate(cluster).inspect(MAIN).values()
    assert "entry 3" in survivors.reason_to_keep(advanced, cluster.store_id(MAIN), 2)
    assert not survivors.reason_to_keep(advanced, cluster.store_id(MAIN), 3)
    assert "another store" in survivors.reason_to_keep(advanced, "other", 1000)
    assert not survivors.reason_to_keep(unused, "other", 2)
    assert not survivors.reason_to_keep(missing, "other", 2)


def test_the_survivor_of_the_latest_term_wins_and_earlier_revisions_expire() -> None:
    cluster = founded(members=5)
    write_log(cluster, "store-0", a=1, never=1, committed=1)
    write_log(cluster, "store-1", a=1, b=2)
    wipe(cluster, "store-2", "store-3", "store-4")
    recovered = rebuild(cluster)
    assert recovered.store_id(MAIN) != cluster.store_id(MAIN)
    assert [keys(recovered, f"store-{number}") for number in range(5)] == [["a", "b"]] * 5
    revision, compacted, *_ = next(locate(recovered).export("store-4"))
    assert revision == compacted == 3 + store_recovery.REVISION_BUMP


def damage(cluster: ClusterSpec, member: str, part: str) -> None:
    directory = cluster.path("store", member)
    if part == "identity":
        Path(directory, "identity").write_bytes(b"\0" * 50)
    elif part == "snapshot":
        os.truncate(snapshot.newest(SystemDisk(), directory), 20)
    else:
        wal = Wal.open(SystemDisk(), f"{directory}/wal", 4096)
        wal.reset(50, 9)
        wal.sync()
        wal.close()


@pytest.mark.parametrize("part", ["identity", "snapshot", "entries after the snapshot"])
def test_a_recovery_ignores_a_damaged_copy_even_if_its_log_is_the_latest(part: str) -> None:
    cluster = founded()
    write_log(cluster, "store-0", kept=1, damaged=2)
    write_log(cluster, "store-1", kept=1)
    wipe(cluster, "store-2")
    damage(cluster, "store-0", part)
    assert locate(cluster).inspect(MAIN)["store-0"].damage
    assert keys(rebuild(cluster), "store-0") == ["kept"]


def test_a_recovery_that_cannot_replay_its_copy_changes_nothing() -> None:
    cluster = founded()
    write_log(cluster, "store-0", kept=1)
    wal = Wal.open(SystemDisk(), cluster.path("store", "store-0", "wal"), 4096)
    wal.append((REGULAR + b"\xc1", 3, 1))
    wal.sync()
    wal.close()
    wipe(cluster, "store-1", "store-2")
    before = locate(cluster).inspect(MAIN)
    with pytest.raises(StoreLost, match="store-0: cannot apply entry 3") as refusal:
        rebuild(cluster)
    assert "--restore" in refusal.value.hint
    assert locate(cluster).inspect(MAIN) == before


def test_a_directory_for_another_host_arrives_whole_and_overwrites_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def ask(_host: Machine, function: str, *arguments: Any) -> Any:
        return pkgutil.resolve_name(function)(*arguments)

    def deliver(content: bytes) -> None:
        source.mkdir()
        (source / "data").write_bytes(content)
        Directories(str(tmp_path), ["store-0"], {"store-0": HOSTS[0]}).deliver("store-0", source)

    monkeypatch.setattr("actors.hosts.ray.ask", ask)
    monkeypatch.setattr(store_directories, "CHUNK_BYTES", 4)
    source = tmp_path / "staged"
    deliver(b"three chunks")
    assert not source.exists()
    with pytest.raises(FileExistsError):
        deliver(b"other data")
    assert (tmp_path / "store-0/data").read_bytes() == b"three chunks"
    assert (source / "data").read_bytes() == b"other data"


def test_a_lost_auxiliary_store_is_rebuilt_without_the_main_store() -> None:
    cluster = founded(members=1, aux_store=["events"])
    wipe(cluster, "aux-store-0")
    with pytest.raises(StoreLost, match="aux-store"):
        check(cluster)
    recovered = rebuild(cluster)
    check(recovered)
    assert recovered.store_id(MAIN) == cluster.store_id(MAIN)
    assert recovered.store_id(AUX) != cluster.store_id(AUX)


def test_a_recovery_that_is_interrupted_at_any_rename_can_be_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    renames_left = -1

    def rename(source: Any, target: Any, real: Any = os.rename) -> None:
        nonlocal renames_left
        renames_left -= 1
        if renames_left == 0:
            raise KeyboardInterrupt
        real(source, target)

    for function in ("rename", "replace"):
        monkeypatch.setattr(os, function, rename)
    for function in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, function, lambda descriptor: None)
    for step in itertools.count(1):
        cluster = founded(f"step-{step}")
        write_log(cluster, "store-1", kept=1)
        wipe(cluster, "store-0", "store-2")
        renames_left = step
        try:
            rebuild(cluster)
            break
        except KeyboardInterrupt:
            recovered = rebuild(cluster)
        assert not survivors.problems(locate(cluster).inspect(MAIN), recovered.store_id(MAIN)), step
        [old] = Path(cluster.path("store")).glob("*.*")
        for member in ("store-0", "store-1", "store-2", old.name):
            assert keys(recovered, member) == ["kept"], step
    assert step > 10


def test_only_the_recovery_command_finishes_a_recovery() -> None:
    cluster = founded()
    intents.record(cluster.folder, Intent(Operation.RECOVER, "store recover"))
    with pytest.raises(UnfinishedOperation) as refusal:
        start.start(cluster.name, 0, QUIET)
    assert "raykube store recover" in refusal.value.hint


@pytest.mark.parametrize(
    ("reasons", "applies"),
    [
        (("NoLeader", "DataDamaged", MachineAway.failure_reason), True),
        (("NoLeader", "DataDamaged", "HeldDown"), False),
        (("DataDamaged", "DataDamaged", "DataDamaged"), False),
    ],
)
def test_status_names_the_recovery_only_if_it_can_help(
    reasons: tuple[str, ...], applies: bool
) -> None:
    members = {
        f"store-{number}": {"kind": "store", "ready": False, "reason": reason}
        for number, reason in enumerate(reasons)
    }
    [(_, hint)] = status.problems(members, is_stale=False, disk_full=False)
    assert ("raykube store recover" in hint) == applies


@pytest.mark.parametrize("other", [{"facts": {"is_voter": True}}, {"reason": "DataDamaged"}])
def test_status_names_the_recovery_if_a_voter_is_lost_during_a_replacement(
    other: dict[str, object],
) -> None:
    waiting = {"kind": "store", "ready": False, "reason": "NoLeader"}
    members = {
        "store-0": waiting | {"facts": {"is_voter": False}},
        "store-1": waiting | other,
        "store-2": waiting | {"reason": "DataDamaged"},
    }
    [(_, hint)] = status.problems(members, is_stale=False, disk_full=False)
    assert "raykube store recover" in hint


def messages_of_rebuild(cluster: ClusterSpec) -> str:
    events: list[Event] = []
    store_recovery.rebuild(cluster, HOSTS, Progress(events.append), locate)
    return "\n".join(event.text for event in events)


def test_a_recovery_says_which_data_it_has_used_and_which_is_lost() -> None:
    cluster = founded(aux_store=["events"])
    assert "nothing is rebuilt" in messages_of_rebuild(cluster)
    write_log(cluster, "store-1", kept=1)
    wipe(cluster, "store-0", "store-2", *locate(cluster).members_of(AUX))
    messages = messages_of_rebuild(cluster)
    assert "not using store-0: " in messages
    assert "from store-1 at revision 2: any later writes are lost" in messages
    assert "the aux-store has no survivor, and starts empty" in messages
    assert "the old directories are kept" in messages
    assert "nothing is rebuilt" not in messages


def test_a_recovery_leaves_no_plain_copy_of_the_store_and_no_obsolete_intent() -> None:
    cluster = founded()
    intents.record(cluster.folder, Intent(Operation.REPLACE_MEMBER, "", subject="store-0"))
    wipe(cluster, "store-0", "store-2")
    rebuild(cluster)
    assert intents.unfinished(cluster.folder) == []
    assert not Path(cluster.path("recovery.db")).exists()


def test_damaged_logs_are_noticed_only_on_request() -> None:
    cluster = founded()
    for member in ("store-0", "store-1"):
        damage(cluster, member, "entries after the snapshot")
    check(cluster)
    with pytest.raises(StoreLost, match="has lost its quorum"):
        store_directories.check_quorum(cluster, locate(cluster), reads_logs=True)


def test_each_directory_is_read_on_its_own_host(monkeypatch: pytest.MonkeyPatch) -> None:
    def ask(host: Machine, function: str, *arguments: Any) -> Any:
        asked.append(host)
        return pkgutil.resolve_name(function)(*arguments)

    asked: list[Machine] = []
    own, other, lost = (Machine(f"10.0.0.{n}", f"host-{n}", str(n), {}) for n in range(3))
    monkeypatch.setattr("actors.hosts.ray.machines", lambda: [own, other])
    monkeypatch.setattr("actors.hosts.ray.own_machine", lambda _live: own)
    monkeypatch.setattr("actors.hosts.ray.ask", ask)
    monkeypatch.setattr("actors.hosts.ray.follow", ask)
    cluster = founded()
    directories = Directories.in_ray(cluster, [own, other, lost])
    problems = survivors.problems(directories.inspect(MAIN), cluster.store_id(MAIN))
    assert problems == ["store-2: its host host-2 is not in the Ray cluster"]
    assert [*directories.export("store-1")] == [*directories.export("store-0")]
    assert asked == [other, other]


def test_a_received_file_is_private_and_on_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fsync(descriptor: int) -> None:
        path = Path(f"/proc/self/fd/{descriptor}").resolve()
        synced.append(path.read_bytes() if path.is_file() else path.name)

    synced: list[bytes | str] = []
    monkeypatch.setattr(os, "fsync", fsync)
    store_directories.receive(SystemDisk(), f"{tmp_path}/store-0", "", "data", 0, b"chunk")
    assert synced[-2:] == [b"chunk", "store-0"]
    assert (tmp_path / "store-0/data").stat().st_mode & 0o777 == 0o600


def test_the_members_of_lost_hosts_are_rebuilt_on_the_remaining_one() -> None:
    def locate_with_lost_hosts(spec: ClusterSpec, _hosts: Any) -> Directories:
        members = compose.layout(spec, used).members
        remote = {each.name: each.machine for each in members if each.machine.away}
        return Directories(spec.path("store"), [each.name for each in members], remote)

    used = [*HOSTS, *(Machine(f"127.0.0.{n}", "", str(n), {}, away=True) for n in (2, 3))]
    cluster = founded()
    write_log(cluster, "store-0", kept=1)
    wipe(cluster, "store-1", "store-2")
    recovered = store_recovery.rebuild(cluster, used, QUIET, locate_with_lost_hosts, live=HOSTS)
    directories = locate_with_lost_hosts(recovered, used)
    assert directories.remote == {}
    assert {tuple(keys(recovered, member)) for member in directories.members} == {("kept",)}


def test_every_rename_of_a_recovery_is_synced_and_the_old_directory_names_its_member(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = founded()
    member_id = locate(cluster).identify(MAIN)["store-0"].member_id
    wipe(cluster, "store-1", "store-2")
    listings: list[set[str]] = []
    monkeypatch.setattr(
        SystemDisk, "sync_folder", lambda _disk, path: listings.append({*os.listdir(path)})
    )
    rebuild(cluster)
    # The staged directories must be on disk before the spec names their store.
    assert {".staging", "store-0", *(f"store-{n}.recovered" for n in range(3))} in listings
    assert listings[-1] == {"store-0", "store-1", "store-2", f"store-0.replaced-{member_id}-1"}
