"""Copies files and directories between the caller and a container."""

from __future__ import annotations

import errno
import os
import shutil
import struct
import tempfile
import warnings
from dataclasses import replace
from pathlib import Path
from typing import IO

from cluster.handle import archives, process
from cluster.handle.errors import InfrastructureError
from cluster.handle.process import BoundedBuffer, Runner
from cluster.machinery.node_commands import ERRNO_BASE, Reason, Transfer
from cluster.machinery.status import ApiError

_SHELL_CODES_FROM = 126
"""A shell uses the codes from this one for missing programs and for signals."""
_MODE_AND_TIME = struct.Struct(">Hq")
"""Follows the type `F` at the start of a download. A shell sends the type `f` without it."""
_HEADER_BYTES = 1 + _MODE_AND_TIME.size


class _BoundedFile:
    """Keeps a container's huge or sparse files from filling the caller's disk."""

    def __init__(self, file: IO[bytes], limit_bytes: int | None) -> None:
        self._file = file
        if limit_bytes is None:  # The data is stored a second time when it is unpacked.
            limit_bytes = shutil.disk_usage(tempfile.gettempdir()).free // 2
        self._limit_bytes = process.checked_limit(limit_bytes)

    def write(self, data: bytes) -> int:
        if self._file.tell() + len(data) > self._limit_bytes + _HEADER_BYTES:
            raise process.OutputLimitExceeded(
                f"the download exceeds {self._limit_bytes} bytes: raise output_limit, whose "
                "default is half of the free space in TMPDIR"
            )
        return self._file.write(data)


async def run(
    runner: Runner,
    transfer: Transfer,
    timeout_s: float | None,
    stdin: IO[bytes] | None = None,
    stdout: process.Writer | None = None,
    user: str | int | None = None,
) -> None:
    """Run a transfer. Raises OSError or InfrastructureError."""
    spec = replace(process.spec_of((), None, "", user, timeout_s), transfer=transfer)
    failure = f"failed to {'write' if stdin else 'read'} {transfer.path} in pod {runner.target[0]}"
    stderr = BoundedBuffer()
    try:
        result = (await runner.run(spec, stdin, stdout or stderr, stderr)).result()
    except InfrastructureError:
        raise
    except ApiError as error:
        text = f"{failure}: {str(error).strip()}"
        if error.reason == Reason.NOT_RUNNING:
            text += "; only a running container has files, so keep its main command idle"
            text += " and its commands below the memory limit"
        raise OSError(text) from error
    notes = process.tail(stderr.getvalue())
    if result.reason == Reason.TIMED_OUT:
        raise TimeoutError(f"{failure} within {timeout_s:g} s")
    if result.reason == Reason.OUT_OF_MEMORY:
        raise OSError(f"{failure}: OOMKilled: the container has run out of memory")
    if result.code:
        raise _to_os_error(failure, result.code, notes)
    if notes:
        warnings.warn(f"while copying {transfer.path}: {notes}", stacklevel=1)


def _to_os_error(failure: str, code: int, notes: str) -> OSError:
    if ERRNO_BASE < code < _SHELL_CODES_FROM:
        number = code - ERRNO_BASE
        cause = notes.rpartition("\n")[2].removeprefix(f"[Errno {number}] ")
        return OSError(number, f"{failure}: {cause or os.strerror(number)}")
    # A transfer through the image's shell reports its errno only as text.
    for number in (errno.EACCES, errno.EISDIR, errno.ENOENT, errno.ENOTDIR):
        if notes.endswith(os.strerror(number)):
            return OSError(number, f"{failure}: {notes}")
    return OSError(f"{failure}: {notes or f'exit code {code}'}")


async def upload(
    runner: Runner, source: Path, destination: str, timeout_s: float | None, *, follow_links: bool
) -> None:
    if not source.is_dir():
        if destination.endswith("/"):  # The directory need not exist yet.
            destination += source.name
        status = source.stat()
        mode = status.st_mode & 0o777
        transfer = Transfer("upload", destination, source.name, mode, mtime_s=int(status.st_mtime))
        with await runner.session.offload(lambda: source.open("rb")) as file:
            await run(runner, transfer, timeout_s, stdin=file)
        return
    with tempfile.TemporaryFile() as archive:
        await runner.session.offload(
            lambda: archives.pack(source, archive, follow_links=follow_links)
        )
        archive.seek(0)
        await run(runner, Transfer("unpack", destination), timeout_s, stdin=archive)


async def download(
    runner: Runner,
    source: str,
    destination: str,
    timeout_s: float | None,
    *,
    follow_links: bool,
    output_limit: int | None,
) -> None:
    transfer = Transfer("download", source, follows_links=bool(follow_links))
    # A failed download must not replace an earlier copy.
    with tempfile.TemporaryFile() as received:
        await run(runner, transfer, timeout_s, stdout=_BoundedFile(received, output_limit))
        await runner.session.offload(lambda: _save(received, destination, Path(source).name))


def _save(received: IO[bytes], destination: str, name: str) -> None:
    received.seek(0)
    kind = received.read(1)
    path = Path(destination)
    if kind == b"d":
        archives.unpack(received, path)
        return
    if destination.endswith("/") or path.is_dir():
        path /= name
    header = received.read(_MODE_AND_TIME.size) if kind == b"F" else b""
    path.parent.mkdir(parents=True, exist_ok=True)
    # A device, a pipe or the target of a link keeps its own mode.
    is_regular = not path.is_symlink() and (path.is_file() or not path.exists())
    if is_regular and len(header) == _MODE_AND_TIME.size:
        archives.write_file(received, path, *_MODE_AND_TIME.unpack(header))
        return
    with path.open("wb") as file:
        shutil.copyfileobj(received, file)
