"""The marks of a stopped cluster outlast a replacement of `store/` by an older copy."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.lifecycle.directory import store_marks


@pytest.fixture
def mark(tmp_path: Path) -> Path:
    (tmp_path / "store").mkdir()
    mark = tmp_path / "store/store-0.committed"
    mark.write_bytes(b"newer")
    store_marks.save(str(tmp_path))
    mark.write_bytes(b"older")
    return mark


def test_the_mark_of_the_first_stop_returns_once(tmp_path: Path, mark: Path) -> None:
    store_marks.save(str(tmp_path))
    store_marks.restore(str(tmp_path))
    assert mark.read_bytes() == b"newer"
    assert not (tmp_path / mark.name).exists()


def test_a_copy_that_a_power_cut_has_emptied_is_ignored(tmp_path: Path, mark: Path) -> None:
    (tmp_path / mark.name).write_bytes(bytes(5))
    store_marks.restore(str(tmp_path))
    assert mark.read_bytes() == b"older"
