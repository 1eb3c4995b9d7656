"""A restored volume appears whole or not at all, and never replaces data."""

from __future__ import annotations

import io
import os
import tarfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from actors import state_files, syscalls
from cluster.engine.system import id_maps
from cluster.kubelet.volumes import mounting
from cluster.kubelet.volumes.backup.protocol import Import
from cluster.kubelet.volumes.backup.restoring import Restoration
from cluster.kubelet.volumes.backup.staging import StagedCopy
from cluster.kubelet.volumes.local_store import LocalStore
from cluster.kubelet.volumes.moving.protocol import MoveFailed
from cluster.kubelet.volumes.shared_directory import SharedDirectory

REQUEST = Import("pvc-1", "", "b1", id_maps.available().is_single, 0, 0)


class Volume:
    """A volume that is yet to be restored, either of one node or shared."""

    def __init__(self, directory: Path, *, is_shared: bool) -> None:
        (directory / "original/data").mkdir(parents=True)
        (directory / "original/data/file").write_text("saved")
        copy = StagedCopy(str(directory / "original"), str(directory / "staged"), 0, lambda: None)
        copy.finish()
        self.archive = b"".join(copy.export())
        self._shared = SharedDirectory(str(directory)) if is_shared else None
        self._store = LocalStore(str(directory))
        self.data = Path(self._store.path("pvc-1", "data"))
        self._request = REQUEST
        if self._shared:
            self.data = self._shared.data_path("pvc-1")
            self._request = replace(REQUEST, directory_id=self._shared.ensure_id())

    def restore(
        self, receive: Callable[[], bytes] | None = None, kept_free_bytes: int = 0, **fields: object
    ) -> None:
        stream = io.BytesIO(self.archive)
        request = replace(self._request, **fields)
        restoration = Restoration(request, receive or (lambda: stream.read(999)), kept_free_bytes)
        if self._shared:
            assert restoration.create_shared(self._shared) == ""
        else:
            assert restoration.create_local(self._store) == ""
        assert receive or not stream.read(), "the client would wait forever"

    @property
    def files(self) -> dict[str, str]:
        assert not self.data.with_name("incoming").exists()
        return {path.name: path.read_text() for path in self.data.glob("*")}


@pytest.fixture(autouse=True)
def no_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    # A real sync would wait for the files of all other tests.
    monkeypatch.setattr(syscalls, "syncfs", lambda _descriptor: None)


@pytest.fixture(params=["local", "shared"])
def volume(request: pytest.FixtureRequest, tmp_path: Path) -> Volume:
    return Volume(tmp_path, is_shared=request.param == "shared")


def test_a_repeated_restore_keeps_what_pods_have_written_since(volume: Volume) -> None:
    volume.restore()
    assert volume.files == {"file": "saved"}
    (volume.data / "file").write_text("newer")
    volume.restore()
    with pytest.raises(MoveFailed, match="obsolete"):
        volume.restore(backup_id="b2")
    assert volume.files == {"file": "newer"}


def test_an_archive_that_the_client_has_not_confirmed_leaves_nothing(volume: Volume) -> None:
    def pieces() -> Iterator[bytes]:
        yield volume.archive
        raise ConnectionResetError

    with pytest.raises(ConnectionResetError):
        volume.restore(pieces().__next__)
    assert volume.files == {}
    volume.restore()
    assert volume.files == {"file": "saved"}


def test_a_volume_that_would_cause_evictions_is_refused(volume: Volume) -> None:
    with pytest.raises(MoveFailed, match="needs 3 MiB, but the node's disk has 0 MiB above"):
        volume.restore(kept_free_bytes=1 << 60, allocated_bytes=3 << 20)
    assert volume.files == {}


def test_an_empty_archive_fits_on_a_full_disk(volume: Volume) -> None:
    volume.archive = bytes(2 * tarfile.BLOCKSIZE)
    volume.restore(kept_free_bytes=1 << 60)
    assert volume.files == {}


def test_a_backup_id_cannot_name_another_directory(volume: Volume) -> None:
    with pytest.raises(MoveFailed, match="invalid backup ID"):
        volume.restore(backup_id="../x")


def test_a_shared_volume_is_not_restored_on_another_host(tmp_path: Path) -> None:
    volume = Volume(tmp_path, is_shared=True)
    with pytest.raises(MoveFailed, match="does not name the host's shared directory"):
        volume.restore(directory_id="other")
    assert volume.files == {}


def test_the_files_of_a_killed_restore_do_not_enter_a_shared_volume(tmp_path: Path) -> None:
    volume = Volume(tmp_path, is_shared=True)
    SharedDirectory(str(tmp_path)).create("pvc-1")
    os.makedirs(volume.data.with_name("incoming") / "data/partial")
    volume.restore()
    assert volume.files == {"file": "saved"}


def test_a_shared_volume_is_on_disk_before_and_after_its_rename(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume = Volume(tmp_path, is_shared=True)
    SharedDirectory(str(tmp_path)).create("pvc-1")
    synced: list[tuple[str, list[str]]] = []
    monkeypatch.setattr(
        state_files, "sync", lambda path, *_: synced.append((path.name, os.listdir(volume.data)))
    )
    volume.restore()
    assert synced == [("incoming", []), ("pvc-1", ["file"])]


@pytest.mark.parametrize(("size_bytes", "can_loop"), [(0, True), (8 << 20, False)])
def test_a_volume_is_a_directory_unless_it_was_a_file_system_and_can_be_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, size_bytes: int, can_loop: bool
) -> None:
    unmounted: list[str] = []
    monkeypatch.setattr(mounting, "can_loop", lambda: can_loop)
    monkeypatch.setattr(mounting, "unmount", unmounted.append)
    volume = Volume(tmp_path, is_shared=False)
    volume.restore(file_system_bytes=size_bytes)
    assert volume.files == {"file": "saved"}
    assert unmounted[0].endswith("/incoming"), "a killed kubelet may have left a mount"


def test_a_file_system_gets_its_name_only_when_it_is_filled_synced_and_unmounted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def mount_image(_image: str, target: str) -> None:
        steps.append("mount")
        os.mkdir(f"{target}/lost+found")

    def unmount(target: str) -> None:
        if Path(target, "file").exists():
            steps.append("unmount")
            Path(target, "file").unlink()

    volume = Volume(tmp_path, is_shared=False)
    steps: list[str] = []
    monkeypatch.setattr(mounting, "can_loop", lambda: True)
    monkeypatch.setattr(mounting, "run", lambda program, *_: steps.append(program))
    monkeypatch.setattr(mounting, "mount_image", mount_image)
    monkeypatch.setattr(mounting, "unmount", unmount)
    monkeypatch.setattr(syscalls, "syncfs", lambda _descriptor: steps.append("sync"))
    volume.restore(file_system_bytes=8 << 20)
    assert steps == ["mkfs.ext4", "mount", "sync", "unmount", "sync"]
    assert os.listdir(volume.data.parent) == ["image"]


@pytest.mark.needs("loop-devices", "mkfs.ext4")
def test_a_file_system_is_restored_with_its_size_and_only_its_files(tmp_path: Path) -> None:
    Volume(tmp_path, is_shared=False).restore(file_system_bytes=8 << 20)
    store = LocalStore(str(tmp_path))
    assert os.listdir(store.path("pvc-1")) == ["image"]
    assert os.path.getsize(store.path("pvc-1", "image")) == 8 << 20
    try:
        store.make("pvc-1", 8 << 20, block=False, limited=True)
        assert os.listdir(store.mount_point("pvc-1", block=False)) == ["file"]
    finally:
        store.remove("pvc-1")
