"""Retention never deletes a backup in favour of a worse one."""

from __future__ import annotations

import asyncio
import random

import pytest

from actors.simulation.disk import MemoryDisk
from raftstore.backup import retention
from raftstore.backup.file import Origin
from raftstore.backup.saving import save, streamed
from raftstore.state import ReplicatedState

ORIGINS = {
    "good": Origin("a", has_quorum=True),
    "alone": Origin("a", has_quorum=False),
    "other": Origin("b", has_quorum=True),
    "legacy": None,
    "emptied": Origin("a", has_quorum=True),
}


@pytest.mark.parametrize(
    ("taken", "kept"),
    [
        ("good-2 good-3 good-4 good-5", "good-4 good-5"),
        ("good-2-a good-2-b good-2-c", "good-2-b good-2-c"),
        ("good-2 good-3 alone-4 alone-5 alone-6", "good-2 good-3 alone-5 alone-6"),
        ("good-2 alone-3 alone-4 good-5", "good-2 alone-4 good-5"),
        ("good-2 alone-3 good-4 good-5", "good-4 good-5"),
        ("alone-9 alone-2 alone-3 alone-4", "alone-9 alone-3 alone-4"),
        ("good-2 good-3 other-4 other-5 other-6", "good-2 good-3 other-5 other-6"),
        ("good-8 good-9 good-2 good-3 good-4 good-5", "good-8 good-9 good-2 good-4 good-5"),
        ("good-5 good-2 good-6 good-7 good-8", "good-5 good-2 good-7 good-8"),
        ("legacy-2 good-3 good-4 good-5", "legacy-2 good-4 good-5"),
        ("good-2 emptied-3 good-4", "good-2 emptied-3 good-4"),
    ],
)
def test_a_backup_expires_only_after_two_that_are_as_good(taken: str, kept: str) -> None:
    """Each backup is named after its origin and its revision."""
    disk, paths = MemoryDisk(random.Random(0)), []
    disk.make_folder("/backups")
    for name in taken.split():
        kind, revision, *_ = name.split("-")
        head, _ = ReplicatedState().cut()
        head[:2] = int(revision), int(revision)
        paths.append(f"/backups/{name}")
        asyncio.run(save(disk, paths[-1], streamed([head]), ORIGINS[kind]))
        if kind == "emptied":
            disk.open(paths[-1]).truncate(0)
        expired = retention.expired(disk, paths, keep=2)
        paths = [path for path in paths if path not in expired]
    assert paths == [f"/backups/{name}" for name in kept.split()]
