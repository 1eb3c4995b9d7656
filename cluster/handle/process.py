"""Commands in a container: their results, their errors, and the object for a running one."""

from __future__ import annotations

import asyncio
import contextlib
import io
import math
import subprocess
import warnings
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from functools import partial
from typing import IO, Any, Protocol, TypeVar

from actors.tasks import alongside
from cluster.client import Client, UnknownOutcome, commands
from cluster.handle import blocking, pod_specs
from cluster.handle.errors import InfrastructureError
from cluster.handle.session import Session
from cluster.machinery.node_commands import CHUNK_BYTES, Exit, Output, Reason, Spec
from cluster.machinery.status import ApiError

T = TypeVar("T")
OUTPUT_BYTES_MAX = 256 << 20
_STATUS_S = 5.0


class CompletedCommand(subprocess.CompletedProcess[bytes]):
    """The result of `Pod.exec`."""

    id = ""
    """The command's ID in the audit log, and in its variable RAYKUBE_COMMAND_ID."""
    reason = Reason.EXITED.value
    """Either "Exited", or "OOMKilled" if the command has failed after a kill for memory."""

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, reason={self.reason!r})"

    def check_returncode(self) -> None:
        try:
            super().check_returncode()
        except subprocess.CalledProcessError as error:
            error.add_note(tail(self.stderr))
            if self.reason == Reason.OUT_OF_MEMORY:
                error.add_note("OOMKilled: the container has run out of memory")
            raise


class OutputLimitExceeded(OSError):
    """A command was killed for its output. `stdout` and `stderr` have the part that fitted."""

    def __init__(self, *arguments: object) -> None:
        super().__init__(*arguments)
        # Class attributes would hide the values from the subclass in which Ray wraps the error.
        self.stdout = b""
        self.stderr = b""


class Writer(Protocol):
    def write(self, data: bytes, /) -> int: ...


class BoundedBuffer(io.BytesIO):
    def __init__(self, limit_bytes: int = OUTPUT_BYTES_MAX) -> None:
        super().__init__()
        self._limit_bytes = checked_limit(limit_bytes)

    def write(self, data: Any) -> int:
        written = super().write(data[: self._limit_bytes - self.tell()])
        if written < len(data):
            mebibytes, rest = divmod(self._limit_bytes, 1 << 20)
            limit = f"{self._limit_bytes} bytes" if rest else f"{mebibytes} MiB"
            raise OutputLimitExceeded(f"the output exceeds {limit}: use stream() or download()")
        return written


def spec_of(
    command: pod_specs.Command,
    env: Mapping[str, str] | None,
    cwd: str,
    user: str | int | None,
    timeout_s: float | None,
) -> Spec:
    if unset := [name for name, value in (env or {}).items() if value is None]:
        raise ValueError(f"the variable {unset[0]} is None: leave it out, or pass an empty string")
    return Spec(
        arguments=tuple(pod_specs.arguments(command)),
        env={name: str(value) for name, value in (env or {}).items()},
        cwd=str(cwd or ""),
        user="" if user is None else str(user),
        timeout_s=math.inf if timeout_s is None else float(timeout_s),
    )


@dataclass(frozen=True)
class Runner:
    """Runs commands in one container, and turns their interruptions into InfrastructureError."""

    session: Session
    target: tuple[str, str, str]
    """The pod's name, its namespace and the container."""
    find_fate: Callable[[Client, float], Awaitable[InfrastructureError | None]]
    """Takes the time to wait for a cause that is not yet in the pod's status."""

    async def exec(
        self, command: pod_specs.Command, spec: Spec, stdin: bytes, output_limit: int
    ) -> CompletedCommand:
        stdout = BoundedBuffer(output_limit)
        stderr = BoundedBuffer(output_limit)
        try:
            finished = await self.run(spec, io.BytesIO(stdin) if stdin else None, stdout, stderr)
        except OutputLimitExceeded as error:
            error.stdout = stdout.getvalue()
            error.stderr = stderr.getvalue()
            raise
        result = finished.result()
        output = stdout.getvalue(), stderr.getvalue()
        _raise_if_timed_out(result, command, spec.timeout_s, *output)
        completed = CompletedCommand(command, result.code, *output)
        completed.id = finished.command_id
        completed.reason = str(result.reason)
        return completed

    async def run(
        self, spec: Spec, stdin: IO[bytes] | None, stdout: Writer, stderr: Writer
    ) -> commands.Command:
        """Run a command until it has a result, and copy its streams."""
        spec = replace(spec, has_stdin=stdin is not None)

        async def communicate(client: Client) -> commands.Command:
            head = b"" if stdin is None else stdin.read(CHUNK_BYTES)
            is_short = len(head) < CHUNK_BYTES
            options = commands.Options(whole_stdin=head if spec.has_stdin and is_short else None)
            async with self.start(client, spec, options) as command:
                receiving = _receive(command, stdout, stderr)
                if stdin is None or is_short:
                    await receiving
                else:
                    await _while_sending(receiving, _send(command, head, stdin))
            return command

        finished = await self.session.call(communicate)
        _warn_about_limits(finished.result())
        return finished

    @contextlib.asynccontextmanager
    async def start(
        self, client: Client, spec: Spec, options: commands.Options
    ) -> AsyncIterator[commands.Command]:
        spec.validate()
        options = replace(options, on_node_silent=partial(self._raise_fate, client))
        async with (
            self.explaining_errors(client),
            commands.start(client, self.target, spec, options) as command,
        ):
            yield command

    @contextlib.asynccontextmanager
    async def explaining_errors(self, client: Client) -> AsyncIterator[None]:
        try:
            yield
        except (commands.Interrupted, UnknownOutcome) as error:
            reason = error.reason if isinstance(error, commands.Interrupted) else Reason.LOST
            if reason != commands.API_UNREACHABLE:
                await self._raise_fate(client, _STATUS_S if reason == Reason.POD_TERMINATED else 0)
            message = f"a command in pod {self.target[0]} has no result: {error}"
            raise InfrastructureError(str(reason), message) from error
        except InfrastructureError:
            raise
        except ApiError:
            await self._raise_fate(client)
            raise

    async def _raise_fate(self, client: Client, patience_s: float = 0) -> None:
        if fate := await self.find_fate(client, patience_s):
            raise fate


