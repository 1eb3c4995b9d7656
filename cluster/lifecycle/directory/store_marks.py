"""Lets members notice that all of `store/` was replaced by an older copy during a stop.

Each member records in `store/MEMBER.committed` how far its log must reach. An older copy of the
directory would bring older records with it, so a stopped cluster keeps them outside too.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from actors import state_files

_PATTERN = "*.committed"


def save(folder: str) -> None:
    for mark in Path(folder, "store").glob(_PATTERN):
        with contextlib.suppress(OSError):  # A full disk must not prevent a stop.
            if not (copy := Path(folder, mark.name)).exists():  # A stop can be repeated.
                state_files.write_durable(copy, mark.read_bytes())


def restore(folder: str) -> None:
    for copy in Path(folder).glob(_PATTERN):
        if (content := copy.read_bytes()).strip(b"\0"):
            state_files.write_durable(Path(folder, "store", copy.name), content)
        copy.unlink()
