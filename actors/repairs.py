"""Runs repair commands for actors that a restart does not fix."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from subprocess import PIPE, STDOUT
from typing import Any

from actors.component import ActorSpec
from actors.placement import pinned_host
from actors.seams import Clock
from actors.tasks import Tasks

log = logging.getLogger(__name__)

PAUSE_S = 60.0
"""The minimum time between two runs of the same command, even if the first did not help."""
FORGOTTEN_S = 60.0
"""An actor that has not failed for this long is assumed to have recovered."""
_OUTPUT_BYTES = 1 << 16


@dataclass(frozen=True)
class Repair:
    """A repair command, and the conditions under which it runs.

    It runs when an actor whose kind is in `kinds` (any kind if empty) has been reported with one of
    the reasons in `errors` for `after_s` seconds. `arguments` are passed to the Python interpreter,
    with `{name}` replaced by the actor's name and `{machine}` by its host.
    """

    kinds: Sequence[str]
    errors: Sequence[str]
    arguments: Sequence[str]
    environment: Mapping[str, str] = field(default_factory=dict)
    after_s: float = 0.0

    def fits(self, kind: str, reason: str) -> bool:
        return reason in self.errors and (not self.kinds or kind in self.kinds)

    def command(self, spec: ActorSpec) -> tuple[str, ...]:
        machine = pinned_host(spec.host)
        return tuple(
            word.replace("{name}", spec.name).replace("{machine}", machine)
            for word in self.arguments
        )


@dataclass(frozen=True)
class Review:
    """The result of a periodic check of the whole cluster."""

    facts: Mapping[str, Any] = field(default_factory=dict)
    reason: str = ""
    """The reason that selects a `Repair`, or "" if there is no problem."""
    subject: str = ""
    """Replaces `{name}` in the repair's command."""


RunProgram = Callable[[Sequence[str], Mapping[str, str]], Awaitable[int]]
"""Runs Python with arguments and further environment variables, and returns the exit code."""


async def run_python(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run a child process and log its output. A cancellation kills the process."""
    program = await asyncio.create_subprocess_exec(
        sys.executable,
        "-P",
        *arguments,
        stdout=PIPE,
        stderr=STDOUT,
        env={**os.environ, **environment},
    )
    try:
        assert program.stdout is not None
        while output := await program.stdout.read(_OUTPUT_BYTES):
            log.warning("repair: %s", output.decode(errors="replace").strip())
        return await program.wait()
    finally:
        if program.returncode is None:
            program.kill()


class Repairs:
    """Starts repair commands when they are due. The same command never runs twice concurrently."""

    def __init__(
        self,
        known: Sequence[Repair],
        clock: Clock,
        run: RunProgram = run_python,
        pause_s: float | None = None,
    ) -> None:
        self._known, self._clock = known, clock
        self._run_program = run
        self._pause_s = PAUSE_S if pause_s is None else pause_s
        self._tasks = Tasks(clock)
        self._failing: dict[tuple[str, ...], tuple[float, float]] = {}
        """The times of the first and the latest failure, by command."""
        self._next_s: dict[tuple[str, ...], float] = {}

    def report(self, spec: ActorSpec, reason: str) -> None:
        """Record an actor's problem, and start any repair that is due."""
        for repair in self._known:
            if repair.fits(spec.kind, reason):
                self._due(repair, repair.command(spec))

    def _due(self, repair: Repair, command: tuple[str, ...]) -> None:
        now_s = self._clock.now()
        self._failing = {c: t for c, t in self._failing.items() if now_s - t[1] < FORGOTTEN_S}
        self._next_s = {c: at_s for c, at_s in self._next_s.items() if at_s > now_s}
        since_s, _ = self._failing.get(command, (now_s, now_s))
        self._failing[command] = since_s, now_s
        if now_s - since_s >= repair.after_s and command not in self._next_s:
            self._next_s[command] = float("inf")
            self._tasks.run("repair", self._run(command, repair.environment), command[-1])

    async def _run(self, command: tuple[str, ...], environment: Mapping[str, str]) -> None:
        log.warning("starting repair: %s", " ".join(command))
        try:
            code = await self._run_program(command, environment)
            log.warning("repair exited with code %s: %s", code, " ".join(command))
        finally:
            self._next_s[command] = self._clock.now() + self._pause_s

    @property
    def running(self) -> int:
        return self._tasks.running

    async def stop(self) -> None:
        await self._tasks.stop()
