"""The ptrace requests with which `id_emulation` changes the results of system calls.

All functions raise OSError, with ESRCH if the thread has been killed.
"""

from __future__ import annotations

import ctypes
import os
import struct

from cluster.kubelet.runtimes.helpers import linux

CONTINUE, DETACH, UNTIL_SYSCALL_EXIT, LISTEN = 7, 17, 24, 0x4208
NEW_THREAD_EVENTS, EXEC_EVENT, SECCOMP_EVENT, STOP_EVENT = (1, 2, 3), 4, 7, 128
SYSCALL_SIGNAL = 0x85
ALL_THREADS = 0x40000000
"""The flag __WALL of waitpid."""
_GET_EVENT_MESSAGE, _GET_REGISTERS, _SET_REGISTERS = 0x4201, 0x4204, 0x4205
_SEIZE, _GET_SYSCALL_INFO = 0x4206, 0x420E
_OPTIONS = 0x10009F
"""Follow new threads, report exec and seccomp events, and kill the tracees if the tracer exits."""
_GENERAL_REGISTERS = 1
_PTRACE, _READ_MEMORY, _WRITE_MEMORY, _RESULT_REGISTER = (
    (101, 310, 311, 10) if os.uname().machine == "x86_64" else (117, 270, 271, 0)
)
_SYSCALL_INFO = struct.Struct("24x7Q")
_Vector = ctypes.c_uint64 * 2


def seize(pid: int) -> None:
    linux.syscall(_PTRACE, _SEIZE, pid, 0, _OPTIONS)


def resume(thread: int, request: int = CONTINUE, signal: int = 0) -> None:
    linux.syscall(_PTRACE, request, thread, 0, signal)


def event_message(thread: int) -> int:
    message = ctypes.c_ulong()
    linux.syscall(_PTRACE, _GET_EVENT_MESSAGE, thread, 0, ctypes.byref(message))
    return message.value


def system_call(thread: int) -> tuple[int, ...]:
    """Return the number and the six arguments of the call that caused a seccomp event."""
    info = ctypes.create_string_buffer(_SYSCALL_INFO.size)
    linux.syscall(_PTRACE, _GET_SYSCALL_INFO, thread, len(info), info)
    return _SYSCALL_INFO.unpack(info)


class Registers:
    """The registers of a thread that is stopped at the exit of a system call."""

    def __init__(self, thread: int) -> None:
        self._thread, self._values = thread, (ctypes.c_int64 * 34)()
        self._vector = _Vector(ctypes.addressof(self._values), ctypes.sizeof(self._values))
        linux.syscall(_PTRACE, _GET_REGISTERS, thread, _GENERAL_REGISTERS, self._vector)
        self.result: int = self._values[_RESULT_REGISTER]

    def set_result(self, result: int) -> None:
        if result != self.result:
            self._values[_RESULT_REGISTER] = result
            linux.syscall(_PTRACE, _SET_REGISTERS, self._thread, _GENERAL_REGISTERS, self._vector)


def read_ids(thread: int, address: int, count: int) -> tuple[int, ...]:
    ids = (ctypes.c_uint32 * count)()
    _copy(_READ_MEMORY, thread, address, ids)
    return tuple(ids)


def write_ids(thread: int, address: int, *ids: int) -> None:
    _copy(_WRITE_MEMORY, thread, address, (ctypes.c_uint32 * len(ids))(*ids))


def _copy(call: int, thread: int, address: int, ids: ctypes.Array[ctypes.c_uint32]) -> None:
    size = ctypes.sizeof(ids)
    local, remote = _Vector(ctypes.addressof(ids), size), _Vector(address, size)
    linux.syscall(call, thread, local, 1, remote, 1, 0)
