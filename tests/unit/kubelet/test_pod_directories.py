"""A pod's linked directories can be removed by two threads at once."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.engine.sandboxes import pod_directories


@pytest.mark.parametrize(("module", "check"), [(os, "lstat"), (os.path, "islink")])
def test_a_link_may_disappear_after_it_was_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, module: object, check: str
) -> None:
    link = tmp_path / "link"
    directory = tmp_path / "directory"
    directory.mkdir()
    link.symlink_to(directory)
    original = getattr(module, check)

    def check_and_let_another_thread_remove(path: str) -> object:
        monkeypatch.undo()
        result = original(path)
        pod_directories.remove_linked(str(link))
        return result

    monkeypatch.setattr(module, check, check_and_let_another_thread_remove)
    pod_directories.remove_linked(str(link))
    assert list(tmp_path.iterdir()) == []
