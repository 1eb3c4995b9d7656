"""Receives the most frequent calls as seccomp notifications, on a thread of the tracer.

These are the `stat` family and, without namespaces, opens for reading. A notification needs fewer
system calls than a ptrace stop, and the kernel wakes both sides on the caller's CPU. It cannot
change a call's arguments or its result, so the other calls stay with ptrace. So do these, on hosts
that lack the feature.

A process can have only one listener, which therefore also forwards the address translator's calls.
Of those, only `connect` is frequent enough to skip the ptrace stop that looks for a Unix socket.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import select
import socket
from collections.abc import Mapping
from functools import partial

from cluster.engine.tracing import filters, handover, opening, ptrace
from cluster.engine.tracing.call_table import NUMBERS, OPEN_CALLS, OPEN_FLAGS_AT, STAT_CALLS
from cluster.engine.tracing.handover import Interrupter
from cluster.engine.tracing.opening import Opener
from cluster.engine.tracing.threads import Call, Handler, Thread
from cluster.engine.tracing.views import View
from cluster.engine.tracing.workers import Workers, start_thread
from cluster.translation import notifications, seccomp_filter, translator
from cluster.translation.notifications import CONTINUE, NOTIFICATION_BYTES, RECEIVE, SEND

_CALLS_PER_CPU_CHOICE = 64
"""The number of calls after which the listener checks whether several threads are calling."""
_unpack = notifications.NOTIFICATION.unpack
_pack_response = notifications.RESPONSE.pack


def is_supported() -> bool:
    """Return whether a signal can never make a notified call fail or return early."""
    # Before a call is received, the tracer must repair its interruption, which arm64 forbids.
    return ptrace.IS_X86 and seccomp_filter.can_defer_signals()


class Listener:
    def __init__(
        self,
        *,
        translates: bool,
        traces_fstat: bool = True,
        translator_link: socket.socket | None = None,
    ) -> None:
        """Create the listener before the tracer and the container's process are forked."""
        self._translates, self._translator = translates, translator_link
        self._traces_fstat = traces_fstat
        self.has_translator = translator_link is not None
        self._tracer_end, self._container_end = socket.socketpair()
        self.serves_opens = False

    @property
    def descriptors(self) -> list[int]:
        """The descriptors that the tracer needs."""
        return [each.fileno() for each in (self._tracer_end, self._translator) if each is not None]

    def install(self) -> None:
        """Send the calls of this process and its descendants to the listener. Raises OSError."""
        code = filters.for_notifications(
            translates=self._translates,
            traces_fstat=self._traces_fstat,
            has_translator=self.has_translator,
        )
        if self._translator is None:
            code += filters.ALLOW_ALL
        else:
            code += seccomp_filter.program((), is_traced=True)
        try:
            descriptor = seccomp_filter.install_listener(code)
        except OSError:
            if self._translator is not None:
                raise
            return  # For example, the process has a listener already. The calls then use ptrace.
        socket.send_fds(self._container_end, [b"l"], [descriptor])
        os.close(descriptor)

    def start(self, view: View, handlers: Mapping[str, Handler], workers: Workers | None) -> None:
        """Start to respond to calls. Call this on the tracer's first thread."""
        start_thread(partial(self._serve, view, handlers, workers, Interrupter()))

    def _serve(
        self,
        view: View,
        handlers: Mapping[str, Handler],
        workers: Workers | None,
        interrupter: Interrupter,
    ) -> None:
        for descriptor in socket.recv_fds(self._tracer_end, 1, 1)[1]:
            self.serves_opens = self._translates
            notifications.wake_on_callers_cpu(descriptor)
            if self._translator is not None:
                with contextlib.suppress(OSError):  # `_forward` handles a lost translator.
                    translator.hand_over(self._translator, descriptor)
            _Server(descriptor, view, handlers, self._translator, interrupter).run(workers)


