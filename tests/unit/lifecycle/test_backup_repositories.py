"""What a backup with volumes includes, which backups are kept, and how restic's failures look."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from cluster.lifecycle.backups import catalog, planning, repository_names
from cluster.lifecycle.backups.manifest import Manifest, SavedVolume
from cluster.lifecycle.backups.restic import PASSWORDS, Repository, RepositoryError, Snapshot
from cluster.lifecycle.errors import InvalidRequest, UnusableBackup
from cluster.lifecycle.progress import Progress
from cluster.machinery import local_volumes
from cluster.machinery.meta import Object


def volume(name: str, **source: Object) -> Object:
    source = source or {"csi": {"driver": local_volumes.DRIVER, "volumeHandle": name}}
    spec = {"claimRef": {"namespace": "n", "name": name}, **source}
    return {"metadata": {"name": name}, "spec": spec, "status": {"phase": "Bound"}}


def pod(claims: str, phase: str = "Running") -> Object:
    volumes = [{"persistentVolumeClaim": {"claimName": claim}} for claim in claims]
    metadata = {"name": claims, "namespace": "n"}
    return {"metadata": metadata, "spec": {"volumes": volumes}, "status": {"phase": phase}}


def test_volumes_are_grouped_through_the_pods_that_share_them() -> None:
    pods = [pod("ab"), pod("cd"), pod("bcx"), pod("de", "Succeeded")]
    groups = planning.find_groups(map(volume, "abcde"), pods)
    assert [(g.label, len(g.pods)) for g in groups] == [("n/a, n/b, n/c, n/d", 3), ("n/e", 0)]


def test_each_kind_of_volume_that_is_left_out_has_its_reason() -> None:
    shared = {"driver": "shared.raykube.io", "volumeHandle": "a"}
    assert not planning.exclusion(volume("a"))
    assert not planning.exclusion(volume("a", csi=shared))
    named = shared | {"volumeAttributes": {"directory": "/nfs"}}
    assert "/nfs" in planning.exclusion(volume("a", csi=named))
    assert "ebs.csi" in planning.exclusion(volume("a", csi={"driver": "ebs.csi"}))
    assert "hostPath" in planning.exclusion(volume("a", hostPath={"path": "/x"}))


def test_only_backups_that_complete_ones_of_the_same_store_supersede_are_deleted() -> None:
    def snapshots(backup: str, failed: int | None, store: str = "ours") -> list[Snapshot]:
        tags = {"backup": backup, "store": store}
        parts = [tags] if failed is None else [tags, tags | {"volumes": "1", "failed": str(failed)}]
        return [Snapshot(backup, datetime.now(UTC), "c", each) for each in parts]

    every = [
        *snapshots("foreign", 0, "theirs"),
        *snapshots("old", 0),
        *snapshots("interrupted", None),
        *snapshots("good", 0),
        *snapshots("partial", 1),
        *snapshots("new", 0),
    ]
    expired = {keep: {s.id for s in catalog.find_expired(every, "ours", keep)} for keep in (2, 4)}
    assert expired == {2: {"old", "interrupted"}, 4: {"interrupted"}}
    after_a_failure = [*snapshots("partial", 1), *snapshots("new", 0)]
    assert {s.id for s in catalog.find_expired(after_a_failure, "ours", 1)} == {"partial"}


def test_a_manifest_with_a_missing_or_wrong_field_is_refused() -> None:
    saved = SavedVolume("0" * 8, "1" * 64, 1024, has_single_id=False, is_file_system=True)
    manifest = Manifest("a" * 8, {"pvc-1": saved}, {"n/b": "a reason"})
    assert Manifest.decode(manifest.encode()) == manifest
    document = json.loads(manifest.encode())
    entry = document["volumes"]["pvc-1"]
    damaged = [document | {name: [None]} for name in document]
    damaged += [document | {"volumes": {"pvc-1": entry | {name: None}}} for name in entry]
    damaged += [document | {"volumes": {"pvc-1": entry | {"snapshot": "--help"}}}]
    for content in (b"", b"[]", *(json.dumps(each).encode() for each in damaged)):
        with pytest.raises(UnusableBackup):
            Manifest.decode(content)


def test_a_file_is_never_taken_for_a_repository(tmp_path: Path) -> None:
    (tmp_path / "backup#1").touch()
    (tmp_path / "backup").mkdir()
    assert not repository_names.is_repository(f"{tmp_path}/backup#1")
    assert not repository_names.is_repository(f"{tmp_path}/missing")
    assert repository_names.is_repository(f"{tmp_path}/backup#2")
    assert repository_names.split("s3:host/bucket#2") == ("s3:host/bucket", "2")


def test_a_password_is_required_and_never_part_of_the_location(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in PASSWORDS:
        monkeypatch.delenv(name, raising=False)
    with pytest.raises(InvalidRequest, match="needs a password"):
        Repository("backups", Progress())
    with pytest.raises(InvalidRequest) as refusal:
        Repository("rest:http://ann:secret@127.0.0.1:1/", Progress())
    assert "secret" not in str(refusal.value)


@pytest.mark.needs("restic")
def test_failures_of_restic_are_reported_and_change_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def repository(name: str, password: str = "right") -> Repository:
        monkeypatch.setenv("RESTIC_PASSWORD", password)
        monkeypatch.setenv("RESTIC_CACHE_DIR", str(tmp_path / "cache"))
        return Repository(str(tmp_path / name), Progress())

    async def broken_stream() -> AsyncIterator[bytes]:
        yield bytes(4 << 20)
        raise EOFError

    async def run() -> None:
        with pytest.raises(RepositoryError, match="Is there a repository"):
            await catalog.list_all(repository("new"))
        assert await repository("new").create_if_missing()
        with pytest.raises(RepositoryError, match="wrong password"):
            await repository("new", "wrong").create_if_missing()
        with pytest.raises(InvalidRequest, match="neither a repository nor empty"):
            await repository(".").create_if_missing()
        with pytest.raises(EOFError):
            await repository("new").save_stream("a.tar", broken_stream(), "c", ["raykube"])
        assert not os.listdir(tmp_path / "new/snapshots")
        with pytest.raises(UnusableBackup, match="has no backup"):
            await catalog.choose(repository("new"), "", "c")

    asyncio.run(run())
