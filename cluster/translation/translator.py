"""The thread of a shim or exec session that serves the socket calls of its descendants.

Under Yama, only an ancestor may access a process's memory. The shim also outlives the node's actor.
Handlers are generators instead of asyncio tasks, to keep the helper processes small.
"""

from __future__ import annotations

# In Python 3.14, `recv_fds` imports this module. A child that is forked while the translator's
# thread holds the import's lock would wait for that lock forever.
import array  # noqa: F401
import contextlib
import errno
import os
import select
import signal
import socket
import threading
import time
from collections.abc import Callable, Mapping

from cluster.translation import notifications, seccomp_filter, sockets
from cluster.translation.calls import Calls
from cluster.translation.notifications import Call, Handler, Result, Steps, Wait
from cluster.translation.pod import Pod, place_of
from cluster.translation.socket_table import SocketTable

_RESUME_S, _SWEEP_S = 0.1, 1.0


def start(
    container_directory: str, handlers: Mapping[int, Handler], *, is_traced: bool = False
) -> Callable[[], None]:
    """Start the translator for a container, if its node translates addresses. Raises OSError.

    Call the result once in a forked child, to translate that process and its descendants.
    `handlers` respond to other system calls, by number.
    """
    if (place := place_of(container_directory)) is None:
        return lambda: None
    return start_for(Pod(*place), handlers, is_traced=is_traced)


def start_for(
    pod: Pod, handlers: Mapping[int, Handler] | None = None, *, is_traced: bool = False
) -> Callable[[], None]:
    ours, theirs = socket.socketpair()

    def install() -> None:
        listener = seccomp_filter.install(list(handlers or ()), is_traced=is_traced)
        hand_over(theirs, listener)
        os.close(listener)

    _start_thread(pod, ours, handlers or {}, is_forwarded=False)
    return install


def start_behind_tracer(container_directory: str) -> socket.socket | None:
    """Like `start`, for a container whose tracer receives all notifications.

    The tracer passes the returned link to `hand_over`, and then sends each notification over it.
    """
    if (place := place_of(container_directory)) is None:
        return None
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    _start_thread(Pod(*place), ours, {}, is_forwarded=True)
    return theirs


def hand_over(link: socket.socket, listener: int) -> None:
    socket.send_fds(link, [b"l"], [listener])


def _start_thread(
    pod: Pod, link: socket.socket, handlers: Mapping[int, Handler], *, is_forwarded: bool
) -> None:
    def serve() -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        for listener in socket.recv_fds(link, 1, 1)[1]:
            try:
                _Translator(pod, listener, handlers, link if is_forwarded else None).run()
            finally:
                # Further calls fail with ENOSYS instead of hanging.
                link.shutdown(socket.SHUT_RD)
                os.close(listener)

    threading.Thread(target=serve, name="translator", daemon=True).start()


class _Translator:
    def __init__(
        self, pod: Pod, listener: int, handlers: Mapping[int, Handler], tracer: socket.socket | None
    ) -> None:
        self._tracer = tracer
        self._source = listener if tracer is None else tracer.fileno()
        self._handlers = handlers
        self._listener, self._table = listener, SocketTable()
        self._calls = Calls(pod, self._table)
        self._waiting: dict[Call, tuple[Steps[Result], Wait, float]] = {}
        self._sweep_at_s: float | None = None
        self._poller = self._create_poller()
        notifications.wake_on_callers_cpu(listener)

    def run(self) -> None:
        """Serve calls until all processes with the filter have exited."""
        while True:
            ready, now_s = self._poll(), time.monotonic()
            for call, (steps, wait, resume_at_s) in list(self._waiting.items()):
                if wait.descriptor in ready or now_s >= resume_at_s:
                    del self._waiting[call]
                    self._advance(call, steps)
            if ready.get(self._source, 0) & select.POLLIN:
                self._sweep_at_s = self._sweep_at_s or now_s + _SWEEP_S
                with contextlib.suppress(FileNotFoundError, InterruptedError):
                    if not (notification := self._receive()):  # The tracer has exited.
                        return
                    call = Call(self._listener, notification)
                    self._advance(call, self._execute(call))
            elif ready.get(self._listener, 0) & (select.POLLHUP | select.POLLNVAL):
                return
            if self._sweep_at_s is not None and now_s >= self._sweep_at_s:
                self._sweep_at_s = None
                if self._table.held():
                    self._table.sweep()
                    self._sweep_at_s = time.monotonic() + _SWEEP_S

    def _receive(self) -> bytes:
        if self._tracer is None:
            return notifications.receive(self._listener)
        return self._tracer.recv(notifications.NOTIFICATION_BYTES)

    def _execute(self, call: Call) -> Steps[Result]:
        if handler := self._handlers.get(call.number):
            return handler(call)
        return (yield from self._calls.execute(call))

    def _poll(self) -> dict[int, int]:
        if not self._waiting:
            return dict(self._poller.poll(None if self._sweep_at_s is None else 1000 * _SWEEP_S))
        poller = self._create_poller()
        for _, wait, _ in self._waiting.values():
            poller.register(*wait)
        return dict(poller.poll(1000 * _RESUME_S))

    def _create_poller(self) -> select.poll:
        poller = select.poll()
        poller.register(self._listener, select.POLLHUP)
        poller.register(self._source, select.POLLIN)
        return poller

    def _advance(self, call: Call, steps: Steps[Result]) -> None:
        try:
            self._waiting[call] = steps, next(steps), time.monotonic() + _RESUME_S
        except StopIteration as stop:
            call.respond(stop.value)
        except OSError as error:
            call.respond(0, sockets.error_number(error))
        except (ValueError, OverflowError):  # Python rejected an argument of the call.
            call.respond(0, errno.EINVAL)
