"""The tracer's process, which follows a container's threads and passes their calls to handlers."""

from __future__ import annotations

import _thread
import contextlib
import operator
import os
import signal
import sys
from collections.abc import Callable, Mapping
from functools import partial
from queue import SimpleQueue
from typing import Any, TypeVar

from actors import process_files
from cluster.engine.system import linux
from cluster.engine.tracing import filters, handover, id_calls, ptrace
from cluster.engine.tracing.call_table import NUMBERS, STAT_CALLS
from cluster.engine.tracing.credentials import Credentials, Ids
from cluster.engine.tracing.listener import Listener
from cluster.engine.tracing.ptrace import CONTINUE, UNTIL_SYSCALL
from cluster.engine.tracing.threads import Call, Handler, Process, Thread
from cluster.engine.tracing.views import View
from cluster.engine.tracing.workers import Workers, run_or_abort, start_thread

T = TypeVar("T")
_PR_SET_PTRACER = 0x59616D61
_NEVER_INTERRUPTED = {
    NUMBERS.get(name)
    for name in ("socket", "bind", "listen", "getsockname", "getpeername", *STAT_CALLS)
}
_get_arguments = operator.itemgetter(*ptrace.ARGUMENTS)


def trace_next_child(
    process: Mapping[str, Any],
    view: View,
    handlers: Mapping[str, Handler],
    *,
    scratch: int = 0,
    listener: Listener | None = None,
    can_block: bool = False,
) -> int:
    """Start a tracer for the next process that the caller forks, and for all its descendants.

    `process` is the section of `config.json`. Return the tracer's PID, or 0 if the host forbids
    ptrace. The tracer exits after its last tracee. With `can_block`, handlers run on `workers`.
    """
    parent, (reader, writer) = os.getpid(), os.pipe()
    with contextlib.suppress(OSError):  # Yama would otherwise let only ancestors trace.
        linux.prctl(_PR_SET_PTRACER, parent)
    if (tracer := linux.fork()) == 0:
        try:
            kept = [*view.descriptors, *(listener.descriptors if listener else ())]
            linux.close_files_except(writer, *kept)
            os.chdir("/proc")
            sys.meta_path.clear()  # No module must be loaded from the container's files.
            ptrace.seize(parent)
            os.write(writer, b"t")
            user = process["user"]
            uids, gids = (Ids(*[user[key]] * 3) for key in ("uid", "gid"))
            credentials = Credentials(uids, gids, tuple(user["additionalGids"]))
            first = Thread(parent, Process(parent, scratch), credentials)
            workers = Workers() if can_block else None
            if listener is not None:
                listener.start(view, handlers, workers)
            may_gain_ids = not process["noNewPrivileges"]
            server = _Tracer(first, view, handlers, workers, listener, may_gain_ids=may_gain_ids)
            run_or_abort(server.run)
        finally:
            os._exit(0)
    os.close(writer)
    with open(reader, "rb", buffering=0) as file:
        return tracer if file.read(1) else 0


