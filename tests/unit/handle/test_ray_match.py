"""`exist_ok` never silently returns a cluster on another Ray. test_manual.py has a real case."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.handle import ray_match
from cluster.handle.commands import CommandFailed, Commands


def test_another_head_is_reported(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a/ray-head").write_text("127.0.0.1:6379")
    ray_match.check(Commands(str(tmp_path), "a", "127.0.0.1:6379"))
    assert not caplog.text
    ray_match.check(Commands(str(tmp_path), "a", "127.0.0.1:6380"))
    assert "at 127.0.0.1:6379, not on 127.0.0.1:6380" in caplog.text
    with pytest.raises(CommandFailed, match="not on a private Ray head"):
        ray_match.check(Commands(str(tmp_path), "a", ""))
