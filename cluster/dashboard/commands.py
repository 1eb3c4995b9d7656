"""Runs `raykube` commands for the dashboard.

Each action on the page runs a command, and the command takes care of finding the supervisor's host
or entering a rootless cluster's namespaces. The page shows the command before running it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
import signal
import time
from collections import deque
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from actors.tasks import Tasks

ACTIONS_MAX, OUTPUT_MAX, LINE_MAX = 8, 2000, 64 << 20
OUTPUT_TIMEOUT_S, STOP_S = 60.0, 30.0


class CommandFailed(Exception):
    """A command has failed. The message contains the last part of its error output."""


@dataclass(frozen=True)
class Action:
    """A command that changes the cluster. `file` holds the name and content of its input file."""

    title: str
    words: tuple[str, ...]
    file: tuple[str, str] | None = None


@dataclass
class ActionRun:
    action: Action
    at_s: float
    output: str = ""
    exit_code: int | None = None


class Commands:
    """Runs `raykube` commands in `directory`.

    `program` is the command line that starts raykube, and `options` selects the cluster.
    """

    def __init__(self, program: Sequence[str], options: Sequence[str], directory: Path) -> None:
        self._program, self._options, self._directory = program, options, directory
        self._tasks = Tasks()
        self.started: deque[ActionRun] = deque(maxlen=ACTIONS_MAX)

    def text(self, words: Sequence[str]) -> str:
        """Return the command as a user would type it."""
        return shlex.join(["raykube", *words, *self._options])

    def start(self, action: Action) -> None:
        """Start an action in the background.

        Raises CommandFailed if too many actions are running.
        """
        if self._tasks.running >= ACTIONS_MAX:
            raise CommandFailed(f"{ACTIONS_MAX} actions are running; wait until one has finished")
        if action.file:
            (self._directory / action.file[0]).write_text(action.file[1], encoding="utf-8")
        self.started.append(started := ActionRun(action, time.time()))
        self._tasks.run("action", self._run(started), action.title)

    async def _run(self, started: ActionRun) -> None:
        async with self._process(started.action.words, asyncio.subprocess.STDOUT) as process:
            assert process.stdout is not None
            while data := await process.stdout.read(OUTPUT_MAX):
                started.output = (started.output + data.decode(errors="replace"))[-OUTPUT_MAX:]
            started.exit_code = await process.wait()

    async def output(self, *words: str) -> bytes:
        """Return a command's output. Raises CommandFailed or TimeoutError."""
        async with asyncio.timeout(OUTPUT_TIMEOUT_S):
            return b"".join([line async for line in self.lines(*words)])

    async def lines(self, *words: str) -> AsyncIterator[bytes]:
        """Yield a command's output. Raises CommandFailed."""
        errors = self._directory / f"errors-{time.monotonic_ns()}"
        with errors.open("w+b") as file:
            errors.unlink()
            async with self._process(words, file.fileno()) as process:
                assert process.stdout is not None
                async for line in process.stdout:
                    yield line
                if code := await process.wait():
                    file.seek(max(0, file.seek(0, os.SEEK_END) - OUTPUT_MAX))
                    text = " ".join(file.read().decode(errors="replace").split())
                    raise CommandFailed(text.removeprefix("raykube: ") or f"exit code {code}")

    @contextlib.asynccontextmanager
    async def _process(
        self, words: Sequence[str], stderr: int
    ) -> AsyncIterator[asyncio.subprocess.Process]:
        process = await asyncio.create_subprocess_exec(
            *self._program, *words, *self._options, cwd=self._directory, process_group=0,
            stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=stderr,
            limit=LINE_MAX,
        )  # fmt: skip
        try:
            yield process
        finally:
            if process.returncode is None:
                # SIGTERM lets an experiment remove its faults and objects.
                with contextlib.suppress(ProcessLookupError, TimeoutError):
                    os.killpg(process.pid, signal.SIGTERM)
                    async with asyncio.timeout(STOP_S):
                        await process.communicate()

    async def stop(self) -> None:
        """Stop the actions that are still running."""
        await self._tasks.stop()