class _Tracer:
    def __init__(
        self,
        parent: Thread,
        view: View,
        handlers: Mapping[str, Handler],
        workers: Workers | None,
        listener: Listener | None,
        *,
        may_gain_ids: bool,
    ) -> None:
        self._parent, self._view, self._may_gain_ids = parent, view, may_gain_ids
        self._workers = workers
        self._listener = listener
        self._steps: SimpleQueue[Callable[[], None]] = SimpleQueue()
        """The work for the tracer's first thread, which alone may use ptrace."""
        self._handlers = {
            NUMBERS[name]: (name, handlers[name]) for name in handlers.keys() & NUMBERS
        }
        self._threads = view.threads
        self._threads[parent.id] = parent
        self._early: dict[int, int] = {}
        """The status of new threads that stopped before their creator reported them."""

    def run(self) -> None:
        if self._workers is None:
            while self._threads:
                self._handle(*os.waitpid(-1, ptrace.ALL_THREADS))
        else:
            start_thread(self._announce_stops)
            while self._threads:
                self._steps.get()()

    def _announce_stops(self) -> None:
        """Let the first thread collect each stop, which it must handle before any other step.

        An exec gives the leader's ID to another thread. Until that stop is collected, the kernel
        refuses requests for the ID, so a step for the old leader cannot harm the new program.
        """
        collected = _thread.allocate_lock()
        collected.acquire()

        def collect() -> None:
            thread_id, status = os.waitpid(-1, ptrace.ALL_THREADS | os.WNOHANG)
            collected.release()
            if thread_id:
                self._handle(thread_id, status)

        with contextlib.suppress(ChildProcessError):  # The last tracee has exited.
            while True:
                os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT | ptrace.ALL_THREADS)
                self._steps.put(collect)
                collected.acquire()

    def _handle(self, thread_id: int, status: int) -> None:
        if (thread := self._threads.get(thread_id)) is None:
            self._early[thread_id] = status
            return
        try:
            if status == ptrace.SECCOMP_STOP and thread.loading is None:
                self._on_call(thread)
            elif status == ptrace.SYSCALL_STOP:
                self._on_syscall_stop(thread)
            elif os.WIFSTOPPED(status):
                self._on_event(thread, status >> 16, os.WSTOPSIG(status))
            else:
                self._forget(thread)
        except (OSError, OverflowError) as failure:
            _abandon(thread, failure)

    def _defer(self, call: Call, work: Callable[[], T], resume: Callable[[Call, T], None]) -> None:
        """Run a step that may block on a worker, and then resume the thread with its result."""

        def conclude(result: T) -> None:
            if self._threads.get(call.thread.id) is not call.thread:  # It was killed meanwhile.
                call.release()
                return
            try:
                resume(call, result)
            except OSError as failure:
                call.release()
                _abandon(call.thread, failure)

        assert self._workers is not None
        call.thread.call = None  # While the worker uses the call, nothing else may release it.
        self._workers.submit(lambda: self._steps.put(partial(conclude, work())))

    def _forget(self, thread: Thread) -> None:
        self._threads.pop(thread.id, None)
        if thread.call is not None:
            thread.call.release()
        if thread.id == thread.process.pid:
            thread.process.on_exit()

    def _on_event(self, thread: Thread, event: int, number: int) -> None:
        delivered = 0
        if event in ptrace.NEW_THREAD_EVENTS:
            self._on_new_thread(thread)
            if thread is self._parent:
                self._forget(thread)
                return ptrace.resume(thread.id, ptrace.DETACH)
        elif event == ptrace.EXEC_EVENT:
            thread = self._on_exec(thread)
        elif event == ptrace.STOP_EVENT:
            if thread.is_handed_over:
                handover.mark(thread)
            if number != signal.SIGTRAP:  # Job control.
                return ptrace.resume(thread.id, ptrace.LISTEN)
        elif event != ptrace.SECCOMP_EVENT:  # The loader's own calls need no handler.
            delivered = number
            self._restart_notified_call(thread, number)
        is_followed = thread.call is not None or thread.loading is not None
        return ptrace.resume(thread.id, UNTIL_SYSCALL if is_followed else CONTINUE, delivered)

    def _on_call(self, thread: Thread) -> None:
        registers = thread.registers
        registers.load()
        known = self._handlers.get(registers.values[ptrace.NUMBER])
        if known is None or not (self._view.is_ready or known[0] in id_calls.HANDLERS):
            ptrace.resume(thread.id)
            return
        name, handler = known
        call = Call(thread, name, _get_arguments(registers.values))
        if self._workers is None:
            _enter(call, call.run(handler))
        else:
            self._defer(call, partial(call.run, handler), _enter)

    def _on_syscall_stop(self, thread: Thread) -> None:
        """Finish a call, or continue to load a program."""
        if thread.loading is not None:
            try:
                next(thread.loading)
            except StopIteration:
                thread.loading = None
            ptrace.resume(thread.id, CONTINUE if thread.loading is None else UNTIL_SYSCALL)
        elif (call := thread.call) is None:
            ptrace.resume(thread.id)
        else:
            thread.registers.load()
            result = thread.registers.values[ptrace.RESULT]
            if self._workers is None or call.on_success is None:
                _leave(call, call.correct(result))
            else:
                self._defer(call, partial(call.correct, result), _leave)

    def _restart_notified_call(self, thread: Thread, signal_number: int) -> None:
        """Keep a signal from failing a call that only waited for a listener to receive it."""
        last_result = thread.last_result
        if last_result == -ptrace.ERESTARTSYS and _is_caught(thread, signal_number):
            thread.last_result = 0  # Only a handler interrupts the call. Other signals restart it.
        if not ptrace.IS_X86:  # On arm64, the kernel has decided before it reports the signal.
            return
        thread.registers.load()
        values = thread.registers.values
        if values[ptrace.RESULT] != -ptrace.ERESTARTSYS:
            return
        number = values[ptrace.NUMBER]
        was_waiting = number in _NEVER_INTERRUPTED
        listener = self._listener
        # A call that really blocks has been handed over, so the tracer has seen it return.
        if listener is not None and last_result != -ptrace.ERESTARTSYS:
            arguments = _get_arguments(values)
            if number == handover.CONNECT:
                is_selected = listener.has_translator
                was_waiting = is_selected and handover.is_unix_connect(thread, arguments)
            elif number in handover.MARKED_BY_NUMBER and listener.serves_opens:
                flags = arguments[handover.MARKED_BY_NUMBER[number]]
                was_waiting = not flags & filters.NOT_NOTIFIED
        if was_waiting:
            values[ptrace.RESULT] = -ptrace.ERESTARTNOINTR
            thread.registers.store()

    def _on_new_thread(self, creator: Thread) -> None:
        new, process = ptrace.event_message(creator.id), creator.process
        if not os.access(b"%d/task/%d" % (process.pid, new), os.F_OK):
            process = Process(new, process.scratch, process.program, process.root)
            process.has_read_only_cwd = creator.process.has_read_only_cwd
        self._threads[new] = Thread(new, process, creator.credentials)
        if new in self._early:
            self._handle(new, self._early.pop(new))

    def _on_exec(self, leader: Thread) -> Thread:
        """Replace the record of a process. The calling thread takes over its leader's ID."""
        caller = self._threads.get(ptrace.event_message(leader.id), leader)
        on_exec = caller.call.on_exec if caller.call else None
        self._forget(caller)
        self._forget(leader)
        process = Process(leader.id, root=caller.process.root)
        process.has_read_only_cwd = caller.process.has_read_only_cwd
        thread = self._threads[leader.id] = Thread(leader.id, process, caller.credentials)
        self._view.on_exec(thread)
        if on_exec is not None:
            on_exec(thread)
        id_calls.after_exec(thread, may_gain_ids=self._may_gain_ids)
        return thread


