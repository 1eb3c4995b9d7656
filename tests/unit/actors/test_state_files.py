"""Durable and disposable files, and what their readers make of damage."""

import os
from pathlib import Path

import pytest

from actors import state_files
from actors.state_files import DamagedFile

damages = pytest.mark.parametrize("content", [None, b"", bytes(20), b'{"a": ', b"7", b"\xff"])


def damage(path: Path | str, content: bytes | None) -> None:
    if content is None:
        os.unlink(path)
    else:
        Path(path).write_bytes(content)


@damages
def test_an_unreadable_disposable_file_is_absent(tmp_path: Path, content: bytes | None) -> None:
    state_files.write_disposable_json(path := tmp_path / "file", {"a": 1})
    assert state_files.read_disposable_json(path, dict) == {"a": 1}
    damage(path, content)
    assert state_files.read_disposable_json(path, dict) is None


@damages
def test_a_record_is_read_from_its_spare_until_that_is_damaged_too(
    tmp_path: Path, content: bytes | None, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "record"
    for value in (1, 2):
        state_files.write_record(path, {"a": value})
    damage(path, content)
    assert state_files.read_record(path, dict, "a remedy") == {"a": 2}
    assert str(path) in caplog.text

    damage(state_files.spare_of(path), b"")
    with pytest.raises(DamagedFile, match=f"{path} is (missing|damaged).*: a remedy"):
        state_files.read_record(path, dict, "a remedy")
    assert state_files.salvage_record(path, dict) is None


def test_a_removed_record_is_absent(tmp_path: Path) -> None:
    state_files.write_record(tmp_path / "record", [])
    state_files.remove_record(tmp_path / "record")
    assert state_files.read_record(tmp_path / "record", list, "") is None
    assert not os.listdir(tmp_path)


def test_a_write_that_cannot_be_synced_changes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError("no space")

    state_files.write_durable(path := tmp_path / "file", b"old")
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="no space"):
        state_files.write_durable(path, b"new")
    assert (os.listdir(tmp_path), path.read_bytes()) == (["file"], b"old")
    assert path.stat().st_mode & 0o777 == 0o600
