"""The runtime interface for exec and attach."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from cluster.engine.interface.containers import ExecResult
from cluster.machinery.node_commands import Spec

KILLED_CODE = 137
_PIECES_MAX = 4


@dataclass(frozen=True)
class StreamOptions:
    """The streams that a client requests. With a terminal there is no separate stderr."""

    stdin: bool = False
    stdout: bool = False
    stderr: bool = False
    tty: bool = False
    outlives_client: bool = False
    """Whether a command keeps running after `close`. With CRI and Docker, it always does."""


class Output(Protocol):
    async def read(self) -> bytes:
        """Return output, or b"" at the end."""
        ...


class OutputQueue:
    """A bounded queue for one output stream. A slow reader blocks the writer."""

    def __init__(self) -> None:
        self._pieces: asyncio.Queue[bytes] = asyncio.Queue(_PIECES_MAX)
        self._ended = False

    async def read(self) -> bytes:
        if self._ended:
            return b""
        data = await self._pieces.get()
        self._ended = not data
        return data

    async def put(self, data: bytes) -> None:
        """Add output. b"" marks the end."""
        await self._pieces.put(data)


class Input(Protocol):
    async def write(self, data: bytes) -> None:
        """Write to stdin, waiting if the buffer is full. Raises ConnectionError if it is closed."""
        ...

    def close(self) -> None:
        """Close the input. The runtime decides whether the process sees EOF."""
        ...


class Running(Protocol):
    """A command in a container, or the container's main process when attached."""

    @property
    def stdin(self) -> Input | None: ...

    @property
    def stdout(self) -> Output | None: ...

    @property
    def stderr(self) -> Output | None: ...

    def resize(self, columns: int, rows: int) -> None: ...

    async def wait(self) -> int:
        """Return the exit code, which is 0 for attach. Some output may still be unread.

        Raises RuntimeFailure if the command could not be run.
        """
        ...

    async def close(self) -> None:
        """Close the streams. Unless a command `outlives_client`, its session is killed."""
        ...


@runtime_checkable
class Interactive(Protocol):
    """A runtime that supports exec and attach. `open` and `attach` raise RuntimeFailure."""

    async def open(
        self, container_id: str, command: Sequence[str], wanted: StreamOptions
    ) -> Running:
        """Run a command in a running container."""
        ...

    async def attach(self, container_id: str, wanted: StreamOptions) -> Running:
        """Attach to the streams of a container's main process."""
        ...

    async def exec(
        self, container_id: str, command: Sequence[str], *, timeout_s: float, output_bytes_max: int
    ) -> ExecResult:
        """Run a command in a container and collect its output (see `Runtime.exec`)."""
        ...


@dataclass(frozen=True)
class Outcome:
    """The runtime's observations when a node-owned command has stopped."""

    code: int = KILLED_CODE
    has_exited: bool = False
    """Whether `code` is the command's own. Otherwise the runtime has killed or lost the command."""
    has_killed_all: bool = False
    ran_out_of_memory: bool = False
    was_host_out_of_memory: bool = False
    is_user_emulated: bool = False
    is_container_exiting: bool = False


class Supervised(Running, Protocol):
    """A node-owned command. Its output streams close soon after it exits."""

    def kill(self) -> None:
        """Kill all processes of the command, unless the command has already exited."""
        ...

    async def outcome(self) -> Outcome: ...


@runtime_checkable
class Supervising(Protocol):
    """A runtime that implements the options of node-owned commands by itself."""

    async def supervise(
        self, container_id: str, spec: Spec, marker: str, size: tuple[int, int]
    ) -> Supervised:
        """Start a command with the variable `marker`, which is "NAME=VALUE".

        `size` has the terminal's columns and rows. Raises RuntimeFailure, whose reason is
        "ExecFailed" unless the node itself has failed.
        """
        ...


def streams_of(spec: Spec) -> StreamOptions:
    has_stderr = not spec.has_terminal
    return StreamOptions(spec.has_stdin, stdout=True, stderr=has_stderr, tty=spec.has_terminal)