def _enter(call: Call, result: int | None) -> None:
    """Let the kernel execute a call, or skip it if its handler has returned a result."""
    thread = call.thread
    if result is None and call.name in handover.MARKED_ARGUMENT:
        handover.keep_mark(call)
    if result is None and call.replaced:
        result = call.run(Call.replace_arguments)
    if result is not None:
        call.release()
        if call.name in handover.MARKED_ARGUMENT:
            handover.remove_mark(call)
        thread.registers.skip_call(result)
    elif call.replaced or call.on_success or call.on_exit:
        thread.call = call
    ptrace.resume(thread.id, CONTINUE if thread.call is None else UNTIL_SYSCALL)


def _leave(call: Call, result: int) -> None:
    call.thread.last_result = result
    call.finish(result)
    call.release()
    ptrace.resume(call.thread.id)


def _is_caught(thread: Thread, signal_number: int) -> bool:
    try:
        caught = int(process_files.read_status(b"%d/status" % thread.id)[b"SigCgt"], 16)
    except OSError:
        return True
    return bool(caught & 1 << (signal_number - 1))


def _abandon(thread: Thread, failure: Exception) -> None:
    if not isinstance(failure, ProcessLookupError):
        # The thread's program cannot be loaded, and it has no other to return to.
        with contextlib.suppress(ProcessLookupError):
            os.kill(thread.process.pid, signal.SIGKILL)