class _Server:
    def __init__(
        self,
        descriptor: int,
        view: View,
        handlers: Mapping[str, Handler],
        translator_link: socket.socket | None,
        interrupter: Interrupter,
    ) -> None:
        self._descriptor = descriptor
        self._view = view
        self._handlers = {NUMBERS[name]: (name, handlers[name]) for name in STAT_CALLS}
        self._handlers |= {NUMBERS[name]: (name, self._open) for name in OPEN_CALLS}
        self._handlers[handover.CONNECT] = "connect", self._hand_over
        self._translator = translator_link
        self._interrupter = interrupter
        self._has_forwarded = False
        self._poller = select.poll()
        self._poller.register(descriptor, select.POLLIN)

    def run(self, workers: Workers | None) -> None:
        while self._serve_calls(workers):
            pass

    def _serve_calls(self, workers: Workers | None) -> bool:
        """Serve a series of calls. Return False once no process is left."""
        for count in range(_CALLS_PER_CPU_CHOICE):
            # Before `ioctl` accepts a read-only buffer, it raises and discards an exception.
            notification = bytearray(NOTIFICATION_BYTES)
            try:
                fcntl.ioctl(self._descriptor, RECEIVE, notification)
            except (FileNotFoundError, InterruptedError):  # The caller has got a signal.
                return not self._poll() & select.POLLHUP
            if not count:
                self._choose_cpu()
            fields = _unpack(notification)
            thread = self._view.threads.get(fields[1])  # Later, an exec may have taken its ID.
            is_own = fields[2] in self._handlers
            if fields[2] == handover.CONNECT:
                is_own = thread is not None and handover.is_unix_connect(thread, fields[3:])
            if not is_own:
                self._forward(fields[0], notification)
            elif workers is None:
                self._handle(thread, fields)
            else:
                workers.submit(partial(self._handle, thread, fields))
        return True

    def _choose_cpu(self) -> None:
        """Share a lone caller's CPU, but let parallel callers spread over the others."""
        # A connection has a client, a server and the translator, which work at the same time.
        is_parallel = self._has_forwarded or self._poll() & select.POLLIN
        self._has_forwarded = False
        notifications.wake_on_callers_cpu(self._descriptor, is_enabled=not is_parallel)

    def _handle(self, thread: Thread | None, fields: tuple[int, ...]) -> None:
        result = None
        if thread is not None and self._view.is_ready:
            name, handler = self._handlers[fields[2]]
            call = Call(thread, name, fields[3:])
            call.notification = fields[0]
            result = call.run(handler)
        if result is None:
            response = _pack_response(fields[0], 0, 0, CONTINUE)
        else:
            response = _pack_response(fields[0], result, 0, 0)
        try:  # noqa: SIM105 - A context manager would add three Python calls to each call.
            fcntl.ioctl(self._descriptor, SEND, bytearray(response))
        except FileNotFoundError:  # The caller was killed.
            pass

    def _open(self, call: Call) -> int | None:
        opened = opening.open_for(self._view, call)
        if isinstance(opened, Opener):
            return None if opened is Opener.KERNEL else self._hand_over(call)
        flags = call.arguments[OPEN_FLAGS_AT[call.name]] & os.O_CLOEXEC
        try:
            return notifications.add_descriptor(self._descriptor, call.notification, opened, flags)
        finally:
            os.close(opened)

    def _hand_over(self, call: Call) -> int:
        self._interrupter.interrupt(call.thread)
        return -ptrace.ERESTARTNOINTR

    def _forward(self, call_id: int, notification: bytearray) -> None:
        assert self._translator is not None
        self._has_forwarded = True
        try:
            self._translator.send(notification, socket.MSG_NOSIGNAL)
        except OSError:  # The translator has exited, so the kernel would respond like this.
            with contextlib.suppress(FileNotFoundError):
                fcntl.ioctl(self._descriptor, SEND, _pack_response(call_id, 0, -errno.ENOSYS, 0))

    def _poll(self) -> int:
        events = self._poller.poll(0)
        return events[0][1] if events else 0
