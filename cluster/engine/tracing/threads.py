"""The tracer's records of processes, threads and intercepted calls."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterator

from cluster.engine.tracing import ptrace
from cluster.engine.tracing.credentials import Credentials

PATH_BYTES_MAX = 4096
_USUAL_PATH_BYTES = 256
_OPEN_MEMORIES_MAX = 256
_SLOT_BYTES, _SLOTS = 16 << 10, 512
SCRATCH_BYTES = 2 * _SLOTS * _SLOT_BYTES
"""The memory for replaced arguments in each process. The stack of a goroutine has no room for them.

Each running call has a slot, and the second half is for argument lists that exceed a slot. The
first slot holds the program's name.
"""
_free_slots = list(range(_SLOTS - 1, 0, -1))
_memories: dict[Process, int] = {}


def error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class Process:
    def __init__(self, pid: int, scratch: int = 0, program: bytes = b"", root: bytes = b"") -> None:
        self.pid, self.scratch = pid, scratch
        self.program = program
        """The executable's path on the host, if paths are translated."""
        self.root = root
        """The container's directory that the process has entered with chroot, or b""."""
        self.has_read_only_cwd = False
        """Whether the working directory was entered through a read-only mount."""

    def close_memory(self) -> None:
        if self in _memories:
            os.close(_memories.pop(self))


class Thread:
    def __init__(self, thread_id: int, process: Process, credentials: Credentials) -> None:
        self.id, self.process, self.credentials = thread_id, process, credentials
        self.registers = ptrace.Registers(thread_id)
        self.call: Call | None = None
        """The call whose return the tracer waits for."""
        self.loading: Iterator[None] | None = None
        """Continues to load a program at each of the thread's system call stops."""

    def read(self, address: int, size: int) -> bytes:
        if len(data := self.read_up_to(address, size)) < size:
            raise error(errno.EFAULT)
        return data

    def read_up_to(self, address: int, size: int) -> bytes:
        try:
            return os.pread(self._memory(), size, address)
        except OSError:
            raise error(errno.EFAULT) from None

    def read_string(self, address: int) -> bytes:
        for size in (_USUAL_PATH_BYTES, PATH_BYTES_MAX):
            text, terminator, _ = self.read_up_to(address, size).partition(b"\0")
            if terminator:
                return text
        raise error(errno.ENAMETOOLONG)

    def write(self, address: int, data: bytes) -> None:
        try:
            os.pwrite(self._memory(), data, address)
        except OSError:
            raise error(errno.EFAULT) from None

    def _memory(self) -> int:
        if self.process not in _memories:
            if len(_memories) >= _OPEN_MEMORIES_MAX:
                next(iter(_memories)).close_memory()
            _memories[self.process] = os.open(b"%d/mem" % self.id, os.O_RDWR)
        return _memories[self.process]


class Call:
    """A system call that a thread is entering."""

    def __init__(self, thread: Thread, name: str) -> None:
        values = thread.registers.values
        self.thread, self.name = thread, name
        self.arguments: list[int] = [values[index] for index in ptrace.ARGUMENTS]
        self.replaced: dict[int, int | bytes] = {}
        """The arguments that the kernel gets instead. Bytes are passed as a terminated string."""
        self.on_success: Callable[[int], int | None] | None = None
        """Gets the kernel's result, and may return another result."""
        self.on_exec: Callable[[Thread], None] | None = None
        self._slot = self._used_bytes = 0

    def integer(self, index: int) -> int:
        """Return a signed 32-bit argument. The upper half of its register is undefined."""
        return (self.arguments[index] + 0x80000000 & 0xFFFFFFFF) - 0x80000000

    def push(self, data: bytes) -> int:
        """Copy data and a terminator into the process for this call, and return the address."""
        if not self._slot:
            if not _free_slots:
                raise error(errno.ENOMEM)
            self._slot = _free_slots.pop()
        size = len(data) + 8 & ~7
        if self._used_bytes + size <= _SLOT_BYTES:
            offset = self._slot * _SLOT_BYTES + self._used_bytes
            self._used_bytes += size
        elif size <= SCRATCH_BYTES // 2:
            offset = SCRATCH_BYTES // 2
        else:
            raise error(errno.E2BIG)
        address = self.thread.process.scratch + offset
        self.thread.write(address, data + b"\0")
        return address

    def replace_arguments(self) -> None:
        values = [self.push(v) if isinstance(v, bytes) else v for v in self.replaced.values()]
        for index, value in zip(self.replaced, values, strict=True):
            self.thread.registers.values[ptrace.ARGUMENTS[index]] = value
        self.thread.registers.store()

    def finish(self) -> None:
        """Handle the call's return. Programs expect the registers of the arguments unchanged."""
        registers = self.thread.registers
        registers.load()
        result = kernel_result = registers.values[ptrace.RESULT]
        if self.on_success is not None and result >= 0:
            try:
                replacement = self.on_success(result)
                result = result if replacement is None else replacement
            except OSError:  # The call has taken effect, so it must not appear to have failed.
                pass
        if self.replaced or result != kernel_result:
            for index in self.replaced:
                registers.values[ptrace.ARGUMENTS[index]] = self.arguments[index]
            registers.values[ptrace.RESULT] = result
            registers.store()

    def release(self) -> None:
        if self._slot:
            _free_slots.append(self._slot)
        self._slot, self.thread.call = 0, None
        self.on_success = None  # It refers to this call, and would keep it in memory.


Handler = Callable[[Call], int | None]
"""Returns a call's result, or None to let the kernel execute it. OSError fails the call."""
