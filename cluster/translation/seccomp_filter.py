"""Builds and installs the seccomp filter that sends socket calls to the translator.

A filter sees only a call's arguments, so the translator encodes a socket's type in its descriptor
number. Calls on Unix sockets must pass, because a notification would hide them from the tracer.
Calls such as `recvmsg` must be intercepted for UDP, but would slow down TCP.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import struct
from collections.abc import Iterator, Sequence

_WINDOW_ENDS = [1 << power for power in range(10, 17)]
"""The first window works with `select`. The others are for processes with many open files."""
UNIX_DESCRIPTORS = [range(end - 192, end - 128) for end in _WINDOW_ENDS]
UDP_DESCRIPTORS = [range(end - 128, end) for end in _WINDOW_ENDS]
MARK_ARGUMENT, MARK = 3, 0x52415961
"""A tracer sets this unused argument for sockets other than Unix sockets, whatever their number.

The kernel runs the filter again after the tracer has seen a call.
"""

_ARCHITECTURES = {"x86_64": (0, 0xC000003E, (102, 359)), "aarch64": (1, 0xC00000B7, (281,))}
"""The column in `_NUMBERS`, the audit number, and the calls that create sockets in 32-bit code."""
_NUMBERS = {
    "socket": (41, 198), "bind": (49, 200), "listen": (50, 201), "connect": (42, 203),
    "getsockname": (51, 204), "getpeername": (52, 205), "sendto": (44, 206), "recvfrom": (45, 207),
    "sendmsg": (46, 211), "recvmsg": (47, 212), "sendmmsg": (307, 269), "recvmmsg": (299, 243),
    "prctl": (157, 167), "seccomp": (317, 277), "io_uring_setup": (425, 425),
}  # fmt: skip
_LOAD, _EQUAL, _AT_LEAST, _RETURN = 0x20, 0x15, 0x35, 0x06
_ALLOW, _NOTIFY, _ERRNO = 0x7FFF0000, 0x7FC00000, 0x50000
_PR_SET_DUMPABLE, _PR_SET_NO_NEW_PRIVS = 4, 38
_SET_MODE_FILTER, _SPEC_ALLOW, _NEW_LISTENER, _WAIT_KILLABLE_RECV = 1, 4, 8, 32
INET_ADDRESS_BYTES = 16, 24, 28
_UNIX_ADDRESS_BYTES_MAX = 110
_libc = ctypes.CDLL(None, use_errno=True)

_Line = str | tuple[int, int, str, str]
"""A label, or an operation with its operand and the labels to jump to if true and if false."""


def _architecture() -> tuple[int, int, Sequence[int]]:
    if (name := os.uname().machine) not in _ARCHITECTURES:
        raise OSError(errno.ENOSYS, f"the architecture {name} is not supported")
    return _ARCHITECTURES[name]


def call_numbers() -> dict[str, int]:
    column = _architecture()[0]
    return {name: numbers[column] for name, numbers in _NUMBERS.items()}


def program(other_calls: Sequence[int], *, is_traced: bool) -> bytes:
    return _assemble([*_dispatch(other_calls, is_traced), *_checks()])


def install(other_calls: Sequence[int], *, is_traced: bool) -> int:
    """Install the filter in the calling thread, and return its listener. Raises OSError."""
    _libc.prctl(*map(ctypes.c_ulong, (_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)))
    return install_listener(program(other_calls, is_traced=is_traced))


def install_listener(code: bytes) -> int:
    """Install any filter, and return its listener. This needs CAP_SYS_ADMIN or no_new_privs."""
    buffer = ctypes.create_string_buffer(code)
    header = struct.pack("HP", len(code) // 8, ctypes.addressof(buffer))
    listener = _set_filter(_WAIT_KILLABLE_RECV if can_defer_signals() else 0, header)
    if listener < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"failed to install a seccomp listener: {os.strerror(number)}")
    return listener


def can_defer_signals() -> bool:
    """Return whether signals can wait until a received call has its response, as of Linux 5.19."""
    # The kernel checks the flags before it finds that the program is missing.
    return _set_filter(_WAIT_KILLABLE_RECV, None) < 0 and ctypes.get_errno() == errno.EFAULT


def _set_filter(flags: int, header: bytes | None) -> int:
    words = call_numbers()["seccomp"], _SET_MODE_FILTER, _NEW_LISTENER | _SPEC_ALLOW | flags
    return int(_libc.syscall(*map(ctypes.c_long, words), header))


def _dispatch(other_calls: Sequence[int], is_traced: bool) -> Iterator[_Line]:
    _, audit_number, calls_of_32_bits = _architecture()
    yield from (_load(4), (_EQUAL, audit_number, "native", ""), _load(0))
    yield from _jump_if(calls_of_32_bits, "unsupported")
    yield from (_return(_ALLOW), "native", _load(0))
    yield from _jump_if(other_calls, "notify")
    numbers = call_numbers()
    for label, names in {
        "if marked": ["bind", "connect", "getsockname", "getpeername"] if is_traced else [],
        "socket": ["socket"],
        "address": ["bind", "connect"],
        "unless unix": ["listen", "getsockname", "getpeername"],
        "optional address": ["sendto", "recvfrom"],
        "if udp": ["sendmsg", "recvmsg", "sendmmsg", "recvmmsg"],
        "prctl": ["prctl"],
        "unsupported": ["io_uring_setup"],  # Its operations would bypass the filter.
    }.items():
        yield from _jump_if([numbers[name] for name in names], label)
    yield _return(_ALLOW)


def _checks() -> Iterator[_Line]:
    yield from ("if marked", _argument(MARK_ARGUMENT), (_EQUAL, MARK, "notify", "allow"))
    yield from ("socket", _argument(0))
    yield from _jump_if((socket.AF_INET, socket.AF_INET6, socket.AF_UNIX), "notify")
    yield _return(_ALLOW)
    # The length identifies most Unix sockets that have been moved to another descriptor.
    yield from ("address", _argument(2), *_jump_if(INET_ADDRESS_BYTES, "unless unix"))
    yield _AT_LEAST, _UNIX_ADDRESS_BYTES_MAX + 1, "unless unix", "allow"
    yield from ("optional address", _argument(4), (_EQUAL, 0, "", "unless unix"))
    yield from (_argument(4, high=True), (_EQUAL, 0, "allow", ""))
    yield from ("unless unix", *_jump_by_descriptor(UNIX_DESCRIPTORS, "allow", "notify"))
    yield from ("if udp", *_jump_by_descriptor(UDP_DESCRIPTORS, "notify", "allow"))
    # The translator could not read the memory of a process that is not dumpable.
    yield from ("prctl", _argument(0), (_EQUAL, _PR_SET_DUMPABLE, "", "allow"))
    yield from (_argument(1), (_EQUAL, 0, "", "allow"), _return(_ERRNO))
    yield from ("unsupported", _return(_ERRNO | errno.ENOSYS))
    yield from ("allow", _return(_ALLOW), "notify", _return(_NOTIFY))


def _jump_by_descriptor(windows: Sequence[range], inside: str, outside: str) -> Iterator[_Line]:
    yield _argument(0)
    for window in windows:
        yield _AT_LEAST, window.start, "", outside
        yield _AT_LEAST, window.stop, outside if window is windows[-1] else "", inside


def _jump_if(values: Sequence[int], label: str) -> list[_Line]:
    return [(_EQUAL, value, label, "") for value in values]


def _argument(index: int, *, high: bool = False) -> _Line:
    return _load(16 + 8 * index + 4 * high)


def _load(offset: int) -> _Line:
    return _LOAD, offset, "", ""


def _return(action: int) -> _Line:
    return _RETURN, action, "", ""


def _assemble(lines: Sequence[_Line]) -> bytes:
    labels: dict[str, int] = {}
    instructions: list[tuple[int, int, str, str]] = []
    for line in lines:
        if isinstance(line, str):
            labels[line] = len(instructions)
        else:
            instructions.append(line)
    code = b""
    for following, (operation, operand, *targets) in enumerate(instructions, 1):
        jumps = [labels[target] - following if target else 0 for target in targets]
        code += struct.pack("HBBI", operation, *jumps, operand)
    return code
