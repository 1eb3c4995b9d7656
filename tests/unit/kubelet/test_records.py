"""A container's files can be removed whatever modes the container gave them."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

import capabilities

REMOVE = "import sys; from cluster.engine import records; records.remove_tree(sys.argv[1])"


@pytest.mark.parametrize("mode", [0o000, 0o300, 0o400, 0o500, 0o644], ids=oct)
def test_a_tree_with_inaccessible_directories_is_removed(tmp_path: Path, mode: int) -> None:
    tree = tmp_path / "tree"
    kept = tmp_path / "kept"
    kept.touch(0o400)
    tmp_path.chmod(0o750)
    directories = [tree, tree / "outer", tree / "outer/inner"]
    for directory in directories:
        directory.mkdir()
        (directory / "file").touch()
        (directory / "link").symlink_to(kept)
        (directory / "hard-link").hardlink_to(kept)
    for directory in reversed(directories):
        directory.chmod(mode)
    command = [sys.executable, "-c", REMOVE, str(tree)]
    if capabilities.has("chown"):  # Root's capabilities would override the modes.
        command = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", *command]
    subprocess.run(command, check=True)
    assert list(tmp_path.iterdir()) == [kept]
    assert kept.stat().st_mode & 0o777 == 0o400
    assert tmp_path.stat().st_mode & 0o777 == 0o750
