"""Reads containers' CRI logs, with tail, since, timestamps, limit and follow."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from typing import BinaryIO

from actors.seams import Clock
from cluster.machinery import meta

_BLOCK_SIZE_BYTES = 64 * 1024
_POLL_S = 0.05
_GENERATIONS_MAX = 16


@dataclass(frozen=True)
class LogOptions:
    """The options of a log request, equivalent to PodLogOptions.

    `since_s` is a Unix time. `stream` is "stdout", "stderr", or "" for both.
    """

    follow: bool = False
    tail_lines: int | None = None
    since_s: float | None = None
    timestamps: bool = False
    limit_bytes: int | None = None
    stream: str = ""


def text_of(entry: bytes, options: LogOptions, *, starts_line: bool = True) -> bytes:
    """Format one CRI log entry for output, or return b"" if it is filtered out or malformed.

    A long line is split over several entries, and only the first entry gets a timestamp.
    """
    parts = entry.rstrip(b"\n").split(b" ", 3)
    if len(parts) != 4:
        return b""
    stamp, stream, tag, text = parts
    if options.stream and stream != options.stream.encode():
        return b""
    if options.since_s is not None and time_of(stamp) < options.since_s:
        return b""
    if tag == b"F":
        text += b"\n"
    return stamp + b" " + text if options.timestamps and starts_line else text


class _Lines:
    """Tracks, for each stream, whether the next entry starts a line."""

    def __init__(self, options: LogOptions) -> None:
        self._options = options
        self._within: set[bytes] = set()

    def text_of(self, entry: bytes) -> bytes:
        parts = entry.split(b" ", 3)
        if len(parts) != 4:
            return b""
        text = text_of(entry, self._options, starts_line=parts[1] not in self._within)
        (self._within.discard if parts[2] == b"F" else self._within.add)(parts[1])
        return text


def time_of(stamp: bytes) -> float:
    whole, _, fraction = stamp.decode().rstrip("Z").partition(".")
    return meta.parse_time(whole + "Z") + float(f"0.{fraction or 0}")


def tail_offset(path: str, lines: int) -> int:
    """Return the file offset at which the last `lines` complete lines of a CRI log begin."""
    with open(path, "rb") as file:
        position = file.seek(0, os.SEEK_END)
        data = b""
        while position > 0:
            step = min(_BLOCK_SIZE_BYTES, position)
            position -= step
            file.seek(position)
            data = file.read(step) + data
            offset = _offset_of_last(data, lines, whole=position == 0)
            if offset is not None:
                return position + offset
    return 0


def _offset_of_last(data: bytes, lines: int, *, whole: bool) -> int | None:
    """Return the offset of the last `lines` lines in `data`, or None if more data is needed."""
    entries = data.splitlines(keepends=True)
    known = entries if whole else entries[1:]
    offset, found = len(data), 0
    for index in range(len(known) - 1, -1, -1):
        if _ends_line(known[index]) or index == len(known) - 1:
            found += 1
            if found > lines:
                return offset
        offset -= len(known[index])
    return 0 if whole else None


def _ends_line(entry: bytes) -> bool:
    parts = entry.split(b" ", 3)
    return len(parts) > 2 and parts[2] == b"F"


async def read(
    path: str, options: LogOptions, clock: Clock, is_running: Callable[[], bool]
) -> AsyncIterator[bytes]:
    """Yield the text of a container's log. Raises FileNotFoundError if there is no log.

    With the `follow` option, continue until the container has exited and all output has been read.
    """
    left, shown = options.limit_bytes, _Lines(options)
    async for entries in _entries(path, options, clock, is_running):
        chunk = b"".join(shown.text_of(entry) for entry in entries)
        if left is not None:
            chunk = chunk[:left]
            left -= len(chunk)
        if chunk:
            yield chunk
        if left == 0:
            return


async def _entries(
    path: str, options: LogOptions, clock: Clock, is_running: Callable[[], bool]
) -> AsyncIterator[list[bytes]]:
    offset = 0 if options.tail_lines is None else tail_offset(path, options.tail_lines)
    file = _open(path)
    try:
        file.seek(offset)
        rest = b""
        while True:
            running = options.follow and is_running()
            newer = _newer(path, file.fileno()) if options.follow else None
            while data := file.read(_BLOCK_SIZE_BYTES):
                *lines, rest = (rest + data).split(b"\n")
                yield lines
                await asyncio.sleep(0)
            if newer is not None:
                file.close()
                file = newer
            elif running:
                await clock.sleep(_POLL_S)
            else:
                return
    finally:
        file.close()


def _open(path: str) -> BinaryIO:
    return open(path, "rb")


def _newer(path: str, descriptor: int) -> BinaryIO | None:
    """Open the log file that succeeded `descriptor` in a rotation, or return None if none has.

    The file is opened immediately because it may be renamed again. A rotated file receives no more
    writes, so a caller that calls this function and then finishes reading the old file misses
    nothing.
    """
    own = os.fstat(descriptor).st_ino
    newer: BinaryIO | None = None
    gap = False
    for name in _generations(path):
        try:
            file = _open(name)
        except FileNotFoundError:
            gap = True
            continue
        is_own = os.fstat(file.fileno()).st_ino == own
        discarded = file if is_own else newer
        if discarded is not None:
            discarded.close()
        if is_own:
            return None if gap else newer  # A gap means that a rotation is in progress.
        newer = file
    return newer  # The files in between were deleted.


def _generations(path: str) -> Iterator[str]:
    """Yield the paths of the log and its rotated files, newest first."""
    yield path
    for number in range(1, _GENERATIONS_MAX):
        yield f"{path}.{number}"


def last_text(path: str, lines: int, size_bytes_max: int) -> str:
    """Return the end of a log for a termination message, or "" if there is none."""
    try:
        with open(path, "rb") as file:
            file.seek(tail_offset(path, lines))
            data = file.read()
    except FileNotFoundError:
        return ""
    text = b"".join(text_of(entry, LogOptions()) for entry in data.splitlines())
    return text[-size_bytes_max:].decode(errors="replace")
