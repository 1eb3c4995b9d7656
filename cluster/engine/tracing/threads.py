"""The tracer's records of processes, threads and intercepted calls."""

from __future__ import annotations

import _thread
import errno
import os
import struct
from collections.abc import Callable, Iterator

from cluster.engine.tracing import ptrace
from cluster.engine.tracing.credentials import Credentials

PATH_BYTES_MAX = 4096
_USUAL_BYTES = 256
_OPEN_MEMORIES_MAX = 256
_SLOT_BYTES, _SLOTS = 16 << 10, 512
SCRATCH_BYTES = 2 * _SLOTS * _SLOT_BYTES
"""The memory for replaced arguments in each process. The stack of a goroutine has no room for them.

Each running call has a slot, and the second half is for argument lists that exceed a slot. The
first slot holds the program's name.
"""
_free_slots = list(range(_SLOTS - 1, 0, -1))
_with_open_memory: dict[Process, None] = {}
"""The processes whose memory is open, the oldest first."""
_memory_lock = _thread.allocate_lock()


def error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class _Memory(int):
    """The descriptor of a process's memory, which stays open while any thread has a reference.

    A number that was closed earlier could be reused for the memory of another process.
    """

    def __del__(self) -> None:
        os.close(self)


class Process:
    def __init__(self, pid: int, scratch: int = 0, program: bytes = b"", root: bytes = b"") -> None:
        self.pid, self.scratch = pid, scratch
        self.program = program
        """The executable's path on the host, if paths are translated."""
        self.root = root
        """The container's directory that the process has entered with chroot, or b""."""
        self.has_read_only_cwd = False
        """Whether the working directory was entered through a read-only mount."""
        self.memory: _Memory | None = None
        self._has_exited = False

    def open_memory(self, thread_id: int) -> _Memory:
        with _memory_lock:
            if self._has_exited:  # After an exec, the same ID leads to another program's memory.
                raise error(errno.ESRCH)
            if len(_with_open_memory) >= _OPEN_MEMORIES_MAX:
                next(iter(_with_open_memory))._release_memory()
            self.memory = _Memory(os.open(b"%d/mem" % thread_id, os.O_RDWR))
            _with_open_memory[self] = None
            return self.memory

    def on_exit(self) -> None:
        with _memory_lock:
            self._has_exited = True
            self._release_memory()

    def _release_memory(self) -> None:
        self.memory = None
        _with_open_memory.pop(self, None)


class Thread:
    def __init__(self, thread_id: int, process: Process, credentials: Credentials) -> None:
        self.id, self.process, self.credentials = thread_id, process, credentials
        self.registers = ptrace.Registers(thread_id)
        self.call: Call | None = None
        """The call whose return the tracer waits for."""
        self.loading: Iterator[None] | None = None
        """Continues to load a program at each of the thread's system call stops."""
        self.is_handed_over = False
        """Whether the thread's next stop is for `handover`."""
        self.last_result = 0
        """The result of the last call that the tracer has followed, until a signal handler runs."""

    def read(self, address: int, size: int) -> bytes:
        if len(data := self.read_up_to(address, size)) < size:
            raise error(errno.EFAULT)
        return data

    def read_up_to(self, address: int, size: int) -> bytes:
        try:
            return os.pread(self.process.memory or self.process.open_memory(self.id), size, address)
        except OSError:
            raise error(errno.EFAULT) from None

    def read_string(self, address: int) -> bytes:
        process = self.process
        try:  # Nearly every call has a path, so this avoids the call of `read_up_to`.
            data = os.pread(process.memory or process.open_memory(self.id), _USUAL_BYTES, address)
        except OSError:
            raise error(errno.EFAULT) from None
        text, terminator, _ = data.partition(b"\0")
        if not terminator:
            text, terminator, _ = self.read_up_to(address, PATH_BYTES_MAX).partition(b"\0")
        if not terminator:
            raise error(errno.ENAMETOOLONG)
        return text

    def write(self, address: int, data: bytes | memoryview) -> None:
        try:
            os.pwrite(self.process.memory or self.process.open_memory(self.id), data, address)
        except OSError:
            raise error(errno.EFAULT) from None


class Call:
    """A system call that a thread is entering."""

    on_success: Callable[[int], int | None] | None = None
    """Gets the kernel's result, and may return another result."""
    on_exit: Callable[[], None] | None = None
    """Runs when the call is over, even if it has failed or its thread was killed."""
    on_exec: Callable[[Thread], None] | None = None
    notification = 0
    """The call's ID, if the listener has received it."""
    _slot = _used_bytes = 0

    def __init__(self, thread: Thread, name: str, arguments: tuple[int, ...]) -> None:
        self.thread = thread
        self.name = name
        self.arguments = arguments
        self.replaced: dict[int, int | bytes] = {}
        """The arguments that the kernel gets instead. Bytes are passed as a terminated string."""

    def run(self, handler: Handler) -> int | None:
        """Return the handler's result, with a failure as a negative error number."""
        try:
            return handler(self)
        except OSError as failure:
            return -(failure.errno or errno.EIO)
        except (ValueError, OverflowError, struct.error):  # Python rejected an argument.
            return -errno.EINVAL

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
        registers = self.thread.registers
        try:
            for index, value in self.replaced.items():
                number = self.push(value) if isinstance(value, bytes) else value
                registers.values[ptrace.ARGUMENTS[index]] = number
        except OSError:
            registers.load()  # The failed call must return with its own arguments.
            raise
        registers.store()

    def correct(self, result: int) -> int:
        """Return the result that the thread gets instead of the kernel's."""
        on_success = self.on_success
        if on_success is None or result < 0:
            return result
        try:
            replacement = on_success(result)
        except OSError:  # The call has taken effect, so it must not appear to have failed.
            return result
        return result if replacement is None else replacement

    def finish(self, result: int) -> None:
        """Return from the call. Programs expect the registers of the arguments unchanged."""
        registers = self.thread.registers
        if self.replaced or result != registers.values[ptrace.RESULT]:
            for index in self.replaced:
                registers.values[ptrace.ARGUMENTS[index]] = self.arguments[index]
            registers.values[ptrace.RESULT] = result
            registers.store()

    def release(self) -> None:
        if self.on_exit is not None:
            self.on_exit()
        if self._slot:
            _free_slots.append(self._slot)
        self._slot, self.thread.call = 0, None
        self.on_success = None  # It refers to this call, and would keep it in memory.


Handler = Callable[[Call], int | None]
"""Returns a call's result, or None to let the kernel execute it. OSError fails the call."""
