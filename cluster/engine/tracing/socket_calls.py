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

UNIX_FAMILY = struct.pack("H", socket.AF_UNIX)
_PATH_BYTES_MAX = 107
_ADDRESS_BYTES = 110
_HEADER_BYTES = 56
"""The size of `struct msghdr`."""
_RECIPIENT = struct.Struct("QI")
"""The first fields of the header: the address and its length."""
_SENT_BYTES = 4
"""The size of the count that follows each header of `sendmmsg`."""


class SocketCalls:
    def __init__(self, view: TranslatedView, aliases: str) -> None:
        """`aliases` is a directory with a short path, for links to directories with long paths."""
        self._view, self._aliases = view, os.fsencode(aliases)

    def handlers(self) -> dict[str, Handler]:
        passing: dict[str, Handler] = dict.fromkeys(
            ("bind", "connect", "sendto"), self._pass_address
        )
        passing |= dict.fromkeys(("sendmsg", "sendmmsg"), self._pass_message)
        return passing | dict.fromkeys(("getsockname", "getpeername"), self._return_address)

    def _pass_address(self, call: Call) -> None:
        index = 4 if call.name == "sendto" else 1
        address = _read_address(call, call.arguments[index], call.integer(index + 1))
        if not address.startswith(UNIX_FAMILY):
            if call.name != "sendto":
                call.replaced[MARK_ARGUMENT] = MARK
        elif translated := self._translate(call, address):
            call.replaced |= {index: translated, index + 1: len(translated) + 1}

    def _pass_message(self, call: Call) -> None:
        is_batch = call.name == "sendmmsg"
        if is_batch and not call.integer(2):
            return
        thread = call.thread
        header = thread.read(call.arguments[1], _HEADER_BYTES)
        address = _read_address(call, *_RECIPIENT.unpack_from(header))
        translated = self._translate(call, address) if address.startswith(UNIX_FAMILY) else b""
        if not translated:
            return
        recipient = _RECIPIENT.pack(call.push(translated), len(translated) + 1)
        copy = call.push(recipient + header[_RECIPIENT.size :] + bytes(_SENT_BYTES))
        call.replaced[1] = copy

        def report_sent_bytes(_result: int) -> None:
            sent = thread.read(copy + _HEADER_BYTES, _SENT_BYTES)
            thread.write(call.arguments[1] + _HEADER_BYTES, sent)

        if is_batch:  # The call may send fewer messages than it was given, so it sends the first.
            call.replaced[2] = 1
            call.on_success = report_sent_bytes

    def _translate(self, call: Call, address: bytes) -> bytes:
        """Return the host's address of a Unix socket, or b"" if the address needs no change."""
        if not (path := _path_in(address)):
            return b""
        last = Last.ENTRY if call.name == "bind" else Last.FOLLOW
        target = self._view.resolve(call.thread, AT_FDCWD, path, last)
        if last is Last.ENTRY:
            self._view.check_entry(target)
        return UNIX_FAMILY + self._shorten(target.path) if target.is_translated else b""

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
                address = UNIX_FAMILY + shown[:_PATH_BYTES_MAX] + b"\0"
            thread.write(pointer, address[:capacity])
            thread.write(size_pointer, struct.pack("I", len(address)))

        call.on_success = correct


def _read_address(call: Call, pointer: int, size: int) -> bytes:
    """Read a socket address, or return b"" if it cannot be that of a Unix socket."""
    is_possible = pointer and len(UNIX_FAMILY) <= size <= _ADDRESS_BYTES
    return call.thread.read(pointer, size) if is_possible else b""


def _path_in(address: bytes) -> bytes:
    """Return a Unix socket's path, which is empty for an abstract or unnamed socket."""
    return address[len(UNIX_FAMILY) :].partition(b"\0")[0]


def _is_unix(path: bytes) -> bool:
    try:
        return os.getxattr(path, "system.sockprotoname").startswith(b"UNIX")
    except OSError:
        return False
