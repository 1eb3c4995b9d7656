"""Translates the paths of Unix sockets, and passes other sockets on to the address translator."""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import struct
import zlib

from cluster.engine.tracing.call_table import AT_FDCWD, Last
from cluster.engine.tracing.threads import Call, Handler, error
from cluster.engine.tracing.translated_view import TranslatedView
from cluster.engine.tracing.views import descriptor_path
from cluster.translation.seccomp_filter import MARK, MARK_ARGUMENT

_UNIX = struct.pack("H", socket.AF_UNIX)
_PATH_BYTES_MAX = 107
_ADDRESS_BYTES = 110


class SocketCalls:
    def __init__(self, view: TranslatedView, aliases: str) -> None:
        """`aliases` is a directory with a short path, for links to directories with long paths."""
        self._view, self._aliases = view, os.fsencode(aliases)

    def handlers(self) -> dict[str, Handler]:
        passing: dict[str, Handler] = dict.fromkeys(
            ("bind", "connect", "sendto"), self._pass_address
        )
        return passing | dict.fromkeys(("getsockname", "getpeername"), self._return_address)

    def _pass_address(self, call: Call) -> None:
        index = 4 if call.name == "sendto" else 1
        pointer, size = call.arguments[index], call.integer(index + 1)
        is_possible = pointer and len(_UNIX) <= size <= _ADDRESS_BYTES
        address = call.thread.read(pointer, size) if is_possible else b""
        if not address.startswith(_UNIX):
            if call.name != "sendto":
                call.replaced[MARK_ARGUMENT] = MARK
        elif path := _path_in(address):
            last = Last.ENTRY if call.name == "bind" else Last.FOLLOW
            target = self._view.resolve(call.thread, AT_FDCWD, path, last)
            if last is Last.ENTRY:
                self._view.check_entry(target)
            if target.is_translated:
                address = _UNIX + self._shorten(target.path)
                call.replaced |= {index: address, index + 1: len(address) + 1}

    def _shorten(self, path: bytes) -> bytes:
        if len(path) > _PATH_BYTES_MAX:
            directory, name = os.path.split(path)
            alias = b"%s/%x" % (self._aliases, zlib.crc32(directory))
            with contextlib.suppress(FileExistsError):
                os.symlink(directory, alias)
            path = alias + b"/" + name
            if len(path) > _PATH_BYTES_MAX or os.readlink(alias) != directory:
                raise error(errno.ENAMETOOLONG)
        return path

    def _return_address(self, call: Call) -> None:
        thread, (_, pointer, size_pointer, *_) = call.thread, call.arguments
        if not _is_unix(descriptor_path(thread, call.integer(0))):
            call.replaced[MARK_ARGUMENT] = MARK
            return
        (capacity,) = struct.unpack("I", thread.read(size_pointer, 4))
        # The host's path may not fit into the caller's buffer.
        buffer, size = call.push(bytes(_ADDRESS_BYTES)), call.push(struct.pack("I", _ADDRESS_BYTES))
        call.replaced |= {1: buffer, 2: size}

        def correct(_result: int) -> None:
            address = thread.read(buffer, thread.read(size, 1)[0])
            path = _path_in(address)
            if path.startswith(b"/") and (
                shown := self._view.shown_path(thread, os.path.realpath(path))
            ):
                address = _UNIX + shown[:_PATH_BYTES_MAX] + b"\0"
            thread.write(pointer, address[:capacity])
            thread.write(size_pointer, struct.pack("I", len(address)))

        call.on_success = correct


def _path_in(address: bytes) -> bytes:
    """Return a Unix socket's path, which is empty for an abstract or unnamed socket."""
    return address[len(_UNIX) :].partition(b"\0")[0]


def _is_unix(path: bytes) -> bool:
    try:
        return os.getxattr(path, "system.sockprotoname").startswith(b"UNIX")
    except OSError:
        return False
