"""A container's files can be removed whatever modes the container gave them."""

from __future__ import annotations

import os
import resource
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import capabilities

REMOVE = "import sys; from cluster.engine import records; records.remove_tree(sys.argv[1])"


def _remove_as_owner(tree: Path, open_files: int = 1024) -> None:
    # prlimit refuses a soft limit above the hard limit.
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    open_files = min(open_files, hard_limit)
    command = ["prlimit", f"--nofile={open_files}:", sys.executable, "-c", REMOVE, str(tree)]
    if capabilities.has("chown"):  # Root's capabilities would override the modes.
        command = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", *command]
    subprocess.run(command, check=True)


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
    _remove_as_owner(tree)
    assert list(tmp_path.iterdir()) == [kept]
    assert kept.stat().st_mode & 0o777 == 0o400
    assert tmp_path.stat().st_mode & 0o777 == 0o750


@pytest.fixture
def deep_tree(tmp_path: Path) -> Iterator[Path]:
    tree = tmp_path / "tree"
    yield tree
    if tree.exists():  # pytest's own cleanup would fail for the same reason as the test.
        subprocess.run(["chmod", "-R", "u+rwx", tree], check=True)
        subprocess.run(["rm", "-rf", tree], check=True)


@pytest.mark.parametrize(("mode", "open_files"), [(0o700, 64), (0o000, 64), (0o500, 4000)])
def test_removing_a_very_deep_tree_changes_no_linked_file(
    tmp_path: Path, deep_tree: Path, mode: int, open_files: int
) -> None:
    kept = tmp_path / "kept"
    kept.touch(0o400)
    deep_tree.mkdir()
    parent = os.open(deep_tree, os.O_RDONLY)
    for _ in range(2500):  # This exceeds both Python's recursion limit and PATH_MAX.
        os.mkdir("d", dir_fd=parent)
        child = os.open("d", os.O_RDONLY, dir_fd=parent)
        os.close(parent)
        parent = child
    os.link(kept, "hard-link", dst_dir_fd=parent)
    os.fchmod(parent, mode)
    os.close(parent)
    _remove_as_owner(deep_tree, open_files)
    assert list(tmp_path.iterdir()) == [kept]
    assert kept.stat().st_mode & 0o777 == 0o400


def test_removing_a_link_leaves_its_target_unchanged(tmp_path: Path) -> None:
    target = tmp_path / "target"
    target.mkdir(0o750)
    (target / "file").touch(0o400)
    link = tmp_path / "link"
    link.symlink_to(target)
    _remove_as_owner(link)
    assert list(tmp_path.iterdir()) == [target]
    assert (target / "file").stat().st_mode & 0o777 == 0o400
