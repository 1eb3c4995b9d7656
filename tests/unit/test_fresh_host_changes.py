"""The comparison of a system's files reports every change outside the allowed paths."""

from __future__ import annotations

from pathlib import Path

from fresh_host import changes


def test_only_changes_outside_the_allowed_paths_are_reported(tmp_path: Path) -> None:
    allowed = ["/home/.cache/raykube"]
    for name in ("kept", "edited", "removed"):
        (tmp_path / name).write_text("old")
    (tmp_path / "home").mkdir(mode=0o700)
    before = changes.snapshot(tmp_path, allowed)

    (tmp_path / "edited").write_text("longer")
    (tmp_path / "removed").unlink()
    (tmp_path / "home").chmod(0o755)
    (tmp_path / "home/.cache/raykube/pip").mkdir(parents=True)
    (tmp_path / "home/.cache/uv/wheels").mkdir(parents=True)

    assert changes.differences(before, changes.snapshot(tmp_path, allowed), allowed) == [
        "changed /edited",
        "changed /home",
        "created /home/.cache/uv",
        "deleted /removed",
    ]
