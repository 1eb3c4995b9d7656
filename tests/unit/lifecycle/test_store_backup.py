"""A restore refuses a backup that it could not use, before it creates anything."""

from __future__ import annotations

import asyncio
import base64
import json
import os
from pathlib import Path
from unittest import mock

import pytest

from actors.placement import Machine
from actors.seams import system_seams
from actors.seams.disk import SystemDisk
from cluster import compose
from cluster.compose import backups, readdressing
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import AlreadyExists, InvalidRequest, LifecycleError, UnusableBackup
from cluster.lifecycle.progress import Event, Progress
from cluster.lifecycle.store import store_backup
from cluster.lifecycle.store.store_directories import Directories
from cluster.machinery import local_volumes
from cluster.storage import encoding
from cluster.storage.encryption import config
from raftstore import wire
from raftstore.backup.file import Origin
from raftstore.backup.saving import save, streamed
from raftstore.errors import Unavailable
from raftstore.mvcc.state_machine import NO_CLIENT, Request
from raftstore.state import ReplicatedState
from raftstore.types import Delete, Put

SECRET = b"/registry/secrets/default/a"
VOLUME = f"{readdressing.VOLUMES}a".encode()
VOLUME_OBJECT = {
    "kind": "PersistentVolume",
    "apiVersion": "v1",
    "metadata": {"name": "a"},
    "spec": {"csi": {"driver": local_volumes.DRIVER, "volumeHandle": "a"}},
}
PLAIN = encoding.encode(VOLUME_OBJECT)


def keys(secret: bytes) -> bytes:
    key = {"name": "one", "secret": base64.b64encode(secret * 32).decode()}
    return keys_of({"aescbc": {"keys": [key]}})


def keys_of(provider: object) -> bytes:
    rule = {"resources": ["secrets"], "providers": [provider]}
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    return json.dumps(head | {"resources": [rule]}).encode()


def encrypted() -> bytes:
    [provider] = config.parse(keys(b"k"), "keys", system_seams()).of(SECRET)
    return provider.seal(SECRET, PLAIN)


def backup_of(directory: Path, *writes: Put | Delete, has_quorum: bool = True) -> str:
    state = ReplicatedState()
    for write in writes:
        request = Request(NO_CLIENT, 0, 0, wire.pack(wire.encode_op(write)))
        state.machine.apply(wire.pack([list(request)]))
    head, chunks = state.cut()
    pieces = streamed([head, *(wire.unpack(wire.pack(chunk)) for chunk in chunks)])
    path = str(directory / "backup.db")
    asyncio.run(save(SystemDisk(), path, pieces, Origin("a", has_quorum)))
    return path


def warnings_of_check(file: str) -> list[str]:
    events: list[Event] = []
    store_backup.check_decryptable(file, Progress(events.append))
    return [event.text for event in events]


@pytest.mark.parametrize(
    ("content", "text"),
    [
        (b"", "failed to decrypt 1 of .* such as /registry/secrets/default/a: .* missing or empty"),
        (keys(b"k").replace(b'"one"', b'"two"'), "has other keys"),
        (b"[]", "failed to read the backup's keys"),
    ],
    ids=["none", "others", "damaged"],
)
def test_a_backup_needs_its_own_keys(tmp_path: Path, content: bytes, text: str) -> None:
    file = backup_of(tmp_path, Put(SECRET, encrypted()), Put(VOLUME, PLAIN))
    Path(file + backups.KEYS).write_bytes(content)
    with pytest.raises(UnusableBackup, match=text):
        warnings_of_check(file)
    Path(file + backups.KEYS).write_bytes(keys(b"k"))
    assert warnings_of_check(file) == []


@pytest.mark.parametrize("is_deleted", [True, False])
def test_earlier_versions_of_an_object_need_no_keys(tmp_path: Path, is_deleted: bool) -> None:
    last = Delete(VOLUME) if is_deleted else Put(VOLUME, PLAIN)
    file = backup_of(tmp_path, Put(VOLUME, encrypted()), last)
    assert warnings_of_check(file) == []
    store_backup.check_volumes_are_readable(file)


