"""The per-container shim process, which starts the container, logs its output and records its
exit.

The shim stays outside the container, as the parent of the container's first process. It writes
`process.json` before anything runs, then `init.json` and `exit.json`. SIGTERM makes it send the
container's stop signal, and KILL_NOW makes it send SIGKILL. The shim owns the streams, so a kubelet
can restart without losing output. Clients attach through its socket.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import select
import signal
import socket
import time
from functools import partial
from typing import Any, NamedTuple

from actors import state_files
from cluster.engine.executors import bundle, external
from cluster.engine.executors.bundle import Bundle, StartedProcess
from cluster.engine.shim import attachments, crilog, streams
from cluster.engine.shim.creator import Creator
from cluster.engine.shim.polling import Poller
from cluster.engine.system import descendants, linux, terminal

KILL_NOW = signal.SIGRTMIN + 1
_START_ERROR_CODE = 128
_DRAIN_TIMEOUT_S = 2.0
_READ_SIZE_BYTES = 65536
_STEP_MS = 500.0
_FLUSH_TIMEOUT_S = 30.0
_KILL_ROUNDS = 200


def run(folder: str, kubelet: socket.socket) -> None:
    """Run a container until it exits, closing the `kubelet` socket once it has started.

    If the container cannot be started, record the failure as its exit status and raise OSError.
    """
    # In this order, `killing.kill_container` either finds this process or makes the load fail.
    state_files.write_disposable_json(os.path.join(folder, "process.json"), _identity(os.getpid()))
    container = bundle.load(folder)
    try:
        shim = _Shim(container)
        shim.start()
    except Exception as failure:
        descendants.kill_all()
        external.delete(folder, container.record)
        record = {"exit_code": _START_ERROR_CODE, "signal": 0, "finished_at": time.time()}
        cause = {"reason": "StartError", "message": str(failure)}
        state_files.write_disposable_json(os.path.join(folder, "exit.json"), {**record, **cause})
        raise
    kubelet.close()
    shim.supervise()


def _identity(pid: int) -> dict[str, Any]:
    return {"pid": pid, "start_ticks": linux.start_ticks(pid), "started_at": time.time()}


class _Output(NamedTuple):
    """One output stream of a container, with its attach message kind and its log writer."""

    kind: int
    stream: crilog.Stream


class _Shim:
    def __init__(self, container: Bundle) -> None:
        self._container, self._record = container, container.record
        limits = self._record["log_size_bytes_max"], self._record["log_files_max"]
        self._log = crilog.LogFile(self._record["log"], *limits)
        self._outputs: dict[int, _Output] = {}
        self._creator = 0
        self._init = self._tracer = self._tracer_failure = 0
        self._signals: list[int] = []
        self._mounts: int | None = None
        self._status: int | None = None
        self._poller = Poller()
        self._throttled = False

    def start(self) -> None:
        self._keep_image()
        self._wake = self._watch_signals()
        names = ("stdout", "stderr", *(("stdin",) if self._record["stdin"] else ()))
        pipes = streams.Pipes(() if self._container.config["process"]["terminal"] else names)
        self._init, self._master, self._mounts, self._tracer = self._wait_for_creator(pipes)
        init = _identity(self._init) | {"tracer": self._tracer, "pipes": pipes.identify()}
        state_files.write_disposable_json(os.path.join(self._container.folder, "init.json"), init)
        self._take_streams(pipes.ours)

    def supervise(self) -> None:
        self._copy_until_exit()
        out_of_memory = self._container.count_memory_kills() > 0
        self._kill_rest()
        self._drain()
        self._attachments.close()
        external.delete(self._container.folder, self._record)
        self._record_exit(out_of_memory)

    def _wait_for_creator(self, pipes: streams.Pipes) -> StartedProcess:
        creator = Creator(self._container, pipes.theirs)
        self._creator = creator.pid
        pipes.close_theirs()
        try:
            return creator.wait()
        finally:
            self._creator = 0

    def _keep_image(self) -> None:
        """Lock the image, so that it is not removed while the container runs."""
        if lock := self._record.get("image_lock"):
            self._image = os.open(lock, os.O_RDONLY | os.O_CLOEXEC)
            fcntl.flock(self._image, fcntl.LOCK_SH)

    def _watch_signals(self) -> int:
        wake, wake_write = os.pipe()
        os.set_blocking(wake_write, False)
        os.set_blocking(wake, False)
        signal.set_wakeup_fd(wake_write, warn_on_full_buffer=False)
        stop = self._record.get("stop_signal") or signal.SIGTERM
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.signal(KILL_NOW, lambda *_: self._request_signal(signal.SIGKILL))
        signal.signal(signal.SIGTERM, lambda *_: self._request_signal(stop))
        return wake

    def _request_signal(self, number: int) -> None:
        """Queue a signal for the main loop. SIGKILL also interrupts a start that hangs."""
        if number not in self._signals:
            self._signals.append(number)
        if number == signal.SIGKILL and self._creator:
            descendants.kill([self._creator])

    def _send_signals(self) -> None:
        while self._signals and self._status is None:
            number = self._signals.pop(0)
            # Starting the runtime is expensive. For SIGKILL, it also thaws a frozen container.
            is_direct = self._record.get("shares_host_kernel") and number != signal.SIGKILL
            uses_runtime = self._record["executor"] and not is_direct
            if not (uses_runtime and external.send_signal(self._container, number)):
                os.kill(self._init, number)

    def _take_streams(self, ends: dict[str, int]) -> None:
        if self._master is not None:
            ends = {"stdin": os.dup(self._master), "stdout": os.dup(self._master)}
        stdin = None
        if "stdin" in ends:
            once = self._record["stdin_once"] and self._master is None
            stdin = attachments.StandardInput(self._poller, ends["stdin"], once)
        for name, kind in (("stdout", attachments.STDOUT), ("stderr", attachments.STDERR)):
            if name in ends:
                self._outputs[ends[name]] = _Output(kind, crilog.Stream(name, self._log))
        folder = self._container.folder
        self._attachments = attachments.Attachments(self._poller, folder, stdin, self._resize)
        self._watch_outputs()

    def _resize(self, columns: int, rows: int) -> None:
        if self._master is not None:
            with contextlib.suppress(OSError):
                terminal.resize(self._master, columns, rows)

    def _watch_outputs(self) -> None:
        for descriptor in self._outputs:
            self._poller.watch(descriptor, select.POLLIN, partial(self._copy, descriptor))

    def _throttle(self) -> None:
        """Stop reading the container's output while an attached client has too much unread data.

        Reading resumes once the client has caught up or has been disconnected.
        """
        self._attachments.drop_silent()
        if self._attachments.full == self._throttled:
            return
        self._throttled = not self._throttled
        if self._throttled:
            for descriptor in self._outputs:
                self._poller.unwatch(descriptor)
        else:
            self._watch_outputs()

    def _copy_until_exit(self) -> None:
        def woken(_events: int) -> None:
            with contextlib.suppress(BlockingIOError):
                os.read(self._wake, 4096)
            self._send_signals()
            self._reap()

        self._poller.watch(self._wake, select.POLLIN, woken)
        self._reap()
        while self._status is None:
            self._poller.run_once(_STEP_MS if self._attachments.timed else None)
            self._throttle()
        self._poller.unwatch(self._wake)

    def _copy(self, descriptor: int, _events: int = 0) -> None:
        try:
            data = os.read(descriptor, _READ_SIZE_BYTES)
        except OSError as error:
            if error.errno != errno.EIO:  # EIO means that the terminal was closed.
                raise
            data = b""
        output = self._outputs[descriptor]
        if data:
            output.stream.feed(data)
            self._attachments.output(output.kind, data)
            return
        output.stream.finish()
        del self._outputs[descriptor]
        self._poller.unwatch(descriptor)
        os.close(descriptor)

    def _reap(self) -> None:
        """Reap all exited children, including adopted orphans."""
        with contextlib.suppress(ChildProcessError):
            while True:
                pid, status = os.waitpid(-1, os.WNOHANG)
                if pid == 0:
                    return
                if pid == self._init:
                    self._status = status
                elif pid == self._tracer:
                    self._on_tracer_exit(status)

    def _on_tracer_exit(self, status: int) -> None:
        """Fail a container that has lost its tracer, even if its program exits successfully."""
        self._tracer_failure = status if os.WIFSIGNALED(status) else 0
        if self._status is None:
            descendants.kill([self._init])

    def _kill_rest(self) -> None:
        """Kill the container's remaining processes after its first process has exited.

        The kernel does this automatically only if the container has its own PID namespace.
        """
        descendants.kill_all(self._tracer)
        for _ in range(_KILL_ROUNDS):
            if not (rest := self._members()):
                return
            descendants.kill(rest)
            time.sleep(0.005)

    def _members(self) -> list[int]:
        """List the processes in the container's cgroup, or else in its mount namespace."""
        found: list[int] = []
        for path in self._container.cgroup.get("members", ())[:1]:
            with contextlib.suppress(OSError), open(path, "rb") as file:
                found += map(int, file.read().split())
        if self._mounts is not None:
            for name in filter(str.isdigit, os.listdir("/proc")):
                with contextlib.suppress(OSError):
                    if os.path.samestat(os.stat(f"/proc/{name}/ns/mnt"), os.fstat(self._mounts)):
                        found.append(int(name))
        return [pid for pid in found if pid > 0]

    def _drain(self) -> None:
        """Deliver the remaining output to the log and to attached clients, with a timeout."""
        deadline = time.monotonic() + _DRAIN_TIMEOUT_S
        while self._outputs and (left := deadline - time.monotonic()) > 0:
            self._poller.run_once(min(left * 1000, _STEP_MS))
            self._throttle()
            if self._throttled:
                deadline = time.monotonic() + _DRAIN_TIMEOUT_S
        for output in self._outputs.values():
            output.stream.finish()
        self._log.close()
        deadline = time.monotonic() + _FLUSH_TIMEOUT_S
        while self._attachments.unsent and time.monotonic() < deadline:
            self._poller.run_once(_STEP_MS)
            self._attachments.drop_silent()

    def _record_exit(self, out_of_memory: bool) -> None:
        assert self._status is not None
        code = os.waitstatus_to_exitcode(self._tracer_failure or self._status)
        record: dict[str, Any] = {
            "exit_code": code if code >= 0 else 128 - code,
            "signal": -code if code < 0 else 0,
            "finished_at": time.time(),
            "lost_log_bytes": self._log.lost_bytes,
        }
        if code != 0 and out_of_memory:
            record["reason"] = "OOMKilled"
        state_files.write_disposable_json(os.path.join(self._container.folder, "exit.json"), record)
