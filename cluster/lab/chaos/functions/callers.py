"""Sends requests to a user's function. `functions.__main__.UserFile` has their methods."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import secrets
import signal
import sys
from collections.abc import Mapping, Sequence
from typing import cast

from actors.channel import Channel
from cluster.handle.user_functions import CALLER, Outcome

IMPORT_S = 120.0


class FunctionProcess:
    """A function from a file, in a process that can be killed on timeout."""

    def __init__(self, place: str, directory: str | None) -> None:
        self._place = place
        self._directory = working_directory([place.rpartition(":")[0]], directory)
        self._process: asyncio.subprocess.Process | None = None

    async def start(self, environment: Mapping[str, str]) -> None:
        if self._process is None:
            self._process = await asyncio.create_subprocess_exec(
                *(sys.executable, "-P", "-m", __package__, self._place),
                cwd=self._directory,
                env={**os.environ, **environment},
                start_new_session=True,
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.DEVNULL,
                limit=1 << 20,
            )
            await self.request("preload")

    async def request(self, method: str, *arguments: object) -> Outcome:
        process = self._process
        if not (process and process.stdin and process.stdout):
            return {"error": f"the process of {self._place} has exited"}
        process.stdin.write(json.dumps([method, *arguments]).encode() + b"\n")
        try:
            if line := await process.stdout.readline():
                return cast(Outcome, json.loads(line))
        except asyncio.CancelledError:
            await self.stop()
            raise
        await self.stop()
        return {"error": f"the process of {self._place} exited with code {process.returncode}"}

    async def stop(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()


class CallerFunction:
    """A function in the Python program that started the experiment."""

    def __init__(self, place: str, caller: Channel | None) -> None:
        self._place, self._caller, self._id = place, caller, secrets.token_hex(8)

    async def start(self, environment: Mapping[str, str]) -> None:
        """Do nothing, because the program is running."""

    async def request(self, method: str, *arguments: object) -> Outcome:
        if self._caller is not None:
            with contextlib.suppress(EOFError):
                outcome: Outcome = await self._caller.call(
                    method, self._place, self._id, *arguments
                )
                return outcome
        return {"error": f"the Python program that defined {self._place} is not running"}

    async def stop(self) -> None:
        """Do nothing, because a thread cannot be stopped."""


Function = FunctionProcess | CallerFunction


def find(place: str, directory: str | None, caller: Channel | None) -> Function:
    if place.startswith(CALLER):
        return CallerFunction(place, caller)
    return FunctionProcess(place, directory)


def working_directory(words: Sequence[str], directory: str | None) -> str | None:
    """Return `directory`, unless the files among `words` exist only in the working directory.

    Older releases resolved paths against the working directory, and such experiments must keep
    working.
    """
    files = [word for word in words if os.path.isfile(word) and not os.path.isabs(word)]
    if files and not any(os.path.exists(os.path.join(directory or "", file)) for file in files):
        return None
    return directory
