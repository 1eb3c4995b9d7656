"""The progress of the images that a node is downloading or unpacking."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from cluster.machinery.image_names import Reference


class Phase(StrEnum):
    ASKING = "asking other nodes"
    WAITING = "waiting for another node's download"
    DOWNLOADING = "downloading"
    UNPACKING = "unpacking"


@dataclass(eq=False)
class Transfer:
    name: Reference
    phase: Phase
    total_bytes: int = 0
    done_bytes: int = 0

    def advance(self, size_bytes: int) -> None:
        self.done_bytes += size_bytes

    def __str__(self) -> str:
        if not self.total_bytes:
            return self.phase
        done_bytes = min(self.done_bytes, self.total_bytes)
        return f"{self.phase}, {done_bytes / 1e6:.0f} of {self.total_bytes / 1e6:.0f} MB"


class Transfers:
    def __init__(self) -> None:
        self._running: list[Transfer] = []

    @contextlib.contextmanager
    def track(self, transfer: Transfer) -> Iterator[Transfer]:
        self._running.append(transfer)
        try:
            yield transfer
        finally:
            self._running.remove(transfer)

    def find(self, name: Reference) -> Transfer | None:
        for each in self._running:
            if each.name.name == name.name and name.wanted in (each.name.digest, each.name.tag):
                return each
        return None