def test_a_check_says_what_it_cannot_guarantee(tmp_path: Path) -> None:
    file = backup_of(tmp_path, Put(SECRET, b"k8s:enc:kms:v2:vault:x"), has_quorum=False)
    plugin = {"apiVersion": "v2", "name": "vault", "endpoint": f"unix://{tmp_path}/absent"}
    Path(file + backups.KEYS).write_bytes(keys_of({"kms": plugin}))
    unchecked, incomplete = warnings_of_check(file)
    assert "a KMS plugin encrypts were not checked" in unchecked
    assert "was saved without a quorum" in incomplete


def test_only_encrypted_volumes_prevent_a_restore_of_volumes(tmp_path: Path) -> None:
    store_backup.check_volumes_are_readable(backup_of(tmp_path, Put(SECRET, encrypted())))
    with pytest.raises(UnusableBackup, match="encrypted PersistentVolumes"):
        store_backup.check_volumes_are_readable(backup_of(tmp_path, Put(VOLUME, encrypted())))


@pytest.mark.parametrize("check", [warnings_of_check, store_backup.check_volumes_are_readable])
def test_a_backup_without_its_checksum_is_refused(tmp_path: Path, check: mock.Mock) -> None:
    file = backup_of(tmp_path)
    os.truncate(file, os.path.getsize(file) - 32)
    with pytest.raises(UnusableBackup, match="is not a usable backup"):
        check(file)


def restore(file: str, **settings: object) -> list[str]:
    """Restore a backup as a new cluster with one member, and return the warnings."""
    cluster = compose.ClusterSpec("new", str(clusters.folder("new")), 16, members=1, **settings)
    os.makedirs(cluster.folder, exist_ok=True)
    layout = compose.layout(cluster, [Machine("127.0.0.1", "", "1", {})])
    directories = Directories(cluster.path("store"), ["store-0"], {})
    events: list[Event] = []
    progress = Progress(events.append)
    store_backup.restore_cluster(cluster, layout, mock.Mock(), directories, file, progress=progress)
    assert os.listdir(directories.root) == ["store-0"]
    assert os.stat(directories.root).st_mode & 0o777 == 0o700
    return [event.text for event in events]


@pytest.mark.parametrize("has_volumes", [True, False])
def test_a_restore_warns_about_the_data_that_it_lacks(tmp_path: Path, has_volumes: bool) -> None:
    file = backup_of(tmp_path, Put(VOLUME, PLAIN))
    if has_volumes:
        Path(file + backups.VOLUMES).touch()
    auxiliary, *volumes = restore(file, aux_store=["events"])
    assert auxiliary == "events are not restored into the auxiliary store"
    assert ["lacks the data of local volumes (1)" in text for text in volumes] == (
        [] if has_volumes else [True]
    )


def test_a_restore_names_the_option_for_more_service_addresses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusal = mock.Mock(side_effect=readdressing.RangeTooSmall("too many Services"))
    monkeypatch.setattr(readdressing.Readdressing, "changes", refusal)
    with pytest.raises(InvalidRequest, match="too many Services") as refused:
        restore(backup_of(tmp_path))
    assert "--service-cluster-ip-range" in refused.value.hint


def test_a_restore_overwrites_no_directory(tmp_path: Path) -> None:
    with pytest.raises(AlreadyExists, match="is not empty"):
        store_backup.restore_directories(backup_of(tmp_path), {"a": str(tmp_path)}, {"a": "a:1"})


def test_a_snapshot_that_the_store_refuses_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    take = mock.AsyncMock(side_effect=Unavailable("no member responds"))
    monkeypatch.setattr(backups, "take", take)
    cluster = clusters.create("one")
    with pytest.raises(LifecycleError, match="failed to save out: no member responds"):
        store_backup.snapshot(cluster, "out")
    take.assert_called_once_with(cluster.folder, cluster.path("store"), "", "out")