async def _receive(command: commands.Command, stdout: Writer, stderr: Writer) -> None:
    while output := await command.read():
        name, data = output
        (stderr if name == "stderr" else stdout).write(data)


async def _send(command: commands.Command, head: bytes, rest: IO[bytes]) -> None:
    with contextlib.suppress(ConnectionError):  # A command need not read all its input.
        await command.write(head)
        while data := rest.read(CHUNK_BYTES):
            await command.write(data)
        await command.close_stdin()


async def _while_sending(receiving: Awaitable[None], sending: Awaitable[None]) -> None:
    """Wait for `receiving`, unless `sending` fails first."""
    async with alongside(receiving, sending) as tasks:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.gather(tasks[0], *done)


def _raise_if_timed_out(
    result: Exit, command: pod_specs.Command, timeout_s: float, *output: bytes
) -> None:
    if result.reason == Reason.TIMED_OUT:
        raise subprocess.TimeoutExpired(command, timeout_s, *output)


def _warn_about_limits(result: Exit) -> None:
    if result.reason == Reason.TIMED_OUT and result.may_have_survivors:
        text = "the runtime could not kill a command that timed out: terminate the pod to stop it"
        warnings.warn(text, RuntimeWarning, stacklevel=1)
    if result.is_user_emulated:
        warnings.warn(
            "this node only emulates users, so `user=` hides no files from the command: keep "
            "secrets in another pod, or give the node's user subordinate IDs",
            RuntimeWarning,
            stacklevel=1,
        )


class AsyncProcess:
    """The asynchronous form of `Process`."""

    def __init__(
        self,
        session: Session,
        remote: commands.Command,
        arguments: Sequence[str],
        timeout_s: float | None,
        *,
        explain: Callable[[Client], AbstractAsyncContextManager[object]] = contextlib.nullcontext,
    ) -> None:
        self._session = session
        self._command = remote
        self._arguments = arguments
        self._timeout_s = timeout_s or 0.0
        self._explain = explain
        self.id = remote.command_id
        self.reason = ""
        """After the exit, the same as in `CompletedCommand`."""

    async def write(self, data: bytes | str) -> None:
        """Write to stdin. As with a pipe, this waits while the command's output is not read."""
        try:
            await self._call(lambda: self._command.write(to_bytes(data)))
        except commands.StdinTimedOut:
            raise subprocess.TimeoutExpired(self._arguments, self._timeout_s) from None

    async def close_stdin(self) -> None:
        await self._call(self._command.close_stdin)

    async def resize(self, columns: int, rows: int) -> None:
        """Change the size of the command's terminal."""
        check_size(columns, rows)
        await self._call(lambda: self._command.resize(columns, rows))

    async def __aiter__(self) -> AsyncGenerator[Output, None]:
        """Yield ("stdout", data) and ("stderr", data) until the command exits."""
        while output := await self._call(self._command.read):
            yield output
        result = self._command.result()
        self.reason = str(result.reason)
        _warn_about_limits(result)
        _raise_if_timed_out(result, self._arguments, self._timeout_s)

    async def wait(self) -> int:
        """Discard the remaining output, and return the exit code."""
        async for _ in self:
            pass
        return self._command.result().code

    async def _call(self, call: Callable[[], Awaitable[T]]) -> T:
        async def explained(client: Client) -> T:
            async with self._explain(client):
                return await call()

        return await self._session.call(explained)


class Process(blocking.Blocking[AsyncProcess]):
    """A command from `Pod.stream`. Iterate over it to receive its output as it arrives."""

    write = blocking.method(AsyncProcess.write)
    close_stdin = blocking.method(AsyncProcess.close_stdin)
    resize = blocking.method(AsyncProcess.resize)
    wait = blocking.method(AsyncProcess.wait)
    __iter__ = blocking.iterator(AsyncProcess.__aiter__)

    @property
    def id(self) -> str:
        return self._wrapped.id

    @property
    def reason(self) -> str:
        return self._wrapped.reason


def checked_limit(limit_bytes: object) -> int:
    if not (isinstance(limit_bytes, int | float) and 0 <= limit_bytes < math.inf):
        raise ValueError(f"output_limit must be a number of bytes, found {limit_bytes!r}")
    return int(limit_bytes)


def check_size(columns: int, rows: int) -> None:
    if not all(isinstance(each, int) and 0 < each < 1 << 16 for each in (columns, rows)):
        raise ValueError(f"expected 1 to 65535 columns and rows, found {columns} and {rows}")


def to_bytes(data: bytes | str) -> bytes:
    return data.encode() if isinstance(data, str) else data


def tail(output: bytes) -> str:
    return output[-1000:].decode(errors="replace").strip()
