"""Reads new pod log entries, and posts them in batches until each batch is accepted."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from actors import state_files
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.kubelet.shipping import records
from cluster.kubelet.shipping.posting import Sender, Target, repeat
from cluster.kubelet.shipping.records import Record, Source

_BATCH_BYTES_MAX, _FILE_BYTES_MAX = 1 << 20, 256 << 10
"""The limits per request and per file, so that a noisy container cannot delay the others."""


def target(config: Mapping[str, Any]) -> Target:
    """Parse the `ship_logs` setting. Raises ValueError."""
    return Target.of_config(config, "ship_logs", records.FORMATS, 1.0)


@dataclass(frozen=True)
class Batch:
    """A batch of log records.

    `sent` maps each log file's inode to its offset after this batch. `here` holds the inodes of all
    existing log files.
    """

    records: list[Record]
    sent: dict[int, int]
    here: frozenset[int]


class Shipper:
    def __init__(self, seams: Seams, target: Target, data_dir: str, node: str) -> None:
        self._clock, self._target, self._node = seams.clock, target, node
        self._folder = os.path.join(data_dir, "logs", "pods")
        self._positions = Positions.load(os.path.join(data_dir, "shipped.json"))
        self._sender = Sender(seams.network, target)
        self._tasks = Tasks(seams.clock)

    def start(self) -> None:
        sending = partial(repeat, self._clock, self.ship, self._target.period_s)
        self._tasks.keep("log shipping", sending)

    async def stop(self) -> None:
        await self._tasks.stop()

    async def ship(self) -> bool:
        """Send one batch, and return whether there was one. Raises OSError or TimeoutError."""
        batch = await asyncio.to_thread(read, self._folder, self._positions.sent)
        if batch.records:
            body = records.encode(batch.records, self._target.form, self._node)
            await self._sender.post(body, {"content-type": records.FORMATS[self._target.form]})
        if batch.sent:
            self._positions.keep(batch.sent, batch.here)
        return bool(batch.records)


def read(folder: str, sent: Mapping[int, int]) -> Batch:
    """Read the new, complete entries of all logs, within the size limits."""
    found: list[Record] = []
    now: dict[int, int] = {}
    here, left = set(), _BATCH_BYTES_MAX
    for path in log_files(folder):
        try:
            source = Source.of_path(path)
            with open(path, "rb") as file:
                status = os.fstat(file.fileno())
                inode = status.st_ino
                here.add(inode)
                at = sent.get(inode, 0)
                at = at if at <= status.st_size else 0  # The inode was reused for a new log.
                file.seek(at)
                data = file.read(min(left, _FILE_BYTES_MAX))
        except (ValueError, OSError):  # Not a pod log, or deleted with its pod.
            continue
        whole = data[: data.rfind(b"\n") + 1]
        if whole:
            found += records.parse(whole, source)
            now[inode] = at + len(whole)
            left -= len(whole)
    return Batch(found, now, frozenset(here))


# Tracks how much of each log file was sent, by inode because rotation renames files.


@dataclass
class Positions:
    """The offset up to which each log file has been sent, keyed by inode.

    The offsets are saved to disk after each accepted batch.
    """

    path: str
    sent: dict[int, int] = field(default_factory=dict)

    @classmethod
    def load(cls, path: str) -> Positions:
        saved = state_files.read_disposable_json(path, dict) or {}
        return cls(path, {int(inode): int(offset) for inode, offset in saved.items()})

    def keep(self, sent: dict[int, int], here: Iterable[int]) -> None:
        """Save new positions, and forget the files that no longer exist."""
        inodes = set(here)
        self.sent = {i: at for i, at in {**self.sent, **sent}.items() if i in inodes}
        state_files.write_disposable_json(
            self.path, {str(inode): at for inode, at in self.sent.items()}
        )


def log_files(folder: str) -> list[str]:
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
