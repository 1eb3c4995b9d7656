"""Continuously copies a container's output from the Docker daemon to a CRI log.

After a kubelet restart, timestamps identify the lines that were already copied.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator

from cluster.kubelet.runtimes.docker.engine import Engine
from cluster.kubelet.runtimes.docker.messages import time_of
from cluster.kubelet.runtimes.docker.streaming import STDERR, OutputReader

_LAST_SIZE_BYTES = 64 * 1024


class LogCopy:
    """Copies a container's output to a log file, and rotates the file from PATH to PATH.1."""

    def __init__(self, engine: Engine, size_bytes_max: int, files_max: int) -> None:
        self._engine = engine
        self._size_bytes_max, self._files_max = size_bytes_max, files_max

    async def run(self, container_id: str, path: str, *, tty: bool) -> None:
        """Copy until the container exits. Raises EngineError."""
        last = _last_stamp(path)
        query = {"follow": "1", "stdout": "1", "stderr": "1", "timestamps": "1"}
        if last:
            query["since"] = f"{time_of(last):.9f}"
        where = f"/containers/{container_id}/logs"
        async with self._engine.open("GET", where, query) as response:
            async for stream, line in _lines(OutputReader(response.chunk), tty=tty):
                stamp, _, text = line.partition(b" ")
                if stamp.decode() > last:
                    self._append(path, stamp, stream, text)

    def _append(self, path: str, stamp: bytes, stream: bytes, text: bytes) -> None:
        tag = b"F" if text.endswith(b"\n") else b"P"
        with open(path, "ab") as file:
            file.write(b" ".join([stamp, stream, tag, text.rstrip(b"\n")]) + b"\n")
            is_full = file.tell() >= self._size_bytes_max
        if is_full:
            self._shift(path)

    def _shift(self, path: str) -> None:
        for number in range(self._files_max - 2, -1, -1):
            with contextlib.suppress(FileNotFoundError):
                os.replace(f"{path}.{number}" if number else path, f"{path}.{number + 1}")


async def _lines(output: OutputReader, *, tty: bool) -> AsyncIterator[tuple[bytes, bytes]]:
    """Yield each log line as (stream name, timestamped text). Partial lines lack a newline."""
    if not tty:
        while (frame := await output.frame()) is not None:
            yield b"stderr" if frame[0] == STDERR else b"stdout", frame[1]
        return
    while line := await output.line():
        yield b"stdout", line


def _last_stamp(path: str) -> str:
    """Return the timestamp of the last line written, or "" if there is none."""
    for name in (path, f"{path}.1"):
        with contextlib.suppress(FileNotFoundError), open(name, "rb") as file:
            file.seek(max(0, os.stat(name).st_size - _LAST_SIZE_BYTES))
            lines = file.read().splitlines()
            if lines:
                return lines[-1].partition(b" ")[0].decode()
    return ""
