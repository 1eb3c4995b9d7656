"""A shared directory never passes for another one, and loses only what raykube has created."""

from __future__ import annotations

import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from actors import state_files
from cluster.engine import records
from cluster.kubelet.volumes.shared_directory import SharedDirectory
from cluster.machinery import shared_volumes
from cluster.machinery.shared_volumes import Location, Request


def create(path: Path, handle: str = "pvc-1") -> tuple[SharedDirectory, Location]:
    path.mkdir(exist_ok=True)
    directory = SharedDirectory(str(path))
    return directory, Location(handle, directory_id=directory.create(handle))


def test_nodes_that_race_agree_on_one_id_and_one_volume(tmp_path: Path) -> None:
    barrier = threading.Barrier(4)

    def create_at_once(_number: int) -> Location:
        barrier.wait()
        return create(tmp_path)[1]

    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(create_at_once, range(4)))) == 1
    assert sorted(os.listdir(tmp_path)) == [".raykube-id", "pvc-1"]


def test_a_volume_of_the_same_name_in_another_directory_is_neither_used_nor_deleted(
    tmp_path: Path,
) -> None:
    _, location = create(tmp_path / "one")
    other, own_location = create(tmp_path / "other")
    for action in (other.verify, other.delete):
        with pytest.raises(OSError, match="mount the same file system"):
            action(location)
    assert other.verify(own_location).is_dir()


def test_a_copy_from_before_the_volume_does_not_get_an_empty_one(tmp_path: Path) -> None:
    create(tmp_path / "one", "pvc-0")
    copy = SharedDirectory(str(shutil.copytree(tmp_path / "one", tmp_path / "copy")))
    _, location = create(tmp_path / "one")
    with pytest.raises(OSError, match="pvc-1 is missing"):
        copy.verify(location)


def test_a_lost_id_is_recovered_from_the_volumes(tmp_path: Path) -> None:
    directory, location = create(tmp_path)
    shutil.rmtree(tmp_path / ".raykube-id")
    assert directory.ensure_id() == location.directory_id


@pytest.mark.parametrize("handle", ["thesis", "link", "..", "../share/thesis", ""])
def test_the_users_own_files_are_neither_adopted_nor_deleted(tmp_path: Path, handle: str) -> None:
    directory, location = create(tmp_path / "share")
    (tmp_path / "share/thesis/data").mkdir(parents=True)
    (tmp_path / "share/link").symlink_to("pvc-1")
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(OSError, match=r"not created by raykube|is not one of"):
        directory.delete(Location(handle, directory_id=location.directory_id))
    with pytest.raises(OSError, match=r"incomplete|is not one of"):
        directory.create(handle)
    assert sorted(tmp_path.rglob("*")) == before


def test_an_interrupted_deletion_hides_the_volume_and_is_finished_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def crash(_path: str) -> None:
        raise OSError("killed")

    directory, location = create(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(records, "remove_tree", crash)
        with pytest.raises(OSError, match="killed"):
            directory.delete(location)
    with pytest.raises(OSError, match="missing"):
        directory.verify(location)
    for _ in range(2):
        directory.delete(location)
        assert os.listdir(tmp_path) == [".raykube-id"]


def test_malformed_requests_are_ignored() -> None:
    request = Request("create", Location("pvc-1"))
    texts = [request.encode(), "", "[]", '{"location": 1}', request.encode().replace("create", "x")]
    annotations = {f"{shared_volumes.REQUEST_PREFIX}{n}": text for n, text in enumerate(texts)}
    requests = shared_volumes.requests_of({"metadata": {"annotations": annotations}})
    assert list(requests.values()) == [request]


@pytest.mark.parametrize("path", ["share", "/share/../etc"])
def test_a_shared_directory_needs_a_plain_absolute_path(path: str) -> None:
    with pytest.raises(OSError, match="must be an absolute path"):
        SharedDirectory(path)


def test_a_file_system_that_is_not_mounted_is_not_taken_for_an_empty_one(tmp_path: Path) -> None:
    directory, location = create(tmp_path / "share")
    (tmp_path / "share").rename(tmp_path / "unmounted")
    for action in (directory.verify, directory.delete, lambda _: directory.ensure_id()):
        with pytest.raises(OSError, match="does not exist on this host"):
            action(location)


def test_only_pods_can_reach_the_files_of_a_new_volume(tmp_path: Path) -> None:
    create(tmp_path)
    names = ".raykube-id", "pvc-1", "pvc-1/data"
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in names] == [0o755, 0o700, 0o777]


def test_a_creation_and_a_deletion_are_on_disk_before_they_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    durable: dict[Path, list[str]] = {}
    monkeypatch.setattr(
        state_files, "sync", lambda path: durable.update({path: sorted(os.listdir(path))})
    )
    directory, location = create(tmp_path)
    assert durable[tmp_path] == [".raykube-id", "pvc-1"]
    assert [f"created-in-{location.directory_id}", "data"] in durable.values()
    directory.delete(location)
    assert durable[tmp_path] == [".raykube-id"]


def test_a_node_that_loses_the_race_for_the_id_uses_the_winners(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def win_meanwhile(_path: Path) -> None:
        (tmp_path / ".raykube-id").mkdir(exist_ok=True)
        (tmp_path / ".raykube-id/winner").touch()

    monkeypatch.setattr(state_files, "sync", win_meanwhile)
    assert SharedDirectory(str(tmp_path)).ensure_id() == "winner"
    assert os.listdir(tmp_path) == [".raykube-id"]


def test_a_volume_of_a_class_with_its_own_directory_is_not_sought_in_the_hosts() -> None:
    for named, expected in (("/nfs", "/nfs/pvc-1/data"), ("", "/host/pvc-1/data")):
        directory = SharedDirectory.of(Location("pvc-1", named), "/host")
        assert directory.data_path("pvc-1") == Path(expected)
    with pytest.raises(OSError, match="is not one of"):
        directory.data_path("../pvc-1")
