"""Removing files from the real file system."""

import contextlib
import os
import threading

import pytest

from actors.seams.disk import FREE_STEP_BYTES, LARGE_FILE_BYTES, SystemDisk


def test_removing_a_large_file_does_not_wait_until_its_blocks_are_freed(tmp_path, monkeypatch):
    file = tmp_path / "snapshot"
    file.write_bytes(bytes(LARGE_FILE_BYTES))
    inode, close = file.stat().st_ino, os.close
    may_free, freed = threading.Event(), threading.Event()

    def slow_close(descriptor):
        is_removed_file = os.fstat(descriptor).st_ino == inode
        if is_removed_file:
            may_free.wait(60)
        close(descriptor)
        if is_removed_file:
            freed.set()

    monkeypatch.setattr(os, "close", slow_close)
    SystemDisk().remove(str(file))
    assert not file.exists()
    assert not freed.is_set()
    may_free.set()
    assert freed.wait(60)


def test_removing_a_link_keeps_its_target(tmp_path):
    target, link = tmp_path / "target", tmp_path / "link"
    target.write_text("kept")
    link.symlink_to(target)
    SystemDisk().remove(str(link))
    assert os.listdir(tmp_path) == ["target"]
    with pytest.raises(FileNotFoundError):
        SystemDisk().remove(str(link))


@pytest.mark.parametrize("user", ["reader", "hard link", None])
def test_a_removed_file_shrinks_in_steps_unless_it_is_in_use(tmp_path, monkeypatch, user):
    file, sizes = tmp_path / "snapshot", []
    file.write_bytes(bytes(LARGE_FILE_BYTES))
    _wait_until_freed()
    monkeypatch.setattr(os, "ftruncate", lambda descriptor, size: sizes.append(size))
    if user == "hard link":
        os.link(file, tmp_path / "copy")
    with file.open("rb") if user == "reader" else contextlib.nullcontext():
        SystemDisk().remove(str(file))
        _wait_until_freed()
    assert sizes == ([] if user else [FREE_STEP_BYTES, 0])


def _wait_until_freed():
    for thread in threading.enumerate():
        if thread.name == "free-file":
            thread.join(60)
