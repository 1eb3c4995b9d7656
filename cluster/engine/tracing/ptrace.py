"""The ptrace requests. All raise OSError, with ESRCH if the thread has been killed."""

from __future__ import annotations

import ctypes
import os

CONTINUE, DETACH, UNTIL_SYSCALL, LISTEN = 7, 17, 24, 0x4208
NEW_THREAD_EVENTS, EXEC_EVENT, SECCOMP_EVENT, STOP_EVENT = (1, 2, 3), 4, 7, 128
SYSCALL_SIGNAL = 0x85
ALL_THREADS = 0x40000000
"""The flag __WALL of waitpid."""
_POKE_TEXT, _GET_EVENT_MESSAGE, _GET_REGISTERS, _SET_REGISTERS = 4, 0x4201, 0x4204, 0x4205
_SEIZE, _GET_SIGNAL_MASK, _SET_SIGNAL_MASK = 0x4206, 0x420A, 0x420B
_OPTIONS = 0x10009F
"""Follow new threads, report exec and seccomp events, and kill the tracees if the tracer exits."""
_GENERAL_REGISTERS, _ARM_SYSTEM_CALL = 1, 0x404

IS_X86 = os.uname().machine == "x86_64"
# The indexes in `Registers`. A call's number is passed in one register, and may be kept in another.
ARGUMENTS = (14, 13, 12, 7, 9, 8) if IS_X86 else (0, 1, 2, 3, 4, 5)
RESULT, NUMBER, NEXT_NUMBER, COUNTER, STACK = (10, 15, 10, 16, 19) if IS_X86 else (0, 8, 8, 32, 31)
SYSCALL_INSTRUCTION = bytes.fromhex("0f05" if IS_X86 else "010000d4")

_Values, _Vector = ctypes.c_int64 * 34, ctypes.c_uint64 * 2
_ptrace = ctypes.CDLL(None, use_errno=True).ptrace
_ptrace.argtypes = ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p


def _request(request: int, thread: int, address: int, data: int) -> None:
    if _ptrace(request, thread, address, data) < 0:
        raise OSError(ctypes.get_errno(), f"ptrace: {os.strerror(ctypes.get_errno())}")


def seize(pid: int) -> None:
    _request(_SEIZE, pid, 0, _OPTIONS)


def resume(thread: int, request: int = CONTINUE, signal: int = 0) -> None:
    _request(request, thread, 0, signal)


def event_message(thread: int) -> int:
    message = ctypes.c_ulong()
    _request(_GET_EVENT_MESSAGE, thread, 0, ctypes.addressof(message))
    return message.value


def write_code(thread: int, address: int, word: bytes) -> None:
    _request(_POKE_TEXT, thread, address, int.from_bytes(word, "little"))


def swap_signal_mask(thread: int, mask: int) -> int:
    old, new = ctypes.c_uint64(), ctypes.c_uint64(mask)
    _request(_GET_SIGNAL_MASK, thread, 8, ctypes.addressof(old))
    _request(_SET_SIGNAL_MASK, thread, 8, ctypes.addressof(new))
    return old.value


class Registers:
    """A copy of the registers of a stopped thread."""

    def __init__(self, thread: int) -> None:
        self._thread, self.values = thread, _Values()
        self._vector = _Vector(ctypes.addressof(self.values))
        self._address = ctypes.addressof(self._vector)

    def load(self) -> None:
        self._vector[1] = ctypes.sizeof(_Values)
        _request(_GET_REGISTERS, self._thread, _GENERAL_REGISTERS, self._address)

    def store(self) -> None:
        _request(_SET_REGISTERS, self._thread, _GENERAL_REGISTERS, self._address)

    def skip_call(self, result: int) -> None:
        """Let the call that the thread is entering return `result` without being executed."""
        self.values[RESULT] = result
        if IS_X86:
            self.values[NUMBER] = -1
        else:
            number = ctypes.c_int(-1)
            vector = _Vector(ctypes.addressof(number), 4)
            _request(_SET_REGISTERS, self._thread, _ARM_SYSTEM_CALL, ctypes.addressof(vector))
        self.store()
