"""Turns a notified call into a ptrace stop, for the few paths that a thread must use itself.

The tracer interrupts the thread, and the listener makes the call restart. Before it does, the
tracer marks an argument, so that the listener's filter lets the call pass to the tracer's.
"""

from __future__ import annotations

import _thread
import contextlib
import ctypes
import signal
from collections.abc import Sequence
from queue import SimpleQueue

from cluster.engine.tracing import ptrace
from cluster.engine.tracing.call_table import NUMBERS, OPEN_FLAGS_AT
from cluster.engine.tracing.socket_calls import UNIX_FAMILY
from cluster.engine.tracing.threads import Call, Thread
from cluster.translation.seccomp_filter import INET_ADDRESS_BYTES

MARK = 1 << 62
"""The kernel ignores the upper half of a register that holds a 32-bit argument."""
MARKED_ARGUMENT = OPEN_FLAGS_AT | {"connect": 2}
"""The index of the flags, or of the size of the address, by the call's name."""
MARKED_BY_NUMBER = {
    NUMBERS[name]: index for name, index in MARKED_ARGUMENT.items() if name in NUMBERS
}
CONNECT = NUMBERS["connect"]
_REPEAT_S = 0.002


class Interrupter:
    """Lets any of the tracer's threads interrupt a tracee, which only the first thread may do."""

    def __init__(self) -> None:
        """Call this on the tracer's first thread."""
        self._first_thread = _thread.get_ident()
        self._requests: SimpleQueue[tuple[Thread, _thread.LockType]] = SimpleQueue()
        self._is_serving = False
        signal.signal(signal.SIGUSR1, self._serve)

    def interrupt(self, thread: Thread) -> None:
        """Return once the thread will stop at the end of its call."""
        done = _thread.allocate_lock()
        done.acquire()
        self._requests.put((thread, done))
        while True:
            # Python misses a signal that arrives just before it blocks in waitpid.
            signal.pthread_kill(self._first_thread, signal.SIGUSR1)
            if done.acquire(timeout=_REPEAT_S):
                return

    def _serve(self, _signal: int, _frame: object) -> None:
        if self._is_serving:  # Python can run a handler within itself.
            return
        self._is_serving = True
        error_number = ctypes.get_errno()  # The interrupted code may be about to read it.
        while not self._requests.empty():
            thread, done = self._requests.get()
            thread.is_handed_over = True
            with contextlib.suppress(ProcessLookupError):
                ptrace.interrupt(thread.id)
            done.release()
        ctypes.set_errno(error_number)
        self._is_serving = False


def is_unix_connect(thread: Thread, arguments: Sequence[int]) -> bool:
    """Whether the listener's filter selects a connect by its size, but the address has a path."""
    _socket, address, size = arguments[:3]
    if size & MARK or size & 0xFFFFFFFF not in INET_ADDRESS_BYTES:
        return False
    try:
        return thread.read(address, len(UNIX_FAMILY)) == UNIX_FAMILY
    except (OSError, OverflowError):  # The translator reports the error.
        return False


def mark(thread: Thread) -> None:
    """Mark the call of a thread that has stopped after its interruption."""
    thread.is_handed_over = False
    thread.registers.load()
    values = thread.registers.values
    if (index := MARKED_BY_NUMBER.get(values[ptrace.NUMBER])) is not None:
        values[ptrace.ARGUMENTS[index]] |= MARK
        thread.registers.store()


def remove_mark(call: Call) -> None:
    """Restore the argument of a call that the tracer is about to skip."""
    index = MARKED_ARGUMENT[call.name]
    call.thread.registers.values[ptrace.ARGUMENTS[index]] = call.arguments[index] & ~MARK


def keep_mark(call: Call) -> None:
    """Keep the listener from receiving a traced call, as the filters run again after a stop."""
    index = MARKED_ARGUMENT[call.name]
    value = call.arguments[index]
    if value & MARK or index in call.replaced:  # The listener's filter may select the new value.
        call.replaced[index] = int(call.replaced.get(index, value)) | MARK
        # The thread gets these arguments back.
        call.arguments = (*call.arguments[:index], value & ~MARK, *call.arguments[index + 1 :])
