"""Commands that access an NFS server time out, and their child processes are killed."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from patience import eventually, seconds

from actors import process_files
from cluster import nfs


def test_a_command_that_hangs_is_killed_with_its_children(tmp_path: Path) -> None:
    script = f"sleep 1000 & echo $! > {tmp_path}/child; wait"
    with pytest.raises(TimeoutError, match="did not respond within 1 s"):
        asyncio.run(nfs.run("sh", "-c", script, timeout_s=1))
    child = int((tmp_path / "child").read_text())
    eventually(lambda: not _runs(child), "the child ends")


def _runs(pid: int) -> bool:
    try:
        return not process_files.stat(pid).is_zombie
    except (FileNotFoundError, ProcessLookupError):
        return False


def test_the_stderr_of_a_command_becomes_the_error() -> None:
    with pytest.raises(OSError, match=r"^no such export$"):
        asyncio.run(nfs.run("sh", "-c", "echo no such export >&2; exit 32", timeout_s=seconds()))
