"""Copies files to and from the standard streams, so that an image needs neither `sh` nor `tar`.

The code runs in place of a program, in a process that has the container's root, user and
restrictions. It must load nothing from that root. Each line on stderr is a warning or the error.
"""

from __future__ import annotations

import contextlib
import errno
import importlib
import os
import stat
from collections.abc import Callable
from typing import IO, TYPE_CHECKING, NoReturn

from cluster.engine.executors.bundle import Json
from cluster.engine.system.tree_archives import CHUNK_BYTES, copy, pack

if TYPE_CHECKING:
    import tarfile

Symlink = Callable[[str, str], None]
_STDIN, _STDOUT, _STDERR = 0, 1, 2
_ERRNO_BASE = 64
"""As in `machinery.node_commands`, which is too large to import into every shim."""


def preload(transfer: Json) -> None:
    """Import the modules of a transfer, which is impossible inside the container."""
    if transfer["kind"] in ("download", "unpack"):
        importlib.import_module("tarfile")


def run(transfer: Json, symlink: Symlink) -> NoReturn:
    """Run a `node_commands.Transfer`, and exit."""
    code = 1
    try:
        with open(_STDIN, "rb") as stdin, open(_STDOUT, "wb", CHUNK_BYTES) as stdout:
            _dispatch(transfer, stdin, stdout, symlink)
        code = 0
    except Exception as error:
        _report(str(error))
        if isinstance(error, OSError) and error.errno and error.errno < _ERRNO_BASE:
            code = _ERRNO_BASE + error.errno
    finally:
        os._exit(code)


def _dispatch(transfer: Json, stdin: IO[bytes], stdout: IO[bytes], symlink: Symlink) -> None:
    path = transfer["path"] or "."
    match transfer["kind"]:
        case "read":
            _read(path, stdout)
        case "write":
            _write(path, stdin)
        case "upload":
            if os.path.isdir(path):
                path = os.path.join(path, transfer["name"])
            _write(path, stdin, transfer["mode"])
            if transfer["mtime_s"] and os.path.isfile(path):
                with contextlib.suppress(PermissionError):  # `_write` has reported the owner.
                    os.utime(path, (transfer["mtime_s"], transfer["mtime_s"]))
        case "unpack":
            _unpack(path, stdin, symlink)
        case "download" if os.path.isdir(path):
            stdout.write(b"d")
            pack(path, stdout, _report, follows_links=transfer["follows_links"])
        case "download":
            status = os.stat(path)
            if not stat.S_ISREG(status.st_mode):  # It may block, or have no end.
                raise OSError(errno.EINVAL, "neither a regular file nor a directory", path)
            stdout.write(b"F")
            stdout.write(stat.S_IMODE(status.st_mode).to_bytes(2))
            stdout.write(int(status.st_mtime).to_bytes(8, signed=True))
            _read(path, stdout)


def _report(text: str) -> None:
    os.write(_STDERR, f"{text}\n".encode(errors="replace"))


def _read(path: str, stdout: IO[bytes]) -> None:
    with open(path, "rb") as file:
        # A log may grow faster than the client reads. Pipes and the files in /proc have no size.
        if size_bytes := os.fstat(file.fileno()).st_size:
            copy(file, stdout, size_bytes)
        else:
            copy(file, stdout)


def _write(path: str, source: IO[bytes], mode: int | None = None) -> None:
    parent = os.path.dirname(path)
    if parent and not os.path.exists(parent):
        os.makedirs(parent, exist_ok=True)
    with open(path, "wb") as file:
        if mode is not None and stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            try:
                os.fchmod(file.fileno(), mode & 0o777)
            except PermissionError:
                _report(f"kept the mode of {path!r}, which belongs to another user")
        copy(source, file)


def _unpack(directory: str, stdin: IO[bytes], symlink: Symlink) -> None:
    """Extract the caller's own archive. The caller may write wherever this process can."""
    import tarfile

    os.makedirs(directory, exist_ok=True)
    modes = {}
    with tarfile.open(fileobj=stdin, mode="r|", bufsize=CHUNK_BYTES // 4) as archive:
        while member := archive.next():
            path = os.path.join(directory, member.name)
            if not member.isdir():
                _extract(archive, member, path, symlink)
            elif not os.path.isdir(path):
                os.mkdir(path, 0o700)
                modes[path] = member.mode
            # The index of members would count towards the container's memory limit.
            archive.members.clear()  # type: ignore[attr-defined]
    for path in reversed(modes):  # A read-only directory must get its files first.
        os.chmod(path, modes[path])


def _extract(
    archive: tarfile.TarFile, member: tarfile.TarInfo, path: str, symlink: Symlink
) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)  # An earlier copy may be read-only, running or a link.
    if member.issym():
        symlink(member.linkname, path)
    elif content := archive.extractfile(member):
        _write(path, content, member.mode)
        os.utime(path, (member.mtime, member.mtime))
