"""Lets a container's root change owners and users in a user namespace with a single mapped ID.

A tracer keeps the IDs that each thread has asked for, and reports those IDs back to the thread. A
seccomp filter limits the tracing to the calls in `id_calls`, so I/O runs at full speed. Seccomp
notifications cannot replace ptrace here: a signal would make calls such as getuid fail with EINTR.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal

from cluster.kubelet.runtimes.helpers import id_calls, linux, ptrace
from cluster.kubelet.runtimes.helpers.bundle import Json
from cluster.kubelet.runtimes.helpers.credentials import Credentials, Ids
from cluster.kubelet.runtimes.helpers.id_calls import TracedThread


def trace_next_child(user: Json) -> bool:
    """Start a tracer for the next process that the caller forks, and for all its descendants.

    Return False if the host forbids ptrace. The tracer exits after its last tracee.
    """
    parent, (reader, writer) = os.getpid(), os.pipe()
    if os.fork() == 0:
        try:
            linux.close_files_except(writer)
            ptrace.seize(parent)
            os.write(writer, b"t")
            uids, gids = (Ids(*[user[key]] * 3) for key in ("uid", "gid"))
            _Tracer(parent, Credentials(uids, gids, tuple(user["additionalGids"]))).run()
        finally:
            os._exit(0)
    os.close(writer)
    with open(reader, "rb", buffering=0) as file:
        return bool(file.read(1))


class _Tracer:
    def __init__(self, parent: int, initial: Credentials) -> None:
        self._parent = parent
        self._threads = {parent: TracedThread(parent, initial)}
        self._early: dict[int, int] = {}
        """The status of new threads that stopped before their creator reported them."""

    def run(self) -> None:
        while self._threads:
            self._handle(*os.waitpid(-1, ptrace.ALL_THREADS))

    def _handle(self, thread_id: int, status: int) -> None:
        if thread_id not in self._threads:
            self._early[thread_id] = status
        elif not os.WIFSTOPPED(status):
            del self._threads[thread_id]
        else:
            with contextlib.suppress(ProcessLookupError):
                self._on_stop(thread_id, status >> 16, os.WSTOPSIG(status))

    def _on_stop(self, thread_id: int, event: int, number: int) -> None:
        request = ptrace.CONTINUE
        if event == ptrace.SECCOMP_EVENT:
            request = self._on_call(thread_id)
        elif number == ptrace.SYSCALL_SIGNAL:
            self._on_return(thread_id)
        elif event in ptrace.NEW_THREAD_EVENTS:
            request = self._on_new_thread(thread_id)
        elif event == ptrace.EXEC_EVENT:  # The calling thread takes over its leader's ID.
            caller = self._threads.pop(ptrace.event_message(thread_id))
            self._threads[thread_id] = TracedThread(thread_id, caller.credentials.after_exec())
        elif event == ptrace.STOP_EVENT and number != signal.SIGTRAP:  # Job control.
            request = ptrace.LISTEN
        is_signal = not event and number != ptrace.SYSCALL_SIGNAL
        ptrace.resume(thread_id, request, number if is_signal else 0)

    def _on_call(self, thread_id: int) -> int:
        thread = self._threads[thread_id]
        number, *thread.arguments = ptrace.system_call(thread_id)
        thread.call = id_calls.names().get(number, "")
        is_root = not (thread.credentials.uids.effective or thread.credentials.gids.effective)
        is_correct = not thread.call or (is_root and thread.call in id_calls.STAT_BUFFERS)
        return ptrace.CONTINUE if is_correct else ptrace.UNTIL_SYSCALL_EXIT

    def _on_return(self, thread_id: int) -> None:
        registers = ptrace.Registers(thread_id)
        try:
            result = self._threads[thread_id].emulate(registers.result)
        except OSError:
            result = -errno.EFAULT
        registers.set_result(result)

    def _on_new_thread(self, creator: int) -> int:
        new = ptrace.event_message(creator)
        self._threads[new] = TracedThread(new, self._threads[creator].credentials)
        if new in self._early:
            self._handle(new, self._early.pop(new))
        if creator != self._parent:
            return ptrace.CONTINUE
        del self._threads[creator]
        self._parent = 0
        return ptrace.DETACH
