"""Implements exec and attach for the process runtime, as `interactive.Running` objects."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import struct
from collections.abc import Sequence

from actors import syscalls
from actors.tasks import Tasks, wait_for
from cluster.engine.containers.launcher import RESPONSE_BYTES_MAX, Launcher
from cluster.engine.executors.executable import CANNOT_START
from cluster.engine.interface.containers import ExecResult, RuntimeFailure
from cluster.engine.interface.interactive import (
    KILLED_CODE,
    Outcome,
    OutputQueue,
    StreamOptions,
    streams_of,
)
from cluster.engine.shim import attachments, session, streams
from cluster.engine.system import terminal
from cluster.engine.system.descriptors import Sink, Source, readable
from cluster.machinery.node_commands import Spec

_START_TIMEOUT_S = 120.0
_END_TIMEOUT_S = 5.0
_TIMED_OUT_CODE = -1


class Command:
    """A command that runs in a container through `shim.session`."""

    _has_bounded_output = False

    def __init__(self, link: socket.socket, wanted: StreamOptions, ends: Sequence[int]) -> None:
        self._link = link
        self._outlives_client = wanted.outlives_client
        self._master: int | None = None
        self.stdin: Sink | None = None
        self.stdout: Source | None = None
        self.stderr: Source | None = None
        self._exited = asyncio.Event()
        self._code = KILLED_CODE
        asyncio.get_running_loop().add_reader(link.fileno(), self._on_exit)
        if wanted.tty:
            (self._master,) = ends
            self.stdin, self.stdout = Sink(os.dup(ends[0])), Source(os.dup(ends[0]))
            return
        left = list(ends)
        if wanted.stdin:
            self.stdin = Sink(left.pop(0))
        if wanted.stdout:
            self.stdout = Source(left.pop(0))
        if wanted.stderr:
            self.stderr = Source(left.pop(0))

    def _on_exit(self) -> None:
        asyncio.get_running_loop().remove_reader(self._link.fileno())
        with contextlib.suppress(OSError, ValueError):  # The session itself was killed.
            self._record_exit(self._link.recv(RESPONSE_BYTES_MAX))
        self._exited.set()
        for source in (self.stdout, self.stderr):
            if source is not None:
                source.finish_soon(is_bounded=self._has_bounded_output)

    def _record_exit(self, report: bytes) -> None:
        self._code = int(report)

    def resize(self, columns: int, rows: int) -> None:
        if self._master is not None:
            with contextlib.suppress(OSError):
                terminal.resize(self._master, columns, rows)

    async def wait(self) -> int:
        await self._exited.wait()
        return self._code

    async def close(self) -> None:
        try:
            with contextlib.suppress(OSError):  # TimeoutError included.
                self._link.shutdown(socket.SHUT_WR)
                if not self._outlives_client:
                    await wait_for(self._exited.wait(), _END_TIMEOUT_S)
        finally:
            asyncio.get_running_loop().remove_reader(self._link.fileno())
            self._link.close()
            self._exited.set()
            for stream in (self.stdin, self.stdout, self.stderr):
                if stream is not None:
                    stream.close()
            if self._master is not None:
                os.close(self._master)


class SupervisedCommand(Command):
    """A node-owned command, whose session is a `shim.owned_command`."""

    _has_bounded_output = True
    _outcome = Outcome()

    def _record_exit(self, report: bytes) -> None:
        self._outcome = Outcome(**json.loads(report))
        self._code = self._outcome.code

    def kill(self) -> None:
        with contextlib.suppress(OSError):
            self._link.send(b"k")

    async def outcome(self) -> Outcome:
        await self._exited.wait()
        return self._outcome


async def start(
    launcher: Launcher,
    folder: str,
    command: Sequence[str],
    wanted: StreamOptions,
    *,
    merge: bool = False,
) -> Command:
    """Start a command in the container of a bundle. Raises RuntimeFailure."""
    request = _request(command, wanted) | {"merge": merge}
    link, ends = await _start_session(launcher, folder, request)
    return Command(link, wanted, ends)


async def supervise(
    launcher: Launcher, folder: str, spec: Spec, marker: str, size: tuple[int, int]
) -> SupervisedCommand:
    """Start a node-owned command. Raises RuntimeFailure."""
    wanted = streams_of(spec)
    transfer = None if spec.transfer is None else vars(spec.transfer)
    columns, rows = size
    options = vars(spec) | {
        "transfer": transfer,
        "marker": marker,
        "columns": columns,
        "rows": rows,
    }
    request = _request(spec.plain_arguments(), wanted) | {"owned": options}
    link, ends = await _start_session(launcher, folder, request)
    return SupervisedCommand(link, wanted, ends)


def _request(command: Sequence[str], wanted: StreamOptions) -> dict[str, object]:
    return {
        "command": list(command),
        "streams": [name for name in streams.NAMES if getattr(wanted, name)],
        "tty": wanted.tty,
        "merge": False,
        "outlives_client": wanted.outlives_client,
    }


async def _start_session(
    launcher: Launcher, folder: str, request: object
) -> tuple[socket.socket, list[int]]:
    """Return the connection to a new session, and the streams of its command."""
    with contextlib.ExitStack() as on_failure:
        try:
            async with asyncio.timeout(_START_TIMEOUT_S):
                link = on_failure.enter_context(await _send(launcher, folder, request))
                await readable(link.fileno())
            response, ends, _, _ = socket.recv_fds(link, RESPONSE_BYTES_MAX, 3)
        except OSError as failure:
            reason = str(failure) or f"no response within {_START_TIMEOUT_S:.0f} s"
            raise RuntimeFailure("SessionFailed", f"the command did not start: {reason}") from None
        cause = response.decode(errors="replace") or "the exec session was killed"
        if response != session.STARTED:
            reason = "ExecFailed" if cause.startswith(session.PROGRAM_ERROR) else "SessionFailed"
            raise RuntimeFailure(reason, cause.removeprefix(session.PROGRAM_ERROR))
        on_failure.pop_all()
    return link, ends


async def _send(launcher: Launcher, folder: str, request: object) -> socket.socket:
    """Send an exec request to the launcher in a memfd, because it may not fit in a packet."""
    descriptor = syscalls.memfd_create("exec")
    try:
        os.pwrite(descriptor, json.dumps(request).encode(), 0)
        return await launcher.request(folder, [descriptor])
    finally:
        os.close(descriptor)


async def run(
    launcher: Launcher, folder: str, words: Sequence[str], timeout_s: float, output_bytes_max: int
) -> ExecResult:
    """Run a command to completion and collect its output. Kill it if the timeout expires."""
    output, command = bytearray(), None
    try:
        async with asyncio.timeout(timeout_s):
            command = await start(launcher, folder, words, StreamOptions(stdout=True), merge=True)
            assert command.stdout is not None
            while part := await command.stdout.read():
                output += part[: max(0, output_bytes_max - len(output))]
                await asyncio.sleep(0)  # A command that never pauses must not block the kubelet.
            return ExecResult(await command.wait(), bytes(output))
    except TimeoutError:
        return ExecResult(_TIMED_OUT_CODE, bytes(output), timed_out=True)
    except RuntimeFailure as failure:
        return ExecResult(
            CANNOT_START, failure.message.encode()[:output_bytes_max], has_started=False
        )
    finally:
        if command is not None:
            await command.close()


class _AttachedInput:
    def __init__(self, sink: Sink) -> None:
        self._sink = sink
        self._tasks = Tasks()
        self._end: asyncio.Task[None] | None = None

    async def write(self, data: bytes) -> None:
        await self._sink.write(attachments.message(attachments.STDIN, data))

    def close(self) -> None:
        """Signal to the container's shim that the attached client has no more input.

        The shim closes the container's stdin only if the container sets stdinOnce.
        """
        if self._end is None:
            self._end = self._tasks.run("end of input", self._say_end())

    async def _say_end(self) -> None:
        with contextlib.suppress(ConnectionError):
            await self._sink.write(attachments.message(attachments.STDIN_END))

    async def stop(self) -> None:
        await self._tasks.stop()


class Attachment:
    """A connection to a container's shim."""

    def __init__(self, connection: socket.socket, wanted: StreamOptions) -> None:
        self._connection = connection
        self._source = Source(os.dup(connection.fileno()))
        self._sink = Sink(os.dup(connection.fileno()))
        self.stdin = _AttachedInput(self._sink) if wanted.stdin else None
        self.stdout = OutputQueue() if wanted.stdout else None
        self.stderr = OutputQueue() if wanted.stderr else None
        flags = wanted.stdin << attachments.STDIN | wanted.stdout << attachments.STDOUT
        flags |= wanted.stderr << attachments.STDERR
        connection.send(attachments.message(attachments.HELLO, bytes([flags])))
        self._tasks = Tasks()
        self._pump = self._tasks.run("attached output", self._distribute())

    async def _distribute(self) -> None:
        messages = attachments.Messages()
        queues = {attachments.STDOUT: self.stdout, attachments.STDERR: self.stderr}
        with contextlib.suppress(OSError):
            while data := await self._source.read():
                for kind, payload in messages.feed(data):
                    queue = queues.get(kind)
                    if queue is not None:
                        await queue.put(payload)
        for queue in queues.values():
            if queue is not None:
                await queue.put(b"")

    def resize(self, columns: int, rows: int) -> None:
        """Send the terminal size to the shim. The message is dropped if the socket is full."""
        payload = struct.pack("!HH", columns & 0xFFFF, rows & 0xFFFF)
        with contextlib.suppress(OSError):
            self._connection.send(attachments.message(attachments.RESIZE, payload))

    async def wait(self) -> int:
        await asyncio.wait([self._pump])
        return 0

    async def close(self) -> None:
        await self._tasks.stop()
        if self.stdin is not None:
            await self.stdin.stop()
        self._source.close()
        self._sink.close()
        self._connection.close()


def attach(folder: str, wanted: StreamOptions) -> Attachment:
    """Attach to a container. Raises RuntimeFailure if it no longer accepts clients."""
    connection = socket.socket(socket.AF_UNIX)
    directory = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    try:  # The full path may exceed the limit for socket addresses.
        connection.connect(f"/proc/self/fd/{directory}/{attachments.SOCKET}")
        connection.setblocking(False)
        return Attachment(connection, wanted)
    except OSError as error:
        connection.close()
        text = f"the container cannot be attached to: {error}"
        raise RuntimeFailure("AttachFailed", text) from None
    finally:
        os.close(directory)
