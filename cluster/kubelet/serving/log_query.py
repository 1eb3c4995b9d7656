"""Serves node service logs at `GET /logs/?query=SERVICE`, like upstream's NodeLogQuery.

The kubelet's own log is its process's log file. Other services are looked up in the host's journal,
and then among the node's log files.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import re
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from logging.handlers import RotatingFileHandler

from cluster.kubelet.serving import log_files
from cluster.kubelet.serving.http_server import Response, once
from cluster.machinery import regex

TAIL_LINES_MAX, SERVICES_MAX = 100_000, 4
_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9:_.\\@-]{0,255}")
_PIECE_BYTES = 1 << 16
_TEXT = "text/plain; charset=utf-8"


@dataclass(frozen=True)
class Query:
    """A log query. Times are wall times. `boot` is 0 for this boot and -1 for the previous one."""

    services: Sequence[str] = ()
    file: str = ""
    since_s: float | None = None
    until_s: float | None = None
    tail_lines: int | None = None
    pattern: str = ""
    boot: int | None = None


def parse(values: Mapping[str, Sequence[str]]) -> Query:
    """Parse query parameters. Raises ValueError."""
    asked = [each for each in values.get("query") or () if each.strip()]
    last = {name: given[-1] for name, given in values.items() if given and given[-1]}
    files = [each for each in asked if "/" in each]
    if files and len(asked) > 1:
        raise ValueError("query: one file, or services")
    if files and last.keys() - {"query"}:
        raise ValueError("query: cannot specify file with options")
    if not asked or len(asked) > SERVICES_MAX:
        raise ValueError(f"query: expected 1 to {SERVICES_MAX} services")
    if wrong := [each for each in asked if not files and not _NAME.fullmatch(each)]:
        raise ValueError(f"query: {wrong[0]!r} is not a valid service name")
    found = Query(
        services=() if files else asked,
        file=files[0] if files else "",
        since_s=_time(last, "sinceTime"),
        until_s=_time(last, "untilTime"),
        tail_lines=int(last["tailLines"]) if "tailLines" in last else None,
        pattern=last.get("pattern", ""),
        boot=int(last["boot"]) if "boot" in last else None,
    )
    _check(found)
    return found


def _time(values: Mapping[str, str], name: str) -> float | None:
    return datetime.fromisoformat(values[name]).timestamp() if name in values else None


def _check(query: Query) -> None:
    if query.tail_lines is not None and not 0 <= query.tail_lines <= TAIL_LINES_MAX:
        raise ValueError(f"tailLines: must be between 0 and {TAIL_LINES_MAX}, inclusive")
    if query.boot is not None and query.boot > 0:
        raise ValueError("boot: must be less than 1")
    if (query.since_s or 0.0) > (query.until_s or math.inf):
        raise ValueError("untilTime: must be after `sinceTime`")
    regex.compile(query.pattern)


async def answer(folder: str, values: Mapping[str, Sequence[str]]) -> Response:
    """Respond to a query. `folder` holds the node's log files."""
    try:
        query = parse(values)
    except ValueError as error:
        return Response(400, once(f"{error}\n".encode()))
    if query.file:
        return log_files.answer(folder, log_files.PREFIX + query.file.lstrip("/"))
    if query.services == ["kubelet"] and (own := _own_log()):
        return Response(200, _chosen(own, query), _TEXT)
    journal = _journal(query)
    first = await anext(journal, b"")
    if first:
        return Response(200, _joined(first, journal), _TEXT)
    for path in _paths(query.services):
        if (found := log_files.answer(folder, log_files.PREFIX + path)).status == 200:
            return found
    return Response(404, once(f"no log of {', '.join(query.services)} on this node\n".encode()))


def _paths(services: Sequence[str]) -> list[str]:
    name = services[0]
    return [f"{name}.log", f"{name}/{name}.log"] if len(services) == 1 else []


def _own_log() -> str:
    """Return the path of this process's log file, or "" if it has none."""
    handlers = logging.getLogger().handlers
    files = [h.baseFilename for h in handlers if isinstance(h, RotatingFileHandler)]
    return files[0] if files else ""


async def _chosen(path: str, query: Query) -> AsyncIterator[bytes]:
    lines = await asyncio.to_thread(_read, path, query)
    for start in range(0, len(lines), 1000):
        yield b"".join(lines[start : start + 1000])


def _read(path: str, query: Query) -> list[bytes]:
    with open(path, "rb") as file:
        return list(deque(select(file, query), query.tail_lines))


def select(lines: Iterable[bytes], query: Query) -> Iterator[bytes]:
    """Yield the log lines that match a query.

    A line without a timestamp is treated as a continuation of the previous line.
    """
    since, until = _stamp(query.since_s), _stamp(query.until_s)
    wanted, is_in_time = regex.compile(query.pattern), since is None
    for line in lines:
        if (stamp := line[:19])[:4].isdigit():
            is_in_time = (since or stamp) <= stamp <= (until or stamp)
        if is_in_time and wanted.search(line.decode(errors="replace")):
            yield line


def _stamp(at_s: float | None) -> bytes | None:
    return None if at_s is None else time.strftime("%FT%T", time.localtime(at_s)).encode()


def arguments(query: Query) -> list[str]:
    """Return the journalctl arguments for a query."""
    found = ["--utc", "--no-pager", "--quiet", "--output=short-precise"]
    found += [f"--unit={name}" for name in query.services]
    for name, at_s in (("since", query.since_s), ("until", query.until_s)):
        found += [f"--{name}=@{int(at_s)}"] if at_s is not None else []
    found += [f"--lines={query.tail_lines}"] if query.tail_lines is not None else []
    found += [f"--grep={query.pattern}"] if query.pattern else []
    return found + ([f"--boot={query.boot}"] if query.boot is not None else [])


async def _journal(query: Query) -> AsyncGenerator[bytes]:
    """Yield the journal's output, or nothing if there is no journal."""
    command = ["journalctl", *arguments(query)]
    quiet = asyncio.subprocess.DEVNULL
    try:
        process = await asyncio.create_subprocess_exec(
            *command, stdin=quiet, stdout=asyncio.subprocess.PIPE, stderr=quiet, env=_ENVIRONMENT
        )
    except FileNotFoundError:
        return
    assert process.stdout is not None
    try:
        while piece := await process.stdout.read(_PIECE_BYTES):
            yield piece
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


_ENVIRONMENT = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C.UTF-8"}


async def _joined(first: bytes, rest: AsyncGenerator[bytes]) -> AsyncIterator[bytes]:
    async with contextlib.aclosing(rest):
        yield first
        async for piece in rest:
            yield piece
