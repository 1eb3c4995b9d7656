"""Tracks how much of each log file was sent, by inode because rotation renames files."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from dataclasses import dataclass, field

from cluster.kubelet.runtimes.helpers.bundle import write_json


@dataclass
class Positions:
    """The bytes `sent` by inode. They are saved to a file after each accepted batch."""

    path: str
    sent: dict[int, int] = field(default_factory=dict)

    @classmethod
    def load(cls, path: str) -> Positions:
        try:
            with open(path, encoding="utf-8") as file:
                return cls(path, {int(inode): int(at) for inode, at in json.load(file).items()})
        except (FileNotFoundError, ValueError):
            return cls(path)

    def keep(self, sent: dict[int, int], here: Iterable[int]) -> None:
        """Save new positions, and forget the files that no longer exist."""
        inodes = set(here)
        self.sent = {i: at for i, at in {**self.sent, **sent}.items() if i in inodes}
        write_json(self.path, {str(inode): at for inode, at in self.sent.items()})


def files(folder: str) -> list[str]:
    """Return all pod log files, including rotated ones, oldest first per container."""
    found = []
    for base, _, names in os.walk(folder):
        found += [os.path.join(base, name) for name in names if ".log" in name]
    return sorted(found, key=_age)


def _age(path: str) -> tuple[str, int, int]:
    """Return a sort key that orders `0.log.2`, `0.log.1`, `0.log`, `1.log`."""
    folder, name = os.path.split(path)
    attempt, _, generation = name.partition(".log")
    number = generation.lstrip(".")
    return (
        folder,
        int(attempt) if attempt.isdigit() else 0,
        -int(number) if number.isdigit() else 0,
    )
