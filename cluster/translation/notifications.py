"""A system call that waits for the translator, as described in seccomp_unotify(2)."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import socket
import struct
import sys
from collections.abc import Callable, Generator
from typing import NamedTuple, TypeVar

from actors import process_files
from cluster.translation import sockets
from cluster.translation.addresses import Address

RECEIVE, SEND, _ID_VALID, _ADD_DESCRIPTOR = 0xC0502100, 0xC0182101, 0x40082102, 0x40182103
_SET_FLAGS, _SYNC_WAKE_UP = 0x40082104, 1
NOTIFICATION = struct.Struct("QI4xi12x6q")
"""A notification's ID, thread and call number, and then the call's arguments."""
RESPONSE = struct.Struct("QqiI")
"""A notification's ID, and then the call's result, its negative error number and flags."""
_UNSIGNED_ARGUMENTS = struct.Struct("32x6Q")
_ADDITION = struct.Struct("QIIII")
NOTIFICATION_BYTES = NOTIFICATION.size
CONTINUE, _SET_DESCRIPTOR = 1, 1
_ERESTARTSYS = 512


class Wait(NamedTuple):
    """Suspends a handler until a descriptor has these poll events, or for a short time."""

    descriptor: int
    events: int


T = TypeVar("T")
Steps = Generator[Wait, None, T]
Result = int | None
"""A call's return value, or None to let the kernel execute the call."""
Handler = Callable[["Call"], Result]


def wake_on_callers_cpu(listener: int, *, is_enabled: bool = True) -> None:
    with contextlib.suppress(OSError):  # This optimization needs Linux 6.6.
        fcntl.ioctl(listener, _SET_FLAGS, _SYNC_WAKE_UP if is_enabled else 0)


def receive(listener: int) -> bytes:
    """Return the next notification. Raises OSError if its thread has been interrupted."""
    return fcntl.ioctl(listener, RECEIVE, bytes(NOTIFICATION_BYTES))


def add_descriptor(
    listener: int, call_id: int, source: int, flags: int, number: int | None = None
) -> int:
    """Copy a descriptor into a caller, and return its number. Raises OSError.

    The kernel can send the response in the same step. But if this process is stopped or frozen
    during that step, the caller gets the result 0 without a descriptor.
    """
    mode = 0 if number is None else _SET_DESCRIPTOR
    request = bytearray(_ADDITION.pack(call_id, mode, source, number or 0, flags))
    number_in_caller: int = fcntl.ioctl(listener, _ADD_DESCRIPTOR, request)
    return number_in_caller


class Call:
    def __init__(self, listener: int, notification: bytes) -> None:
        fields: tuple[int, ...] = NOTIFICATION.unpack(notification)
        self._id, self.thread, self.number = fields[:3]
        self.arguments: tuple[int, ...] = _UNSIGNED_ARGUMENTS.unpack(notification)
        self._listener, self._memory = listener, -1
        self._pending_signals = 0

    def integer(self, index: int) -> int:
        """Return a 32-bit argument. The upper half of its register is undefined."""
        return self.arguments[index] & 0xFFFFFFFF

    def path(self, descriptor: int | None = None) -> str:
        """Return the path of a descriptor of the caller, by default the call's first argument."""
        return f"/proc/{self.thread}/fd/{self.integer(0) if descriptor is None else descriptor}"

    def respond(self, result: Result, error: int = 0) -> None:
        if self._memory >= 0:
            os.close(self._memory)
        flags = CONTINUE if result is None else 0
        response = RESPONSE.pack(self._id, result or 0, -error, flags)
        with contextlib.suppress(FileNotFoundError):  # The caller was killed.
            fcntl.ioctl(self._listener, SEND, bytearray(response))

    def add_descriptor(self, source: int, flags: int, number: int | None = None) -> int:
        """Copy a descriptor into the caller, by default to the lowest free number."""
        return add_descriptor(self._listener, self._id, source, flags, number)

    def check_waiting(self) -> None:
        """Raise OSError if the caller no longer waits for this call."""
        fcntl.ioctl(self._listener, _ID_VALID, bytearray(self._id.to_bytes(8, sys.byteorder)))

    def check_signals(self) -> None:
        """Raise OSError if a signal should interrupt this call. The kernel defers such signals."""
        self.check_waiting()
        status = process_files.read_status(f"/proc/{self.thread}/status")
        unblocked = ~int(status[b"SigBlk"], 16)
        shared = int(status[b"ShdPnd"], 16) & unblocked
        if int(status[b"SigPnd"], 16) & unblocked or (shared and int(status[b"Threads"]) == 1):
            raise sockets.error(_ERESTARTSYS)
        # ERESTARTSYS would reach the program if the kernel has chosen another thread.
        if shared & self._pending_signals:
            raise sockets.error(errno.EINTR)
        self._pending_signals = shared

    def _open_memory(self) -> int:
        if self._memory < 0:
            self._memory = os.open(f"/proc/{self.thread}/mem", os.O_RDWR)
            self.check_waiting()  # The thread ID could have been reused.
        return self._memory

    def read(self, pointer: int, size: int) -> bytes:
        memory = self._open_memory()
        try:
            data = os.pread(memory, size, pointer)
        except (OSError, OverflowError):
            raise sockets.error(errno.EFAULT) from None
        if len(data) < size:
            raise sockets.error(errno.EFAULT)
        return data

    def write(self, pointer: int, data: bytes) -> None:
        memory = self._open_memory()
        with contextlib.suppress(OSError, OverflowError):
            if os.pwrite(memory, data, pointer) == len(data):
                return
        raise sockets.error(errno.EFAULT)

    def read_address(self, pointer: int, size: int) -> Address | None:
        """Read a socket address, or return None if it is not an IP address."""
        data = self.read(pointer, min(size, 24))
        family, port = int.from_bytes(data[:2], "little"), int.from_bytes(data[2:4], "big")
        if family == socket.AF_INET and size >= 16:
            return socket.inet_ntoa(data[4:8]), port
        if family == socket.AF_INET6 and size >= 24:
            return sockets.unmapped((socket.inet_ntop(family, data[8:]), port))
        return None

    def write_address(self, pointer: int, size_pointer: int, family: int, address: Address) -> None:
        host, port = sockets.for_family(family, address)
        layout = "!H4s8x" if family == socket.AF_INET else "!H4x16s4x"
        data = struct.pack("H", family) + struct.pack(layout, port, socket.inet_pton(family, host))
        (size,) = struct.unpack("I", self.read(size_pointer, 4))
        self.write(pointer, data[:size])
        self.write(size_pointer, struct.pack("I", len(data)))
