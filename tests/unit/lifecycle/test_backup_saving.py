"""A backup has each group of volumes as it was at one instant, or says why it lacks the group."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest
from backup_rig import VOLUMES, Rig, local_volume, node, pod, shared_volume

from cluster.kubelet.volumes.backup import protocol
from cluster.lifecycle.backups import catalog, saving
from cluster.lifecycle.backups.manifest import SavedVolume
from cluster.lifecycle.backups.saving import BackupRun
from cluster.lifecycle.errors import InvalidRequest, UnusableBackup
from cluster.machinery import local_volumes, volume_moves
from cluster.machinery.volume_moves import Move, Phase


class Backups(Rig):
    def __init__(self, monkeypatch: pytest.MonkeyPatch, directory: Path) -> None:
        super().__init__(monkeypatch)
        self.api.objects["nodes"] = [node("n1", "h1"), node("n2", "h1"), node("n3", "h2")]
        self.api.objects[VOLUMES] = [local_volume("a", "n1"), local_volume("b", "n3")]
        self._directory = directory
        directory.mkdir()
        (directory / "store.db").write_bytes(b"the store")
        (directory / "store.db.encryption.yaml").write_bytes(b"the keys")

    def save(self, *excluded: str, cluster: str = "one") -> BackupRun:
        backup = BackupRun(self.api, self.repository, cluster, "store", 7, self.progress)
        self.run(backup.save(self._directory, excluded))
        return backup

    def choose(self, backup_id: str = "", cluster: str = "one") -> catalog.Backup:
        return self.run(catalog.choose(self.repository, backup_id, cluster))


@pytest.fixture
def backups(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Backups:
    return Backups(monkeypatch, tmp_path / "store")


def test_a_backup_can_be_read_back(backups: Backups, tmp_path: Path) -> None:
    manifest = backups.save().manifest
    backup = backups.choose()
    assert (backup.id, backup.volumes, backup.failed_volumes) == (manifest.id, 2, 0)
    assert backups.run(catalog.read_manifest(backups.repository, backup)) == manifest
    digest = hashlib.sha256(b"a on n1").hexdigest()
    assert manifest.volumes["a"] == SavedVolume("00000000", digest, 7, False, True)
    assert backups.repository.files["00000000", "a.tar"] == b"a on n1"
    assert backups.repository.snapshots[0].tags["claim"] == "default/claim-a"
    (target := tmp_path / "download").mkdir()
    backups.run(catalog.download_store(backups.repository, backup, target))
    files = [path.read_bytes() for path in sorted(target.iterdir())]
    assert files == [b"the store", b"the keys", manifest.encode()]


def test_every_node_that_can_write_to_a_group_pauses_before_any_copy_is_finished(
    backups: Backups,
) -> None:
    backups.api.objects[VOLUMES] = [
        local_volume("a", "n2", volumeMode="Block"),
        shared_volume("s", "h1"),
    ]
    backups.api.objects["pods"] = [pod("p", "a", "s")]
    backups.save()
    no_move = volume_moves.encode(Move())
    phases = protocol.CatchUp(), protocol.Pause(("a", "s"), 7), protocol.Finish(), protocol.Resume()
    assert backups.requests == [
        ("n2", protocol.Copy("a", "", is_block=True, move=no_move)),
        ("n1", protocol.Copy("s", "h1", is_block=False, move=no_move)),
        *((name, request) for request in phases for name in ("n1", "n2")),
        ("n2", protocol.Export("a")),
        ("n1", protocol.Export("s")),
    ]


@pytest.mark.parametrize("step", [protocol.Copy, protocol.Pause, protocol.Resume, protocol.Export])
def test_a_group_is_saved_whole_or_not_at_all(backups: Backups, step: type) -> None:
    def fail(name: str, request: protocol.Message) -> protocol.Failed | None:
        is_hit = name == "n3" and isinstance(request, step)
        return protocol.Failed("no space", is_temporary=False) if is_hit else None

    backups.api.objects[VOLUMES].append(local_volume("c", "n1"))
    backups.api.objects["pods"] = [pod("p", "a", "b")]
    backups.respond = fail
    backup = backups.save()
    assert list(backup.manifest.volumes) == ["c"]
    assert backup.failed == ["default/claim-a", "default/claim-b"]
    assert backup.manifest.left_out == dict.fromkeys(backup.failed, "n3: no space")
    assert backups.choose().failed_volumes == 2


def test_an_archive_without_its_end_is_not_used(backups: Backups) -> None:
    backups.respond = lambda _node, _request: protocol.Done()
    assert "has not read the whole archive" in backups.save().manifest.left_out["default/claim-a"]


@pytest.mark.parametrize(
    ("others", "cause"), [([], "n3 is gone"), ([node("n3", ready="False")], "n3 is not ready")]
)
def test_the_volume_of_a_lost_node_fails_alone(backups: Backups, others: list, cause: str) -> None:
    backups.api.objects["nodes"] = [node("n1"), *others]
    backup = backups.save()
    assert backup.manifest.left_out == {"default/claim-b": cause}
    assert list(backup.manifest.volumes) == ["a"]


@pytest.mark.parametrize("name", ["b", "claim-b", "default/claim-b"])
def test_an_excluded_volume_is_no_failure(backups: Backups, name: str) -> None:
    backup = backups.save(name)
    assert backup.manifest.left_out == {"default/claim-b": "--exclude names it"}
    assert backup.failed == []


def test_a_misspelled_exclusion_is_refused(backups: Backups) -> None:
    with pytest.raises(InvalidRequest, match="there is no claim c "):
        backups.save("c")


def test_the_manifest_names_the_data_that_the_backup_lacks(backups: Backups) -> None:
    backups.api.stored("a")["metadata"]["annotations"][local_volumes.AWAITS_RESTORE] = "true"
    backups.api.stored("b")["status"]["phase"] = "Released"
    retained = local_volume("c", "n1", persistentVolumeReclaimPolicy="Retain")
    backups.api.objects[VOLUMES].append(retained | {"status": {"phase": "Released"}})
    backups.api.objects["pods"] = [pod("p", volumes=[{"hostPath": {"path": "/data"}}, {}])]
    manifest = backups.save().manifest
    assert list(manifest.volumes) == ["c"]
    assert manifest.left_out == {
        "default/claim-a": "it has not been restored yet",
        "b": "it is being deleted",
        "/data": "it is a hostPath of pod default/p",
    }


@pytest.mark.parametrize("is_gone", [True, False])
def test_a_volume_that_is_deleted_during_its_copy_is_left_out(
    backups: Backups, is_gone: bool
) -> None:
    def delete(name: str, request: protocol.Message) -> None:
        if (name, request) == ("n3", protocol.Resume()):
            backups.api.stored("b")["status"]["phase"] = "Released"
            if is_gone:
                backups.api.objects[VOLUMES].pop()

    backups.respond = delete
    backup = backups.save()
    assert backup.manifest.left_out == {"default/claim-b": "it was deleted during the backup"}
    assert (list(backup.manifest.volumes), backup.failed) == (["a"], [])


@pytest.mark.parametrize("finishes", [True, False])
def test_a_moving_volume_is_copied_only_after_its_move(
    backups: Backups, monkeypatch: pytest.MonkeyPatch, finishes: bool
) -> None:
    def finish_move(_resource: str) -> None:
        if any(event.text == "waiting for a move" for event in backups.events):
            backups.api.objects[VOLUMES][0] = local_volume("a", "n2")

    stopping = volume_moves.encode(Move(Phase.STOPPING, "m1", 1, "n1", "n2"))
    backups.api.stored("a")["metadata"]["annotations"][volume_moves.MOVE] = stopping
    backups.api.before_list = finish_move
    monkeypatch.setattr(saving, "_MOVE_S", 3600 if finishes else -1)
    backup = backups.save("b")
    assert backup.failed == ([] if finishes else ["default/claim-a"])
    assert [name for name, _ in backups.sent(protocol.Copy)] == (["n2"] if finishes else [])


def test_a_restore_uses_the_newest_backup_of_its_cluster_unless_an_id_is_given(
    backups: Backups,
) -> None:
    old, new = (backups.save().manifest.id for _ in range(2))
    assert backups.choose(cluster="renamed").id == new
    other = backups.save(cluster="two").manifest.id
    assert [backups.choose(each).id for each in ("", old, other)] == [new, old, other]
    with pytest.raises(InvalidRequest, match="backups of the clusters one, two"):
        backups.choose(cluster="renamed")
    with pytest.raises(UnusableBackup, match="has no backup 12345678"):
        backups.choose("12345678")


def test_an_expired_backup_loses_its_manifest_before_its_volumes(backups: Backups) -> None:
    backups.save()
    assert backups.run(catalog.delete_expired(backups.repository, "store", 1)) == 0
    assert backups.repository.deletions == []
    first_volume, second_volume, manifest = (each.id for each in backups.repository.snapshots)
    backups.save()
    assert backups.run(catalog.delete_expired(backups.repository, "store", 1)) == 1
    assert backups.repository.deletions == [manifest, first_volume, second_volume, "prune"]
